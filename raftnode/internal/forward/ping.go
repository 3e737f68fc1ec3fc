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

// ping is the state that a node sends to the leader once per PingInterval.
type ping struct {
	View      uint64           `json:"view"` // version of the sender's cluster view
	Leaving   bool             `json:"leaving"`
	Log       peer.LogPosition `json:"log"`
	Term      uint64           `json:"term"`
	Committed uint64           `json:"committed"`
	peer.NodeStatus
}

func (c *Client) buildPing() (p ping) {
	if v := c.cfg.Peers.View(); v != nil {
		p.View = v.Version
	}
	p.Leaving, p.NodeStatus = c.cfg.Peers.Self.Leaving.Load(), c.cfg.Peers.Self.Status()
	m := c.cfg.Replica.Instance()
	if m == nil {
		return p
	}
	p.Term, p.Committed = c.cfg.Dir.StoredTerm(), m.Committed()
	if c.cfg.Dir.Membership().LogInitialized { // until then, the node could lose its log unnoticed
		p.Log = m.LogEnd()
		p.Log.Applied, p.Log.Replaying = m.Applied(), c.cfg.Replica.Replaying()
	}
	return p
}

// pong is the leader's response to a ping.
type pong struct {
	// Applied is the leader's applied index. Followers cannot derive it from AppendEntries, where the commit index is
	// capped at the last entry sent.
	Applied     uint64        `json:"applied"`
	SinceQuorum time.Duration `json:"since_quorum"` // time since a quorum was last known to follow the leader
	Nodes       []nodeUpdate  `json:"nodes"`
	View        *peers.View   `json:"view,omitempty"` // nil if the sender's view is current

	Dissolved string `json:"dissolved,omitempty"` // the cluster ID if it is permanently dissolved; all other fields are then empty
}

// nodeUpdate is the leader's information about one node.
type nodeUpdate struct {
	ID           string           `json:"id"`
	SinceContact time.Duration    `json:"since_contact"` // time since the last contact; about 292 years if there was none
	Connected    bool             `json:"connected"`     // whether it is currently connected to the leader
	Incarnation  peer.Incarnation `json:"incarnation"`
}

// handlePing records a ping and returns the encoded pong. It returns an error if this node is not the leader, or if
// no quorum is following it yet.
func (c *serverConn) handlePing(payload []byte) ([]byte, error) {
	table, h := c.Peers, c.hello
	var p ping
	if json.Unmarshal(payload, &p) != nil {
		return nil, errUnknownRequest
	}
	if code, reason := c.Admit(h); code != "" { // the feature level has been raised since the node connected
		c.out.fail(errors.New(reason))
	}
	// Only the leaving node that dissolved the cluster announces it. Other nodes may believe it by mistake.
	switch dissolved := table.Pinged(h, p.Leaving, p.Log, p.NodeStatus) && table.Self.Leaving.Load(); {
	case dissolved && table.Self.Meta.Ephemeral:
		return toJSON(pong{Dissolved: table.Self.Cluster()}), nil
	case dissolved: // the cluster can be restarted from this node's disk
		return nil, replica.ErrNotLeader
	}
	table.RecordProgress(h.NodeID, peer.Incarnation{Instance: h.Incarnation.Instance, BootCount: h.Incarnation.BootCount, Term: p.Term, LastIndex: p.Committed,
		Committed: p.Committed})
	v, at, leading := table.View(), c.Replica.LastQuorumContact(), c.Replica.Leading()
	if leading == nil || v == nil || v.Leader != table.Self.ID || at.IsZero() {
		if c.Replica.IsRaftLeader() {
			return nil, RejectedError("not ready to lead yet")
		}
		return nil, replica.ErrNotLeader
	}
	resp := pong{Applied: c.Replica.Applied(), SinceQuorum: time.Since(at)}
	if p.View != v.Version {
		resp.View = v
	}
	for _, s := range v.Nodes {
		r := table.Get(s.ID)
		if s.ID == table.Self.ID { // lets peers reject a stale copy of the leader's data directory
			r.Incarnation = table.Self.Identity(c.Replica.Incarnation()).Incarnation
		}
		resp.Nodes = append(resp.Nodes, nodeUpdate{ID: s.ID, SinceContact: table.SinceContact(s, true), Connected: r.IsConnected(),
			Incarnation: r.Incarnation})
	}
	if p.Term > 0 && p.Committed < leading.Instance.Committed() { // for example, after a restart
		c.wg.Go(func() { leading.SendCommit(raft.ServerID(h.NodeID)) })
	}
	return toJSON(resp), nil
}

