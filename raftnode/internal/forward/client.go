// Package forward connects every node to the Raft leader.
//
// Each node keeps one multiplexed connection to the leader, over which it forwards commands, queries and watches. It
// also sends regular pings, which report its state to the leader and bring back the cluster view. If the leader
// cannot be reached directly, the connection is relayed through another member. [Client] is the forwarding side and
// [Server] is the leader's side.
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

// Config holds the dependencies of a Client. All fields are required.
type Config struct {
	Peers     *peers.Table
	Port      *peer.Mux
	Replica   *replica.Replica
	Dir       *store.Dir
	Timing    replica.Timing
	Boot      func() time.Duration // the boot clock
	Log       *slog.Logger
	OnRelayed func()      // called for each request that is relayed through another member
	Serving   func() bool // reports whether clients hold or wait for resources through this node
}

// Client keeps a connection to the Raft leader. All methods are safe for concurrent use.
type Client struct {
	cfg       Config
	pingDue   replica.Notifier // signaled to send a ping immediately
	conn      atomic.Pointer[Conn]
	rejection atomic.Pointer[peer.HelloError] // why the cluster rejects this node; nil if no rejection is known

	// The following fields are owned by the Run goroutine.
	draining         sync.WaitGroup // tracks superseded connections until they close
	lastDial         time.Time      // when the leader was last dialed directly
	unreachable      string         // the leader that the last dial failed to reach
	unreachableSince time.Time      // when it became unreachable
	suspect          string         // a leader whose connection broke, so the direct route must be tested
}

// NewClient returns a Client that is not connected until Run is called.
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

// Leader returns the ID of the leader, or "" if it is unknown. If the local raft instance does not know the leader,
// Leader falls back to the hint from other nodes. It clears the hint once raft knows the leader.
func (c *Client) Leader() string {
	if m := c.cfg.Replica.Instance(); m != nil {
		if _, id := m.Raft.LeaderWithID(); id != "" {
			c.cfg.Peers.SetLeaderHint(nil)
			return string(id)
		}
	}
	return c.cfg.Peers.LeaderHint()
}

// Term returns the highest term that this node knows.
func (c *Client) Term() (t uint64) {
	if v := c.cfg.Peers.View(); v != nil {
		t = v.Term
	}
	if m := c.cfg.Replica.Instance(); m != nil {
		t = max(t, m.Raft.CurrentTerm())
	}
	return t
}

// LeaderChanged returns a channel that is closed when the leader, or the route to it, changes.
func (c *Client) LeaderChanged() <-chan struct{} { return c.cfg.Peers.LeaderChange.Wait() }

// PingNow sends this node's state to the leader without waiting for the next ping interval.
func (c *Client) PingNow() { c.pingDue.Notify() }

// Run maintains a connection to the leader, whenever that is another node, until ctx is done. It closes the
// connection to a former leader so that pending requests are retried on the new one.
func (c *Client) Run(ctx context.Context) {
	defer c.draining.Wait()
	defer c.closeConn()
	for {
		changed := c.cfg.Peers.LeaderChange.Wait()
		conn, err := c.Conn()
		switch {
		case err != nil:
			c.closeConn()
			conn = c.connect(ctx)
		case conn.Via != "" && time.Since(c.lastDial) >= directDialInterval, conn.Via == "" && conn.leader == c.suspect:
			conn = c.reroute(ctx, conn)
		}
		var broken <-chan struct{}
		delay := dialBackoff
		switch {
		case conn != nil:
			broken, delay = conn.out.quit, checkInterval
		case c.cfg.Replica.Leading() != nil:
			delay = checkInterval
		case c.RejectionReason() != "":
			delay = rejectedBackoff
			if helloErr := c.rejection.Load(); helloErr != nil && helloErr.Code == peer.CodeClusterFull {
				delay = clusterFullBackoff
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-broken:
		case <-time.After(delay):
		}
	}
}

// connect connects to the Raft leader, and gives up when the leader changes. It returns nil if that
// fails, or if no other node leads.
func (c *Client) connect(ctx context.Context) *Conn {
	leader := c.Leader()
	switch leader {
	case c.cfg.Peers.Self.ID:
		c.rejection.Store(nil)
		return nil
	case "":
		return nil
	}
	ctx, cancel := c.leaderContext(ctx, leader)
	defer cancel()
	if c.suspect != leader {
		c.suspect = ""
	}
	direct, h, err := c.dial(ctx, leader)
	if err == nil {
		c.unreachable = ""
		return c.setConn(c.newConn(direct, h, ""))
	}
	c.RecordRejection(leader, err)
	if !c.shouldRelay(leader, err) {
		return nil
	}
	if relayed := c.connectViaRelay(ctx, leader); relayed != nil {
		return c.setConn(relayed)
	}
	c.unreachableSince = time.Now() // the leader may be dead, so do not try relays after every dial
	return nil
}

// setConn makes conn the connection for all new requests.
func (c *Client) setConn(conn *Conn) *Conn {
	c.rejection.Store(nil)
	c.conn.Store(conn)
	c.cfg.Peers.LeaderChange.Send()
	return conn
}

// leaderContext returns a child of ctx that is canceled when the leader or its address changes.
func (c *Client) leaderContext(ctx context.Context, leader string) (context.Context, context.CancelFunc) {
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
	c.lastDial = time.Now()
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Port.WithRTT(dialTimeout))
	defer cancel()
	return c.cfg.Port.Dial(ctx, peer.KindForward, leader)
}

