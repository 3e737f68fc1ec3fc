package forward

import (
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/membership/liveness"
	"github.com/sidelock/sidelock/raftnode/peer"
)

const (
	// fullPongTTL is how long the leader may send empty pongs after a full one. It expires between two pings, so that a node
	// gets one full pong per IdlePingInterval in spite of jitter.
	fullPongTTL = IdlePingInterval - PingInterval/2
	// steadyPongTTL replaces fullPongTTL after a steady pong, while the log gains only renewals. Any other entry must reach the
	// proxies as soon as usual, because they may be the only nodes that can expose a voter that is restored from a backup.
	steadyPongTTL = 30 * time.Second
)

// sentPong describes the last full pong on a connection.
type sentPong struct {
	sentAt       time.Time
	steady       bool
	appliedIndex uint64
	outdated     <-chan struct{} // closed when the view or a connection has changed
}

// isLastPongCurrent reports whether the last full pong is recent and still describes the cluster. steady is what a new
// pong would report.
func (c *serverConn) isLastPongCurrent(steady bool) bool {
	ttl := fullPongTTL
	if steady && c.lastPong.steady && c.lastPong.appliedIndex >= c.Replica.LastChangeIndex() {
		ttl = steadyPongTTL
	}
	return time.Since(c.lastPong.sentAt) < ttl && (steady || !c.lastPong.steady) && !isClosed(c.lastPong.outdated)
}

// decodePing returns the ping that a payload contains or repeats, or nil if that ping is malformed or missing.
func (c *serverConn) decodePing(payload []byte) *ping {
	if len(payload) > 0 {
		c.lastPing = new(ping)
		if json.Unmarshal(payload, c.lastPing) != nil {
			c.lastPing = nil
		}
	}
	return c.lastPing
}

// handlePing records a ping and returns the encoded pong, which may be empty while the last full pong is current.
// It returns an error if this node is not the leader, or if no quorum is following it yet.
func (c *serverConn) handlePing(payload []byte) ([]byte, error) {
	table := c.Peers
	h := c.hello
	p := c.decodePing(payload)
	if p == nil {
		return nil, errUnknownRequest
	}
	if code, reason := c.AdmitPeer(h); code != "" { // the feature level has been raised since the node connected
		c.writer.closeWithError(errors.New(reason))
	}
	// Announce that the cluster is dissolved only if this node dissolved it, by leaving as the last voter. Any other
	// node may be mistaken about the dissolution.
	switch dissolved := table.RecordIncomingPing(h, p.LogPosition, p.NodeStatus) && table.Self.Status().Leaving; {
	case dissolved && table.Self.Meta.Ephemeral:
		return toJSON(pong{DissolvedClusterID: table.Self.ClusterID()}), nil
	case dissolved: // the cluster can be restarted from this node's disk
		return nil, replica.ErrNotLeader
	}
	table.RecordIncarnation(h.NodeID, peer.Incarnation{
		InstanceID:  h.Incarnation.InstanceID,
		BootCount:   h.Incarnation.BootCount,
		Term:        p.Term,
		LastIndex:   p.CommitIndex,
		CommitIndex: p.CommitIndex,
	})
	v := table.View()
	at := c.Replica.LastQuorumContact()
	leading := c.Replica.ActiveLeaderTerm()
	if leading == nil || v == nil || v.Term != leading.Term || at.IsZero() {
		if c.Replica.IsRaftLeader() {
			return nil, RequestRejectedError("the Raft leader was just elected and is not ready to serve yet")
		}
		return nil, replica.ErrNotLeader
	}
	if p.Term > 0 && p.CommitIndex < leading.Instance.CommitIndex() { // for example, after a restart
		c.wg.Go(func() { leading.SendCommitIndex(raft.ServerID(h.NodeID)) })
	}
	wantsProgress := len(payload) > 0 && v.HasMember(h.NodeID) // a member measures its staleness against the pong
	survey, outdated := c.cache.proxySurvey(table, v)
	steady := p.WantsSteady && survey.AllInContact
	if !wantsProgress && p.ViewVersion == v.Version && c.isLastPongCurrent(steady) {
		return nil, nil
	}
	c.lastPong = sentPong{sentAt: time.Now(), steady: steady, appliedIndex: c.Replica.LastCommandIndex(), outdated: outdated}
	resp := pong{
		AllowsIdle:         p.WantsSteady,
		Steady:             steady,
		AppliedIndex:       c.lastPong.appliedIndex,
		SinceQuorumContact: time.Since(at),
		ViewDelta:          c.viewDeltaFor(p.ViewVersion, v),
		ViewVersion:        v.Version,
		LivenessReport:     table.BuildLivenessReport(survey, table.Self.Identity(c.Replica.Incarnation()).Incarnation),
	}
	return toJSON(resp), nil
}

