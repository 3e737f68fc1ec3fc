package membership

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
)

func TestSearchDelays_BusyProxiesGoFirst(t *testing.T) {
	const window = 800 * time.Millisecond
	for _, tt := range []struct {
		round          int
		random         float64
		busyMs, idleMs int64
	}{
		{1, 0, 0, 800}, {1, 0.5, 400, 2400}, {1, 1, 800, 4000},
		{2, 0.5, 400, 400},
		{3, 0, 400, 1600}, {100, 1, 800, 3200},
	} {
		busy, extra := searchDelays(window, tt.round, tt.random)
		if busy.Milliseconds() != tt.busyMs || (busy+extra).Milliseconds() != tt.idleMs {
			t.Errorf("%+v: got %v when busy and %v when idle", tt, busy, busy+extra)
		}
	}
}

func TestSearchBackoff_StartsShortOnlyOnProxyOfSmallCluster(t *testing.T) {
	viewOf := func(nodes int) *clusterview.ClusterView {
		return &clusterview.ClusterView{Nodes: make([]*clusterview.Node, nodes)}
	}
	rounds := []int{0, 1, 2, 3, 4, 5, 1 << 30}
	constant := []int64{100, 100, 100, 100, 100, 100, 100}
	for _, tt := range []struct {
		name     string
		view     *clusterview.ClusterView
		isMember bool
		wantMs   []int64
	}{
		{"4 nodes", viewOf(4), false, []int64{100, 8, 16, 32, 64, 100, 100}},
		{"32 nodes", viewOf(32), false, []int64{100, 64, 100, 100, 100, 100, 100}},
		{"40 nodes", viewOf(40), false, constant},
		{"800 nodes", viewOf(800), false, constant},
		{"unknown size", nil, false, constant},
		{"member", viewOf(4), true, constant},
	} {
		for i, round := range rounds {
			if got := searchBackoff(tt.view, tt.isMember, round); got.Milliseconds() != tt.wantMs[i] {
				t.Errorf("%s, round %d: got %v, want %d ms", tt.name, round, got, tt.wantMs[i])
			}
		}
	}
}
