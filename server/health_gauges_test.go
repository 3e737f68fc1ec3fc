package server

import (
	"testing"

	"github.com/sidelock/sidelock/metrics"
	"github.com/sidelock/sidelock/raftnode"
)

func TestQuorumAtRiskGauge_IsUnknownOnlyWhileUnavailable(t *testing.T) {
	for _, c := range []struct {
		health raftnode.Health
		want   int
	}{
		{raftnode.Health{State: raftnode.Healthy}, 0},
		{raftnode.Health{State: raftnode.Degraded, QuorumAtRisk: true}, 1},
		{raftnode.Health{State: raftnode.LimitReached}, 0},
		{raftnode.Health{State: raftnode.LimitReached, QuorumAtRisk: true}, 1},
		{raftnode.Health{State: raftnode.Unavailable}, metrics.UnknownValue},
	} {
		if got := quorumAtRiskGauge(c.health); got != c.want {
			t.Errorf("%+v: got %d, want %d", c.health, got, c.want)
		}
	}
}