// pongCache holds the parts of a pong that require iterating over all nodes, so that the leader computes them
// once for all connections. The zero value is ready to use, and all methods are safe for concurrent use.
type pongCache struct {
	mu     sync.Mutex
	view   *clusterview.ClusterView // the view to which the other fields belong
	deltas map[uint64][]byte        // encoded deltas by base version

	survey        clusterview.ProxySurvey
	surveyedAt    time.Time
	surveyChanged <-chan struct{} // closed when a connection has opened or closed since the survey
}

// proxySurveyTTL is how long the leader reuses a survey of its proxies.
const proxySurveyTTL = PingInterval

func (c *pongCache) selectViewLocked(v *clusterview.ClusterView) {
	if c.view != v {
		c.view = v
		c.deltas = map[uint64][]byte{}
		c.surveyedAt = time.Time{}
	}
}

// encodedDelta returns the JSON encoding of v.DeltaFrom(base).
func (c *pongCache) encodedDelta(base, v *clusterview.ClusterView) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.selectViewLocked(v)
	var version uint64
	if base != nil {
		version = base.Version
	}
	if c.deltas[version] == nil {
		c.deltas[version] = toJSON(v.DeltaFrom(base))
	}
	return c.deltas[version]
}

// proxySurvey returns a recent survey of the proxies in v. A connection that opens or closes makes the survey stale,
// except in a large cluster, where hundreds of connections open together after a failover. The channel is closed once
// the view or a connection has changed since the survey.
func (c *pongCache) proxySurvey(table *clusterview.Table, v *clusterview.ClusterView) (clusterview.ProxySurvey, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.selectViewLocked(v)
	if time.Since(c.surveyedAt) >= proxySurveyTTL || isClosed(c.surveyChanged) && !v.IsLarge() {
		c.surveyedAt = time.Now()
		c.surveyChanged = table.ViewOrConnChanged()
		c.survey = table.SurveyProxies(v)
	}
	return c.survey, c.surveyChanged
}

// fullViewTransfer describes the last time that the whole view was sent on a connection.
type fullViewTransfer struct {
	sentAt          time.Time
	version         uint64 // the version that was sent
	replacedVersion uint64 // the version that the node had
}

// viewDeltaFor returns the encoded delta for a node whose ping named the given view version, or nil if the node needs
// none. The delta contains the whole view if this leader does not know that version.
//
// The whole view is large, and on a slow link the node sends more pings before the view arrives. These pings are
// treated as if it had arrived, but only for liveness.DisconnectTimeout, in case the node has discarded it.
func (c *serverConn) viewDeltaFor(version uint64, v *clusterview.ClusterView) []byte {
	effective := version
	if version == c.fullView.replacedVersion && time.Since(c.fullView.sentAt) < liveness.DisconnectTimeout {
		effective = c.fullView.version
	}
	if effective == v.Version {
		return nil
	}
	base := c.Peers.EarlierView(effective)
	if base == nil {
		c.fullView = fullViewTransfer{sentAt: time.Now(), version: v.Version, replacedVersion: version}
	}
	return c.cache.encodedDelta(base, v)
}
