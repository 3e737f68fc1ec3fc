package server

import (
	"log/slog"
	"testing"

	"github.com/sidelock/sidelock/metrics"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/server/config"
)

// A node that is cut off must stop reporting holders, or it suppresses the alert for an election without a leader.
func TestResourceGauges_StaleReplica_AreAbsent(t *testing.T) {
	node, err := raftnode.Open(
		raftnode.Config{DataDir: t.TempDir(), Name: "n1", PeerAddr: "127.0.0.1:0", JoinOnly: true},
		raftnode.Deps{Logger: slog.New(slog.DiscardHandler), Recorder: newMetrics(nil), Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = node.Close(t.Context()) }()
	source := gaugeSource{node: node, cfg: config.Serve{MetricsNames: []string{"deploy"}}}
	for _, tc := range []struct {
		stalenessSeconds float64
		wantResources    int
	}{{0, 1}, {10, 1}, {10.1, 0}, {metrics.UnknownValue, 0}} {
		out := metrics.Gauges{HasState: tc.stalenessSeconds >= 0, ReplicaStaleness: tc.stalenessSeconds}
		source.addHoldersAndWaiters(&out)
		if len(out.Resources) != tc.wantResources {
			t.Errorf("staleness %v s: got resources %+v, want %d", tc.stalenessSeconds, out.Resources, tc.wantResources)
		}
	}
}
