// Package forward connects each sidecar to the Raft leader. Requests travel over this connection, and
// pings, from which the two learn about the group. [Client] is the side of the sidecar, and [Server]
// that of the Raft leader.
package forward

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Config is what a Client uses of its node. All fields are required.
type Config struct {
	Peers   *peers.Table
	Port    *peer.Port
	Replica *replica.Replica
	Dir     *store.Dir
	Timing  replica.Timing
	Boot    func() time.Duration // the boot clock
	Log     *slog.Logger
	Relayed func()      // called for each request that travels through another member
	Serving func() bool // reports whether clients hold or wait for something through this node
}

// Client keeps a connection to the Raft leader. All methods are safe for concurrent use.
type Client struct {
	cfg     Config
	pingDue replica.Notifier // has a value when the Raft leader should know this node's state at once
	conn    atomic.Pointer[Conn]
	refused atomic.Pointer[peer.HelloError] // why the group refuses this node; nil if it does not, or is unknown

	// These belong to the goroutine of Run.
	replaced    sync.WaitGroup // for the end of connections in whose place there are others
	dialed      time.Time      // when the Raft leader was last dialed directly
	missing     string         // the leader that could not be dialed, the last time
	missingFrom time.Time      // since when
	doubted     string         // the leader to which a connection has broken: the direct way must be tested
}

// NewClient returns a Client without a connection. Run makes one.
func NewClient(cfg Config) *Client {
	return &Client{cfg: cfg, pingDue: replica.NewNotifier()}
}

// Conn returns the connection to the Raft leader, or replica.ErrNotLeader if there is none. It does
// not dial: an unreachable leader would delay each caller.
func (c *Client) Conn() (*Conn, error) {
	if conn := c.conn.Load(); conn != nil && !conn.isBroken() && conn.Cluster == c.cfg.Peers.Self.Cluster() &&
		conn.leader == c.Leader() {
		return conn, nil
	}
	return nil, replica.ErrNotLeader
}

// Leader returns the ID of the Raft leader; empty if it is unknown. If this node's raft does not know
// the leader, Leader uses the hint of other sidecars. It clears the hint once raft knows the leader.
func (c *Client) Leader() string {
	if m := c.cfg.Replica.Member(); m != nil {
		if _, id := m.Raft.LeaderWithID(); id != "" {
			c.cfg.Peers.SetHint(nil)
			return string(id)
		}
	}
	return c.cfg.Peers.Hint()
}

// Term returns the highest term that this node knows.
func (c *Client) Term() (t uint64) {
	if v := c.cfg.Peers.View(); v != nil {
		t = v.Term
	}
	if m := c.cfg.Replica.Member(); m != nil {
		t = max(t, m.Raft.CurrentTerm())
	}
	return t
}

// LeaderChanged returns a channel that is closed when the Raft leader, or the way to it, changes.
func (c *Client) LeaderChanged() <-chan struct{} { return c.cfg.Peers.LeaderChange.Wait() }

// PingNow tells the Raft leader the state of this node at once.
func (c *Client) PingNow() { c.pingDue.Notify() }

