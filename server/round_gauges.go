package server

import (
	"context"
	"slices"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/metrics"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// lockRoundGauges returns the rounds to export, read from the local replica. It returns nil on a proxy.
func (g gaugeSource) lockRoundGauges(now time.Time) []metrics.Round {
	var rounds []metrics.Round
	q := lease.Query{Type: lease.QueryList, Kind: lease.KindLock, PageSize: lease.MaxListLimit, OnlyWithRounds: true}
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
			return selectRoundGauges(rounds)
		}
	}
}

func toRoundGauge(lock string, r *lease.Round, now time.Time) metrics.Round {
	seconds := func(micros int64) float64 { return float64(micros) / 1e6 }
	ended, overdue := r.EndedAt, int64(0)
	if r.State == lease.RoundStateRunning {
		ended = now.UnixMicro()
	}
	if at := r.OverdueAt(); at != 0 {
		overdue = max(0, now.UnixMicro()-at)
	}
	return metrics.Round{LockName: lock, ViaNode: r.ViaNode, StartedAt: seconds(r.StartedAt),
		DurationSeconds: seconds(ended - r.StartedAt), NextStartDeadline: seconds(r.NextStartDeadline()),
		LastSuccessAt: seconds(r.LastSuccessAt), OverdueSeconds: seconds(overdue)}
}

// selectRoundGauges returns every job that is overdue, so that the alert misses none, and up to
// [metrics.MaxOnTimeJobs] others. Among those it prefers the jobs that expect another round.
func selectRoundGauges(rounds []metrics.Round) []metrics.Round {
	var overdue, recurring, others []metrics.Round
	for _, r := range rounds {
		switch {
		case r.OverdueSeconds > 0:
			overdue = append(overdue, r)
		case r.NextStartDeadline != 0:
			recurring = append(recurring, r)
		default:
			others = append(others, r)
		}
	}
	selected := slices.Concat(overdue, recurring, others)
	return selected[:min(len(selected), len(overdue)+metrics.MaxOnTimeJobs)]
}
