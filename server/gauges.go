package server

import (
	"context"
	"slices"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/internal/peer/mtls"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/metrics"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/server/config"
)

// gaugeSource reads a node's gauge values on each scrape.
type gaugeSource struct {
	node     *raftnode.Node
	api      *httpapi.API
	clients  *admission.ConnLimit
	maxConns int // limit on client connections
	cfg      config.Serve
	expiries func() []mtls.Expiry
}

func (g gaugeSource) read() metrics.Gauges {
	st, counts, bounds := g.node.Status(), g.node.Counts(), g.node.LocalSettings()
	running, waiting, held := g.api.PipelineStats()
	out := metrics.Gauges{
		ClusterID: st.ClusterID, Ready: st.Ready && len(st.Alarms) == 0, Role: string(st.Role),
		HasLeader: st.Leader != nil, IsRaftLeader: st.IsRaftLeader,
		HealthyVoters: st.HealthyVoters, FailureTolerance: max(metrics.Unknown, st.FailureTolerance), Term: st.Term,
		FeatureLevel: uint32(st.Level),
		LastIndex:    st.LastIndex, CommitIndex: st.CommitIndex, AppliedIndex: st.AppliedIndex, ReplicaStaleness: metrics.Unknown,
		CommitWait:  g.node.CommitWait().Seconds(),
		NodesByRole: countRoles(st), Certificates: g.certificates(),
		Holds: metrics.Holds(g.node.HoldCounts()), Streams: g.api.Streams(), MaxStreams: httpapi.MaxStreams,
		RequestsInFlight: running, MaxRequestsInFlight: httpapi.MaxRunningRequests,
		RequestsWaiting: waiting, MaxRequestsWaiting: httpapi.MaxWaitingRequests,
		PipelineLocksHeld: held, MaxPipelineLocksHeld: httpapi.MaxPipelineHolds,
		Connections: g.clients.Open(), MaxConnections: g.maxConns,
		Leases: counts.Leases, LocksHeld: counts.LocksHeld, ElectionsWithLeader: counts.ElectionsWithLeader,
		Waiters: counts.Waiters, StateBytes: counts.Bytes, Resources: g.resources(), Rounds: g.rounds(time.Now()),
		MaxLeases: bounds.MaxLeases, MaxStateBytes: bounds.MaxBytes,
		Values: counts.Values, ValueBytes: counts.ValueBytes, MaxValueBytes: uint64(bounds.MaxTotalValueBytes()),
		DataDirBytes: raftnode.DiskUsage(g.cfg.DataDir), FilesystemFreeBytes: metrics.Unknown, FilesystemSizeBytes: metrics.Unknown,
		AuditDropped: metrics.Unknown,
	}
	if age := g.node.ReplicaAge(); age >= 0 {
		out.ReplicaStaleness = age.Seconds()
	}
	if g.cfg.AuditDropped != nil {
		out.AuditDropped = g.cfg.AuditDropped()
	}
	if free, size, err := store.Space(g.cfg.DataDir); err == nil {
		out.FilesystemFreeBytes, out.FilesystemSizeBytes = free, size
	}
	return out
}

// resources returns the locks and elections selected by --metrics-names, read from the local replica. It returns nil
// on a proxy.
func (g gaugeSource) resources() (resources []metrics.Resource) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(g.cfg.MetricsNames))) {
		for kind, space := range map[string]lease.Space{"lock": lease.Locks, "election": lease.Elections} {
			q := lease.Query{Kind: lease.QueryResource, Space: space, Name: name}
			result, _, err := g.node.Query(context.Background(), q, locks.Local)
			if err != nil {
				return nil
			}
			resources = append(resources, metrics.Resource{Kind: kind, Name: name, Holders: result.Info.HolderCount,
				Waiters: result.Info.QueueLength})
		}
	}
	return resources
}

// rounds returns the rounds of up to [metrics.MaxNames] locks, read from the local replica.
func (g gaugeSource) rounds(now time.Time) (rounds []metrics.Round) {
	q := lease.Query{Kind: lease.QueryList, Space: lease.Locks, Limit: metrics.MaxNames, Rounds: true}
	result, _, err := g.node.Query(context.Background(), q, locks.Local)
	if err != nil {
		return nil
	}
	seconds := func(micros int64) float64 { return float64(micros) / 1e6 }
	for _, i := range result.Infos {
		r := i.Round
		if r == nil { // no round has run yet
			continue
		}
		ended, overdue := r.EndedAt, int64(0)
		if r.State == lease.Running {
			ended = now.UnixMicro()
		}
		if r.State == lease.Failed || r.State == lease.Lost {
			overdue = now.UnixMicro() - ended
		} else if r.NextDue != 0 {
			overdue = max(0, now.UnixMicro()-r.NextDue)
		}
		rounds = append(rounds, metrics.Round{Lock: i.Name, Node: r.Via, StartedAt: seconds(r.StartedAt), Duration: seconds(ended - r.StartedAt),
			NextAt: seconds(r.NextDue), Overdue: seconds(overdue)})
	}
	return rounds
}

// certificates returns, for each use, the certificate that expires first.
func (g gaugeSource) certificates() map[string]metrics.Certificate {
	first := map[string]metrics.Certificate{}
	for _, e := range g.expiries() {
		c := metrics.Certificate{ExpiresAt: float64(e.NotAfter.Unix()), RenewAt: float64(e.RenewAt().Unix())}
		if before, known := first[e.Use]; !known || c.ExpiresAt < before.ExpiresAt {
			first[e.Use] = c
		}
	}
	return first
}

// countRoles returns the number of nodes in each role, or nil if no members are known yet.
func countRoles(st raftnode.Status) map[string]int {
	if len(st.Members) == 0 {
		return nil
	}
	count := map[string]int{string(raftnode.Voter): 0, string(raftnode.NonVoter): 0, string(raftnode.Proxy): 0}
	for _, m := range st.Members {
		count[string(m.Role)]++
	}
	return count
}
