package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/httpapi/limits"
	"github.com/sidelock/sidelock/internal/alarm"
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
	node            *raftnode.Node
	api             *httpapi.API
	clientConnLimit *limits.ConnLimiter
	maxConns        int // limit on client connections
	cfg             config.Serve
	certExpiries    func() []mtls.CertExpiry
	keyring         *keys.Keyring // nil without API keys
}

func (g gaugeSource) read() metrics.Gauges {
	st := g.node.BriefStatus()
	staleness := g.node.ReplicaStaleness() // read first, in case the replica catches up during the scrape
	counts := g.node.StateCounts()
	settings := g.node.ReplicaClusterSettings()
	out := metrics.Gauges{
		ClusterID:                st.ClusterID,
		Ready:                    st.Ready,
		Alarms:                   alarmGauges(st.Alarms),
		MembershipRole:           string(st.MembershipRole),
		HasRaftLeader:            st.LeaderReachable,
		IsRaftLeader:             st.IsRaftLeader,
		HealthyVoters:            st.HealthyVoters,
		FailureTolerance:         max(metrics.UnknownValue, st.FailureTolerance),
		Term:                     st.Term,
		FeatureLevel:             cmp.Or(int(st.FeatureLevel), metrics.UnknownValue),
		LastIndex:                st.LastIndex,
		CommitIndex:              st.CommitIndex,
		AppliedIndex:             st.AppliedIndex,
		ReplicaStaleness:         metrics.UnknownValue,
		OldestUncommittedSeconds: g.node.OldestUncommittedAge().Seconds(),
		NodesByRole:              countNodesByRole(st),
		Certificates:             g.certificateGauges(),
		BudgetUsage:              g.api.BudgetUsage(),
		OpenStreams:              g.api.OpenStreams(),
		MaxStreams:               admission.MaxStreams,
		Connections:              g.clientConnLimit.OpenCount(),
		MaxConnections:           g.maxConns,
		Leases:                   counts.Leases,
		LocksHeld:                counts.LocksHeld,
		ElectionsWithLeader:      counts.ElectionsWithLeader,
		StateBytes:               counts.StateBytes,
		MaxLeases:                settings.MaxLeases,
		MaxStateBytes:            settings.MaxStateBytes,
		LockValues:               counts.LockValues,
		LockValueBytes:           counts.LockValueBytes,
		MaxTotalLockValueBytes:   uint64(settings.MaxTotalLockValueBytes()),
		RoundHistories:           counts.RoundHistories,
		MaxRoundHistories:        settings.MaxRoundHistories(),
		DataDirBytes:             raftnode.DiskUsage(g.cfg.DataDir),
		FilesystemFreeBytes:      metrics.UnknownValue,
		FilesystemSizeBytes:      metrics.UnknownValue,
		AuditRecordsDropped:      metrics.UnknownValue,
	}
	out.Rounds, out.OmittedOverdueJobs = selectRoundGauges(g.lockRoundGauges(time.Now()), g.keyring.Prefixes())
	if staleness >= 0 {
		out.HasState, out.ReplicaStaleness = true, staleness.Seconds()
	}
	g.addHoldersAndWaiters(&out)
	if g.cfg.AuditRecordsDropped != nil {
		out.AuditRecordsDropped = g.cfg.AuditRecordsDropped()
	}
	if free, size, err := store.DiskSpace(g.cfg.DataDir); err == nil {
		out.FilesystemFreeBytes, out.FilesystemSizeBytes = free, size
	}
	return out
}

// alarmGauges returns whether each type of alarm is active. Inactive types are included so that their series exist.
func alarmGauges(active []alarm.Alarm) map[string]bool {
	gauges := map[string]bool{}
	for _, t := range alarm.Types() {
		gauges[string(t)] = alarm.Contains(active, t)
	}
	return gauges
}

// maxResourceStaleness is how stale a replica may be to report the holders of a listed name. A node that is cut off
// from the Raft leader would otherwise keep reporting a leader that has long stopped, and suppress the alert for it.
const maxResourceStaleness = 10 * time.Second

// addHoldersAndWaiters adds the gauges that are labeled with a kind or a listed name. Prefixes have no gauges, because
// those would need a scan.
func (g gaugeSource) addHoldersAndWaiters(out *metrics.Gauges) {
	lock, election := lease.KindLock.Singular(), lease.KindElection.Singular()
	out.Holds = map[string]metrics.HoldCounts{
		lock:     metrics.HoldCounts(g.node.HoldCounts(lease.KindLock)),
		election: metrics.HoldCounts(g.node.HoldCounts(lease.KindElection)),
	}
	if out.HasState {
		waiters, standbys := g.node.WaiterCounts()
		out.Waiters = map[string]int{lock: waiters, election: standbys}
	}
	out.Leaderships = map[string]bool{}
	for _, name := range g.cfg.MetricsNames {
		if _, isPrefix := metrics.ParsePrefix(name); !isPrefix {
			_, _, out.Leaderships[name] = g.node.IsLeader(name)
		}
	}
	if !out.HasState || out.ReplicaStaleness > maxResourceStaleness.Seconds() {
		return
	}
	out.LockAges = map[string]float64{}
	for name := range out.Leaderships {
		out.LockAges[name] = g.node.LockAge(name).Seconds()
		for _, kind := range []lease.ResourceKind{lease.KindLock, lease.KindElection} {
			// The list does not say which names are elections, and a lock must not look like an election without a leader.
			if holders, waiters, found := g.node.ResourceCounts(kind, name); found || kind == lease.KindLock {
				out.Resources = append(out.Resources,
					metrics.Resource{Kind: kind.Singular(), Name: name, Holders: holders, Waiters: waiters})
			}
		}
	}
}

