package server

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/metrics"
)

func TestRoundGauge_RunningAfterFailures_StaysOverdue(t *testing.T) {
	got := toRoundGauge("sync", &lease.Round{Request: lease.RoundRequest{NextRunAtMicros: 1200e6},
		LastSuccessAt: 10e6, FailingSince: 300e6, StartedAt: 900e6}, time.Unix(1000, 0))
	want := metrics.Round{LockName: "sync", StartedAt: 900, DurationSeconds: 100, NextStartDeadline: 1200,
		LastSuccessAt: 10, OverdueSeconds: 700}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
