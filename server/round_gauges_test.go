package server

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi/keys"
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

func TestSelectRoundGauges_OneKeyHasManyJobs_KeepsThoseOfOthers(t *testing.T) {
	var ring keys.Keyring
	if err := ring.Load([]byte(`keys:
  - {name: web, key: web-key-5c1d8e0f3a7b4926d1c8e5f2a9b3, verbs: [write], prefixes: [shop.web]}
  - {name: shop, key: shop-key-5c1d8e0f3a7b4926d1c8e5f2a9b3, verbs: [write], prefixes: [shop]}
`)); err != nil {
		t.Fatal(err)
	}
	const flood = 3000
	rounds := slices.Repeat([]metrics.Round{
		{LockName: "shop.web/failed", OverdueSeconds: 100},
		{LockName: "shop.web/done"},
	}, flood)
	want := map[string]int{"shop.web/failed": metrics.MaxOverdueJobs - 3, "shop.web/done": metrics.MaxOnTimeJobs - 2}
	for _, r := range []metrics.Round{
		{LockName: "shop.web/oldest", OverdueSeconds: 200},
		{LockName: "shop.web/recurring", NextStartDeadline: 1},
		{LockName: "shop.webhooks", OverdueSeconds: 1},
		{LockName: "shop/done"},
		{LockName: "vacuum", OverdueSeconds: 1},
	} {
		rounds = append(rounds, r)
		want[r.LockName] = 1
	}
	selected, omitted := selectRoundGauges(rounds, ring.Prefixes())
	got := map[string]int{}
	for _, r := range selected {
		got[r.LockName]++
	}
	if !maps.Equal(got, want) {
		t.Errorf("selected %v, want %v", got, want)
	}
	wantOmitted := map[string]int{"shop.web": flood - want["shop.web/failed"], "shop": 0, "*": 0}
	if !maps.Equal(omitted, wantOmitted) {
		t.Errorf("omitted %v, want %v", omitted, wantOmitted)
	}
}
