package forward

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// ping is the state of a sidecar, which it sends to the Raft leader every PingEvery.
type ping struct {
	View      uint64      `json:"view"` // version of the cluster view that it has
	Leaving   bool        `json:"leaving"`
	Log       peer.LogEnd `json:"log"`
	Term      uint64      `json:"term"`
	Committed uint64      `json:"committed"`
	peer.Condition
}

func (c *Client) ownState() (p ping) {
	if v := c.cfg.Peers.View(); v != nil {
		p.View = v.Version
	}
	p.Leaving, p.Condition = c.cfg.Peers.Self.Leaving.Load(), c.cfg.Peers.Self.Condition()
	m := c.cfg.Replica.Member()
	if m == nil {
		return p
	}
	p.Term, p.Committed = c.cfg.Dir.StoredTerm(), m.Committed()
	if c.cfg.Dir.Membership().Logged { // before that, the node could lose its log unnoticed
		p.Log = m.LogEnd()
		p.Log.Applied, p.Log.Replaying = m.Applied(), c.cfg.Replica.Replaying()
	}
	return p
}

// pong is the Raft leader's answer to a ping.
type pong struct {
	// index up to which the leader has applied the log (guard 2 lowers the commit index in
	// AppendEntries)
	Applied  uint64        `json:"applied"`
	Followed time.Duration `json:"followed"` // time since a majority was last known to follow the leader
	Nodes    []nodeNews    `json:"nodes"`
	View     *peers.View   `json:"view,omitempty"` // nil if the caller has it

	Ended string `json:"ended,omitempty"` // the cluster, if it is gone for good; then the other fields are empty
}

// nodeNews is the leader's information about one sidecar.
type nodeNews struct {
	ID        string        `json:"id"`
	Ago       time.Duration `json:"ago"`       // time since the last contact; about 292 years if there was none
	Connected bool          `json:"connected"` // its process has a connection to the leader now
	Life      peer.Life     `json:"life"`
}

// ping records a ping and returns the answer. It returns an error if this node does not lead, or no
// majority follows it yet.
func (c *serverConn) ping(payload []byte) ([]byte, error) {
	table, h := c.Peers, c.hello
	var p ping
	if json.Unmarshal(payload, &p) != nil {
		return nil, errUnknownRequest
	}
	if code, why := c.Admit(h); code != "" { // the feature level has risen since
		c.out.fail(errors.New(why))
	}
	// Only a node that leaves ends a group. The others may have heard of it by mistake.
	switch ended := table.Pinged(h, p.Leaving, p.Log, p.Condition) && table.Self.Leaving.Load(); {
	case ended && table.Self.About.Ephemeral:
		return toJSON(pong{Ended: table.Self.Cluster()}), nil
	case ended: // the group returns with this node's disk
		return nil, replica.ErrNotLeader
	}
	table.Advance(h.NodeID, peer.Life{Instance: h.Life.Instance, Boot: h.Life.Boot, Term: p.Term, LastIndex: p.Committed,
		Committed: p.Committed})
	v, at, leading := table.View(), c.Replica.MajorityContact(), c.Replica.Leading()
	if leading == nil || v == nil || v.Leader != table.Self.ID || at.IsZero() {
		if c.Replica.IsRaftLeader() {
			return nil, RefusedError("not ready to lead yet")
		}
		return nil, replica.ErrNotLeader
	}
	answer := pong{Applied: c.Replica.Applied(), Followed: time.Since(at)}
	if p.View != v.Version {
		answer.View = v
	}
	for _, s := range v.Nodes {
		r := table.Get(s.ID)
		if s.ID == table.Self.ID { // so that no copy of this directory can take its place (guard 15)
			r.Life = table.Self.Identity(c.Replica.Life()).Life
		}
		answer.Nodes = append(answer.Nodes, nodeNews{ID: s.ID, Ago: table.Silence(s, true), Connected: r.IsConnected(),
			Life: r.Life})
	}
	if p.Term > 0 && p.Committed < leading.Member.Committed() { // it has restarted, say
		c.wg.Go(func() { leading.SendCommit(raft.ServerID(h.NodeID)) })
	}
	return toJSON(answer), nil
}

// pingRegularly sends the state of this node to the Raft leader every PingEvery, and evaluates the answers. A
// member whose state does not change sends it every CalmPingEvery, because each ping wakes up two
// machines. After a pause of the machine, the next ping shows that the connection is gone, so it is
// soon due while clients hold something here. If the leader has news, the pause is PingEvery again. If
// pingDue has a value, there is none.
func (c *Conn) pingRegularly() {
	client := c.client
	news, last := c.news(), ping{}
	for {
		asked, boot, state := time.Now(), client.cfg.Boot(), client.ownState()
		c.call(framePing, toJSON(state), func(payload []byte, err error) {
			if err == nil {
				client.handlePong(asked, boot, c.leader, payload)
			} else if errors.Is(err, replica.ErrNotLeader) && client.cfg.Peers.ClearHint(c.leader) {
				client.cfg.Peers.LeaderChange.Send()
			}
		})
		pause := PingEvery
		if state == last && client.cfg.Replica.Member() != nil && !client.cfg.Serving() {
			pause = CalmPingEvery
		}
		last = state
		select {
		case <-time.After(pause):
		case <-client.pingDue:
		case <-news:
			select { // many sidecars connect at once to a new leader
			case <-time.After(PingEvery - time.Since(asked)):
			case <-client.pingDue:
			case <-c.out.quit:
				return
			}
			news = c.news()
		case <-c.out.quit:
			return
		}
	}
}

// news returns a channel that is closed when the Raft leader has a new cluster view, or when another
// sidecar has connected to it or disconnected.
func (c *Conn) news() <-chan struct{} {
	changed := make(chan struct{})
	c.call(frameNews, nil, func(_ []byte, err error) {
		if err == nil {
			close(changed)
		}
	})
	return changed
}

// handlePong evaluates the Raft leader's answer to a ping that was sent at a time, which boot is by
// the boot clock.
func (c *Client) handlePong(asked time.Time, boot time.Duration, leader string, payload []byte) {
	table := c.cfg.Peers
	var p pong
	if err := json.Unmarshal(payload, &p); err != nil {
		c.cfg.Log.Warn("the Raft leader's answer to a ping cannot be read; are the releases too far apart?", "err", err)
		return
	}
	if p.Ended != "" {
		if _, last := c.cfg.Dir.Reach(); last == 0 { // a node with a log of the group cannot turn to another
			table.End(p.Ended)
		}
		return
	}
	c.cfg.Replica.Heard(boot-p.Followed, p.Applied)
	now := time.Now()
	var connected []string
	for _, one := range p.Nodes {
		table.Seen(one.ID, now.Add(-one.Ago))
		if one.Connected {
			connected = append(connected, one.ID)
		}
		if one.ID != table.Self.ID {
			table.Advance(one.ID, one.Life)
		}
	}
	table.Seen(leader, now)
	table.LeaderAnswered(asked, leader, connected)
	if p.View != nil {
		table.Learn(p.View)
	}
}
