package membership

import (
	"testing"
	"time"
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