// certificateGauges groups the node's certificates by purpose, and returns the one in each group that expires first.
func (g gaugeSource) certificateGauges() map[string]metrics.Certificate {
	first := map[string]metrics.Certificate{}
	for _, e := range g.certExpiries() {
		c := metrics.Certificate{ExpiresAt: float64(e.NotAfter.Unix()), RenewAt: float64(e.RenewAt().Unix())}
		if before, known := first[e.Purpose]; !known || c.ExpiresAt < before.ExpiresAt {
			first[e.Purpose] = c
		}
	}
	return first
}

// countNodesByRole returns the number of nodes in each role, or nil if no members are known yet.
func countNodesByRole(st raftnode.Status) map[string]int {
	if len(st.Members) == 0 {
		return nil
	}
	count := map[string]int{string(raftnode.Voter): 0, string(raftnode.NonVoter): 0, string(raftnode.Proxy): st.OmittedProxies}
	for _, m := range st.Members {
		count[string(m.Role)]++
	}
	return count
}

// lockRoundGauges returns the rounds of all jobs, read from the local replica. It returns nil on a proxy.
func (g gaugeSource) lockRoundGauges(now time.Time) []metrics.Round {
	var rounds []metrics.Round
	q := lease.Query{
		Type:           lease.QueryList,
		Kind:           lease.KindLock,
		PageSize:       lease.MaxListLimit,
		OnlyWithRounds: true,
	}
	for {
		page, _, err := g.node.Query(context.Background(), q, locks.Local)
		if err != nil {
			return nil
		}
		for i := range page.Resources {
			if lock := &page.Resources[i]; lock.Round != nil { // nil if no round has run yet
				rounds = append(rounds, toRoundGauge(lock.Name, lock.Round, now))
			}
		}
		if q.StartAfter = page.NextPageCursor; q.StartAfter == "" {
			return rounds
		}
	}
}

func toRoundGauge(lock string, r *lease.Round, now time.Time) metrics.Round {
	seconds := func(micros int64) float64 { return float64(micros) / 1e6 }
	ended := r.EndedAt
	overdue := int64(0)
	if r.State == lease.RoundStateRunning {
		ended = now.UnixMicro()
	}
	if at := r.OverdueAt(); at != 0 {
		overdue = max(0, now.UnixMicro()-at)
	}
	return metrics.Round{
		LockName:          lock,
		ViaNode:           r.ViaNode,
		StartedAt:         seconds(r.StartedAt),
		DurationSeconds:   seconds(ended - r.StartedAt),
		NextStartDeadline: seconds(r.NextStartDeadline()),
		LastSuccessAt:     seconds(r.LastSuccessAt),
		OverdueSeconds:    seconds(overdue),
	}
}

// selectRoundGauges returns the jobs to export and, for each API key prefix that has jobs, the number of overdue jobs
// that did not fit. It prefers the jobs that have been overdue the longest, so that new failures under a prefix do not
// resolve its alerts. Among the other jobs, it prefers those that expect another round.
func selectRoundGauges(rounds []metrics.Round, prefixes keys.PrefixSet) (selected []metrics.Round, omitted map[string]int) {
	omitted = map[string]int{}
	var overdue, recurring, others []rankedJob
	for i := range rounds {
		job := rankedJob{round: &rounds[i], prefix: prefixes.LongestMatch(rounds[i].LockName)}
		omitted[job.prefix] = 0
		switch {
		case job.round.OverdueSeconds > 0:
			overdue = append(overdue, job)
		case job.round.NextStartDeadline != 0:
			recurring = append(recurring, job)
		default:
			others = append(others, job)
		}
	}
	slices.SortStableFunc(overdue, func(a, b rankedJob) int {
		return cmp.Compare(b.round.OverdueSeconds, a.round.OverdueSeconds)
	})
	overdue, excess := takeFairly(overdue, metrics.MaxOverdueJobs)
	for _, job := range excess {
		omitted[job.prefix]++
	}
	onTime, _ := takeFairly(slices.Concat(recurring, others), metrics.MaxOnTimeJobs)
	for _, job := range slices.Concat(overdue, onTime) {
		selected = append(selected, *job.round)
	}
	return selected, omitted
}

// rankedJob is a job that competes for the round series.
type rankedJob struct {
	round  *metrics.Round
	prefix string // the longest API key prefix that covers the job
	rank   int    // number of jobs with the same prefix that are preferred to it
}

// takeFairly takes up to limit jobs, round-robin across their prefixes, so that one API key cannot crowd out the jobs
// of another (max-min fairness). Within a prefix, earlier jobs come first. It reorders jobs.
func takeFairly(jobs []rankedJob, limit int) (taken, excess []rankedJob) {
	counts := map[string]int{}
	for i, job := range jobs {
		jobs[i].rank = counts[job.prefix]
		counts[job.prefix]++
	}
	slices.SortStableFunc(jobs, func(a, b rankedJob) int { return cmp.Compare(a.rank, b.rank) })
	limit = min(limit, len(jobs))
	return jobs[:limit], jobs[limit:]
}
