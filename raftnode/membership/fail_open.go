package membership

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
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
	hadAddress bool      // there has been an address to probe; a misspelled --join yields none
	inOutage   bool      // an outage was established, and no leader has been seen since
}

func (m *Manager) recordProbeResult(r probe.Result) {
	m.probes.record(r, r.Err != nil && m.PeerPort.DialStatus(r.Addr).RejectionMessage != "")
}

func (h *probeHistory) record(r probe.Result, rejected bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hadAddress = h.hadAddress || !errors.As(r.Err, new(*net.DNSError)) // a host name in --join is looked up by the dial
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
	case isRecent(m.Self.StartedAt):
		return false
	case m.Self.Meta.ProxyOnly:
		return h.hadAddress && !isRecent(h.rejectedAt)
	case !leaderless || isRecent(h.leaderAt):
		h.inOutage = false
	case allFresh || isRecent(h.clusterAt):
		h.inOutage = true // the result must not flap while other pods start and stop
	case m.Self.Joined.Load() && !isRecent(h.rejectedAt):
		h.inOutage = true // after a restart, this node may be all that is left of its cluster
	}
	return h.inOutage
}

func isRecent(t time.Time) bool { return time.Since(t) < FailOpenTimeout }
