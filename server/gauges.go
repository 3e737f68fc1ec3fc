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

// gauges reads the values of a node at each scrape.
type gauges struct {
	node     *raftnode.Node
	api      *httpapi.API
	clients  *admission.ConnLimit
	most     int // connections of clients
	cfg      config.Serve
	expiries func() []mtls.Expiry
}

func (g gauges) read() metrics.Gauges {
	st, counts, bounds := g.node.Status(), g.node.Counts(), g.node.Bounds()
	running, waiting, held := g.api.Pipelined()
	out := metrics.Gauges{
		ClusterID: st.ClusterID, Ready: st.Ready && len(st.Troubles) == 0, Role: string(st.Role),
		HasLeader: st.Leader != nil, IsRaftLeader: st.IsRaftLeader,
		HealthyVoters: st.HealthyVoters, FailureTolerance: max(metrics.Unknown, st.FailureTolerance), Term: st.Term,
		FeatureLevel: uint32(st.Level),
		LastIndex:    st.LastIndex, CommitIndex: st.CommitIndex, AppliedIndex: st.AppliedIndex, ReplicaAge: metrics.Unknown,
		CommitWait: g.node.CommitWait().Seconds(),
		Sidecars:   countRoles(st), Certificates: g.certificates(),
		Holds: metrics.Holds(g.node.Holds()), Streams: g.api.Streams(), MaxStreams: httpapi.MaxStreams,
		CallsRunning: running, MaxCallsRunning: httpapi.MaxRunningCalls,
		CallsWaiting: waiting, MaxCallsWaiting: httpapi.MaxWaitingCalls,
		CallsHeld: held, MaxCallsHeld: httpapi.MaxHeldCalls,
		Connections: g.clients.Open(), MaxConnections: g.most,
		Leases: counts.Leases, LocksHeld: counts.LocksHeld, ElectionsLed: counts.ElectionsLed,
		Waiters: counts.Waiters, StateBytes: counts.Bytes, Names: g.names(), Rounds: g.rounds(time.Now()),
		MaxLeases: bounds.MaxLeases, MaxStateBytes: bounds.MaxBytes,
		Values: counts.Values, ValueBytes: counts.ValueBytes, MaxValueBytes: uint64(bounds.MaxStored()),
		DataBytes: raftnode.DiskUsage(g.cfg.DataDir), DataFreeBytes: metrics.Unknown, DataSizeBytes: metrics.Unknown,
		AuditLost: metrics.Unknown,
	}
	if age := g.node.ReplicaAge(); age >= 0 {
		out.ReplicaAge = age.Seconds()
	}
	if g.cfg.AuditLost != nil {
		out.AuditLost = g.cfg.AuditLost()
	}
	if free, size, err := store.Space(g.cfg.DataDir); err == nil {
		out.DataFreeBytes, out.DataSizeBytes = free, size
	}
	return out
}

// names returns the locks and elections of --metrics-names, from this node's replica. It returns nil on a
// node without a replica.
func (g gauges) names() (all []metrics.Name) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(g.cfg.MetricsNames))) {
		for kind, space := range map[string]lease.Space{"lock": lease.Locks, "election": lease.Elections} {
			q := lease.Query{Kind: lease.QueryName, Space: space, Name: name}
			answer, _, err := g.node.Query(context.Background(), q, locks.Local)
			if err != nil {
				return nil
			}
			all = append(all, metrics.Name{Kind: kind, Name: name, Holders: answer.Info.HolderCount,
				Waiters: answer.Info.QueueLength})
		}
	}
	return all
}

// rounds returns the rounds of the first locks that have any, from this node's replica.
func (g gauges) rounds(now time.Time) (all []metrics.Round) {
	q := lease.Query{Kind: lease.QueryNames, Space: lease.Locks, Limit: metrics.MaxNames, Rounds: true}
	answer, _, err := g.node.Query(context.Background(), q, locks.Local)
	if err != nil {
		return nil
	}
	seconds := func(micros int64) float64 { return float64(micros) / 1e6 }
	for _, i := range answer.Infos {
		r := i.Round
		if r == nil { // none has run yet
			continue
		}
		ended, undone := r.Ended, int64(0)
		if r.Outcome == lease.Running {
			ended = now.UnixMicro()
		}
		if r.Outcome == lease.Failed || r.Outcome == lease.Lost {
			undone = now.UnixMicro() - ended
		} else if r.Next != 0 {
			undone = max(0, now.UnixMicro()-r.Next)
		}
		all = append(all, metrics.Round{Lock: i.Name, Node: r.Via, Began: seconds(r.Began), Took: seconds(ended - r.Began),
			Next: seconds(r.Next), Undone: seconds(undone)})
	}
	return all
}

// certificates returns, for each use, the certificate that expires first.
func (g gauges) certificates() map[string]metrics.Certificate {
	first := map[string]metrics.Certificate{}
	for _, e := range g.expiries() {
		c := metrics.Certificate{Ends: float64(e.NotAfter.Unix()), Due: float64(e.Due().Unix())}
		if before, known := first[e.Use]; !known || c.Ends < before.Ends {
			first[e.Use] = c
		}
	}
	return first
}

// countRoles returns the number of sidecars in each role; nil if the node knows no members yet.
func countRoles(st raftnode.Status) map[string]int {
	if len(st.Members) == 0 {
		return nil
	}
	count := map[string]int{string(raftnode.Voter): 0, string(raftnode.Spare): 0, string(raftnode.Agent): 0}
	for _, m := range st.Members {
		count[string(m.Role)]++
	}
	return count
}