// pingLoop sends this node's state to the leader once per PingInterval and processes the responses.
//
// A member whose state is unchanged slows down to IdlePingInterval, because every ping wakes up two machines. It does
// not do so while clients hold resources through this node: after the machine has been paused, it is the next ping
// that reveals a lost connection. An update from the leader shortens the wait to PingInterval, and pingDue triggers a
// ping immediately.
func (c *Conn) pingLoop() {
	client := c.client
	updates, last := c.watchUpdates(), ping{}
	for {
		sentAt, boot, state := time.Now(), client.cfg.Boot(), client.buildPing()
		c.send(framePing, toJSON(state), func(payload []byte, err error) {
			if err == nil {
				client.handlePong(sentAt, boot, c.leader, payload)
			} else if errors.Is(err, replica.ErrNotLeader) && client.cfg.Peers.ClearLeaderHint(c.leader) {
				client.cfg.Peers.LeaderChange.Send()
			}
		})
		interval := PingInterval
		if state == last && client.cfg.Replica.Instance() != nil && !client.cfg.Serving() {
			interval = IdlePingInterval
		}
		last = state
		select {
		case <-time.After(interval):
		case <-client.pingDue:
		case <-updates:
			select { // rate limit, since many nodes connect to a new leader simultaneously
			case <-time.After(PingInterval - time.Since(sentAt)):
			case <-client.pingDue:
			case <-c.out.quit:
				return
			}
			updates = c.watchUpdates()
		case <-c.out.quit:
			return
		}
	}
}

// watchUpdates returns a channel that is closed when the leader has a new cluster view, or when another node connects
// to it or disconnects.
func (c *Conn) watchUpdates() <-chan struct{} {
	changed := make(chan struct{})
	c.send(frameAwaitUpdate, nil, func(_ []byte, err error) {
		if err == nil {
			close(changed)
		}
	})
	return changed
}

// handlePong processes the leader's response to a ping. sentAt and boot are the time at which the ping was sent, by
// time.Now and by the boot clock.
func (c *Client) handlePong(sentAt time.Time, boot time.Duration, leader string, payload []byte) {
	table := c.cfg.Peers
	var p pong
	if err := json.Unmarshal(payload, &p); err != nil {
		c.cfg.Log.Warn("failed to decode ping response from Raft leader", "err", err, "hint", "the releases may be too far apart")
		return
	}
	if p.Dissolved != "" {
		if _, last := c.cfg.Dir.StoredTermAndIndex(); last == 0 { // a node that has the cluster's log cannot switch to another
			table.MarkDissolved(p.Dissolved)
		}
		return
	}
	c.cfg.Replica.RecordLeaderProgress(boot-p.SinceQuorum, p.Applied)
	now := time.Now()
	var connected []string
	for _, node := range p.Nodes {
		table.RecordContact(node.ID, now.Add(-node.SinceContact))
		if node.Connected {
			connected = append(connected, node.ID)
		}
		if node.ID != table.Self.ID {
			table.RecordProgress(node.ID, node.Incarnation)
		}
	}
	table.RecordContact(leader, now)
	table.RecordPong(sentAt, leader, connected)
	if p.View != nil {
		table.UpdateView(p.View)
	}
}
