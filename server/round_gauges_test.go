package server

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/metrics"
)

func TestRoundGauge_RunningAfterFailures_StaysOverdue(t *testing.T) {
	got := toRoundGauge("sync", &lease.Round{RoundRequest: lease.RoundRequest{NextRunAtMicros: 1200e6},
		LastSuccessAt: 10e6, FailingSince: 300e6, StartedAt: 900e6}, time.Unix(1000, 0))
	want := metrics.Round{LockName: "sync", StartedAt: 900, DurationSeconds: 100, NextStartDeadline: 1200,
		LastSuccessAt: 10, OverdueSeconds: 700}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestSelectRoundGauges_ManyJobs_KeepsOverdueAndRecurring(t *testing.T) {
	const overdue = metrics.MaxOnTimeJobs + 1
	rounds := append(make([]metrics.Round, metrics.MaxOnTimeJobs), metrics.Round{LockName: "recurring", NextStartDeadline: 1})
	for range overdue {
		rounds = append(rounds, metrics.Round{LockName: "overdue", OverdueSeconds: 1})
	}
	got := map[string]int{}
	for _, r := range selectRoundGauges(rounds) {
		got[r.LockName]++
	}
	if got["overdue"] != overdue || got["recurring"] != 1 || got[""] != metrics.MaxOnTimeJobs-1 {
		t.Errorf("selected %v", got)
	}
}
