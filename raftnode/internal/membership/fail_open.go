package membership

import (
	"errors"
	"sync"
	"time"

	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/probe"
)

// FailOpenTimeout is how long a node waits for a working cluster before it may fail open. The result of a probe counts
// for the same time.
const FailOpenTimeout = time.Minute

// probeHistory summarizes the results of this node's probes, to distinguish an outage from a misconfiguration.
type probeHistory struct {
	mu         sync.Mutex
	rejectedAt time.Time // a handshake failed because of the credentials, the cluster name or the protocol
	clusterAt  time.Time // a node that belongs to a cluster responded
	leaderAt   time.Time // a node that has a Raft leader responded
	inOutage   bool      // an outage was established, and no leader has been seen since

	otherNameAt     time.Time // a node of a cluster with another name responded
	passedNameCheck bool      // HasClusterNameConflict has returned false, here or on a node with the same cluster name
}

func (m *Manager) recordProbeResult(r probe.Result) {
	rejected := r.Err != nil && m.PeerPort.DialStatus(r.Addr).RejectionMessage != ""
	h := &m.probes
	h.mu.Lock()
	defer h.mu.Unlock()
	if e, ok := errors.AsType[*peer.HelloError](r.Err); ok && e.Code == peer.CodeClusterNameMismatch && e.PeerHello.ClusterID != "" {
		h.otherNameAt = time.Now()
	}
	h.passedNameCheck = h.passedNameCheck || r.Err == nil && r.Report.PassedNameCheck
	switch {
	case rejected:
		h.rejectedAt = time.Now()
	case r.Err != nil:
	case r.Report.Leader != nil || r.Report.ReachesLeader:
		h.leaderAt = time.Now()
	case r.Report.Phase == bootstrap.PhaseJoined:
		h.clusterAt = time.Now()
	}
}

// CanFailOpen implements raftnode.Node.CanFailOpen.
func (m *Manager) CanFailOpen() bool {
	leaderless, allFresh := m.Forwarder.IsLeaderless(), m.bootstrapper.FoundOnlyFreshNodes()
	h := &m.probes
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case isRecent(m.Self.StartedAt), isRecent(h.otherNameAt) && !h.passedNameCheck:
		return false
	case m.Self.Meta.ProxyOnly:
		return !isRecent(h.rejectedAt)
	case !leaderless || isRecent(h.leaderAt):
		h.inOutage = false
	case allFresh || isRecent(h.clusterAt):
		h.inOutage = true // the result must not flap while other pods start and stop
	case m.Self.Joined.Load() && !isRecent(h.rejectedAt):
		h.inOutage = true // after a restart, this node may be all that is left of its cluster
	}
	return h.inOutage
}

// HasClusterNameConflict implements raftnode.Node.HasClusterNameConflict.
func (m *Manager) HasClusterNameConflict() bool {
	h := &m.probes
	h.mu.Lock()
	defer h.mu.Unlock()
	h.passedNameCheck = h.passedNameCheck || !isRecent(h.otherNameAt)
	return !h.passedNameCheck
}

func (h *probeHistory) hasPassedNameCheck() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.passedNameCheck
}

func isRecent(t time.Time) bool { return time.Since(t) < FailOpenTimeout }