// shouldRelay reports whether the leader has been unreachable for relayDelay, given the error from the latest dial.
// The delay avoids needless relaying when the leader has just been killed: its port refuses connections immediately,
// and a new leader is elected before the delay has passed.
func (c *Client) shouldRelay(leader string, err error) bool {
	if _, responded := errors.AsType[*peer.HelloError](err); responded {
		c.unreachable = ""
		return false
	}
	if c.unreachable != leader {
		c.unreachable, c.unreachableSince = leader, c.lastDial
	}
	return time.Since(c.unreachableSince) >= c.cfg.Port.WithRTT(relayDelay)
}

// RecordRejection records and logs why the given node, usually the leader, rejects this node. If the node was merely
// unreachable, it only logs a debug message.
func (c *Client) RecordRejection(id string, err error) {
	helloErr, ok := errors.AsType[*peer.HelloError](err)
	if !ok || helloErr.Code == peer.CodeWrongTarget || helloErr.Code == peer.CodeNotServed ||
		helloErr.Code == peer.CodeNotBootstrapped || helloErr.Code == peer.CodeClusterName && helloErr.Peer.NodeID != id {
		c.cfg.Log.Debug("failed to reach Raft leader", "leader", c.cfg.Peers.NameOf(id), "err", err)
		return
	}
	if old := c.rejection.Swap(helloErr); old == nil || old.Error() != helloErr.Error() {
		c.cfg.Log.Error("cluster rejected this node", "peer", c.cfg.Peers.NameOf(id), "err", helloErr)
	}
}

// errSuperseded is the reason for closing a connection that is no longer needed.
var errSuperseded = errors.New("the Raft leader changed, or a better route to it is available")

// closeConn closes the current connection, if any, and fails its pending requests.
func (c *Client) closeConn() {
	if conn := c.conn.Swap(nil); conn != nil {
		c.cfg.Peers.SetConnectedToLeader() // the leader may be dead
		if conn.isBroken() {
			c.suspect = conn.leader
		}
		conn.closeAndWait(errSuperseded)
	}
}

// IsLeaderless reports whether this node neither leads nor has a connection to the Raft leader.
func (c *Client) IsLeaderless() bool { return c.LeaderTTL() <= 0 }

// LeaderTTL returns how long the caller may assume that there is a leader before checking again, or 0 if this node
// has none. A proxy does not run raft and is not notified of leader changes, so it also considers the leader lost
// after LeaderTimeout without contact.
func (c *Client) LeaderTTL() time.Duration {
	conn, err := c.Conn()
	switch {
	case c.cfg.Replica.Leading() != nil:
		return checkInterval
	case err != nil:
		return 0
	case c.cfg.Replica.Instance() != nil:
		return checkInterval
	}
	leader := c.cfg.Peers.Get(conn.leader)
	return max(0, c.LeaderTimeout()-leader.SinceLastContact())
}

// LeaderTimeout returns how long a proxy waits for a response from the leader before searching for another one.
func (c *Client) LeaderTimeout() time.Duration { return max(3*PingInterval, 2*c.cfg.Timing.Heartbeat) }

// RejectionReason returns why the cluster rejects this node. It returns "" if this node has a leader or no rejection
// is known.
func (c *Client) RejectionReason() string {
	if helloErr := c.rejection.Load(); helloErr != nil && c.IsLeaderless() {
		return helloErr.Error()
	}
	return ""
}