// Run keeps a connection to the Raft leader while another node leads, until ctx ends. It closes the
// connection to a former leader, so that its requests are retried elsewhere.
func (c *Client) Run(ctx context.Context) {
	defer c.replaced.Wait()
	defer c.drop()
	for {
		changed := c.cfg.Peers.LeaderChange.Wait()
		conn, err := c.Conn()
		switch {
		case err != nil:
			c.drop()
			conn = c.connect(ctx)
		case conn.Via != "" && time.Since(c.dialed) >= directEvery, conn.Via == "" && conn.leader == c.doubted:
			conn = c.improve(ctx, conn)
		}
		var broken <-chan struct{}
		pause := dialEvery
		switch {
		case conn != nil:
			broken, pause = conn.out.quit, checkEvery
		case c.cfg.Replica.Leading() != nil:
			pause = checkEvery
		case c.Refusal() != "":
			pause = refusedEvery
			if refused := c.refused.Load(); refused != nil && refused.Code == peer.CodeGroupFull {
				pause = fullEvery
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-broken:
		case <-time.After(pause):
		}
	}
}

// connect connects to the Raft leader, and gives up when the leader changes. It returns nil if that
// fails, or if no other node leads.
func (c *Client) connect(ctx context.Context) *Conn {
	leader := c.Leader()
	switch leader {
	case c.cfg.Peers.Self.ID:
		c.refused.Store(nil)
		return nil
	case "":
		return nil
	}
	ctx, cancel := c.whileLeader(ctx, leader)
	defer cancel()
	if c.doubted != leader {
		c.doubted = ""
	}
	direct, h, err := c.dial(ctx, leader)
	if err == nil {
		c.missing = ""
		return c.use(c.newConn(direct, h, ""))
	}
	c.NoteRefusal(leader, err)
	if !c.isMissing(leader, err) {
		return nil
	}
	if relayed := c.connectThrough(ctx, leader); relayed != nil {
		return c.use(relayed)
	}
	c.missingFrom = time.Now() // the leader may be dead: do not try relays at each dial
	return nil
}

// use makes a connection the one for all requests.
func (c *Client) use(conn *Conn) *Conn {
	c.refused.Store(nil)
	c.conn.Store(conn)
	c.cfg.Peers.LeaderChange.Send()
	return conn
}

// whileLeader returns a context that also ends when there is another Raft leader, or the leader has
// another address.
func (c *Client) whileLeader(ctx context.Context, leader string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	address := c.cfg.Peers.Get(leader).Address
	go func() {
		defer cancel()
		for {
			changed := c.cfg.Peers.LeaderChange.Wait()
			if c.Leader() != leader || c.cfg.Peers.Get(leader).Address != address {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}

// dial connects to the node that this node believes to be the Raft leader.
func (c *Client) dial(ctx context.Context, leader string) (net.Conn, peer.Hello, error) {
	c.dialed = time.Now()
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Port.Within(dialTimeout))
	defer cancel()
	return c.cfg.Port.Dial(ctx, peer.KindForward, leader)
}

// isMissing reports whether the Raft leader has not answered for relayAfter. err is the error of the
// last dial. The port of a leader that has just been killed refuses at once, and another leader is
// elected sooner than that.
func (c *Client) isMissing(leader string, err error) bool {
	if _, answered := errors.AsType[*peer.HelloError](err); answered {
		c.missing = ""
		return false
	}
	if c.missing != leader {
		c.missing, c.missingFrom = leader, c.dialed
	}
	return time.Since(c.missingFrom) >= c.cfg.Port.Within(relayAfter)
}

// NoteRefusal records and logs why the node id, usually the Raft leader, refuses this node. An
// unreachable node is only a debug message.
func (c *Client) NoteRefusal(id string, err error) {
	refused, ok := errors.AsType[*peer.HelloError](err)
	if !ok || refused.Code == peer.CodeWrongTarget || refused.Code == peer.CodeNotServed ||
		refused.Code == peer.CodeNotFormed || refused.Code == peer.CodeClusterName && refused.Peer.NodeID != id {
		c.cfg.Log.Debug("cannot reach the Raft leader", "leader", c.cfg.Peers.NameOf(id), "err", err)
		return
	}
	if old := c.refused.Swap(refused); old == nil || old.Error() != refused.Error() {
		c.cfg.Log.Error("the group refuses this node", "peer", c.cfg.Peers.NameOf(id), "err", refused)
	}
}

// errUnused closes a connection that is no longer used.
var errUnused = errors.New("there is another Raft leader, or a better way to it")

// drop closes the connection, if there is one, and fails its requests.
func (c *Client) drop() {
	if conn := c.conn.Swap(nil); conn != nil {
		c.cfg.Peers.SetLed() // the leader may be dead
		if conn.isBroken() {
			c.doubted = conn.leader
		}
		conn.end(errUnused)
	}
}

// IsLeaderless reports whether this node neither leads nor has a connection to the Raft leader.
func (c *Client) IsLeaderless() bool { return c.LeaderLasts() <= 0 }

// LeaderLasts returns when to call it again, or 0 if this node has no Raft leader. raft does not tell
// an agent that the leader has changed. So an agent also counts a leader that is silent for too long
// as lost.
func (c *Client) LeaderLasts() time.Duration {
	conn, err := c.Conn()
	switch {
	case c.cfg.Replica.Leading() != nil:
		return checkEvery
	case err != nil:
		return 0
	case c.cfg.Replica.Member() != nil:
		return checkEvery
	}
	leader := c.cfg.Peers.Get(conn.leader)
	return max(0, c.LeaderTimeout()-leader.Silence())
}

// LeaderTimeout returns how long an agent waits for an answer of the Raft leader before it searches
// for another one.
func (c *Client) LeaderTimeout() time.Duration { return max(3*PingEvery, 2*c.cfg.Timing.Heartbeat) }

// Refusal returns why the group refuses this node; empty if this node has a Raft leader, or if that
// is unknown.
func (c *Client) Refusal() string {
	if refused := c.refused.Load(); refused != nil && c.IsLeaderless() {
		return refused.Error()
	}
	return ""
}
