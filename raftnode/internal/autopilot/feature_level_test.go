package autopilot

import (
	"reflect"
	"testing"
	"time"
)

func TestNextUpgrade_WaitsForAllNodesAndUpgradeDelay(t *testing.T) {
	const almostDue = 23*time.Hour + 50*time.Minute
	for name, c := range map[string]struct {
		known  map[string]uint32
		before Upgrade
		want   Upgrade
		says   string
	}{
		"nothing new": {known: map[string]uint32{"a": 1, "b": 1}},
		"one is upgraded": {map[string]uint32{"a": 1, "b": 2, "c": 1}, Upgrade{}, Upgrade{Level: 2, Unsupported: []string{"a", "c"}},
			"feature level 1: level 2 will be enabled a day after all sidecars support it. Upgrade a, c"},
		"the last one is upgraded": {map[string]uint32{"a": 2, "b": 2}, Upgrade{Level: 2, Unsupported: []string{"a"}}, Upgrade{Level: 2},
			"feature level 1: level 2 will be enabled in 24.0 hours. Until then, you can roll back to the previous release"},
		"the day goes on": {map[string]uint32{"a": 2, "b": 2}, Upgrade{Level: 2}, Upgrade{Level: 2, SupportedFor: 10 * time.Minute},
			"feature level 1: level 2 will be enabled in 23.8 hours. Until then, you can roll back to the previous release"},
		"the day is over": {map[string]uint32{"a": 2, "b": 2}, Upgrade{Level: 2, SupportedFor: almostDue},
			Upgrade{Level: 2, SupportedFor: 24 * time.Hour}, "due"},
		"one went back": {map[string]uint32{"a": 2, "b": 1}, Upgrade{Level: 2, SupportedFor: almostDue}, Upgrade{Level: 2, Unsupported: []string{"b"}},
			"feature level 1: level 2 will be enabled a day after all sidecars support it. Upgrade b"},
		"all went back": {map[string]uint32{"a": 1, "b": 1}, Upgrade{Level: 2, SupportedFor: almostDue}, Upgrade{}, ""},
		"a release is skipped": {map[string]uint32{"a": 3, "b": 2}, Upgrade{Level: 3, SupportedFor: almostDue}, Upgrade{Level: 2},
			"feature level 1: level 2 will be enabled in 24.0 hours. Until then, you can roll back to the previous release"},
		"one is not known": {map[string]uint32{"a": 2, "b": 0}, Upgrade{}, Upgrade{Level: 2, Unsupported: []string{"b"}},
			"feature level 1: level 2 will be enabled a day after all sidecars support it. Upgrade b"},
	} {
		got := NextUpgrade(1, c.known, c.before, 10*time.Minute)
		if !reflect.DeepEqual(got, c.want) || got.IsDue() != (c.says == "due") || !got.IsDue() && got.Message(1) != c.says {
			t.Errorf("%s: %+v, due: %v; want %+v\n%s", name, got, got.IsDue(), c.want, got.Message(1))
		}
	}
	if got := NextUpgrade(2, map[string]uint32{"a": 2}, Upgrade{Level: 2, SupportedFor: almostDue}, time.Hour); got.Level != 0 {
		t.Errorf("after the level was raised: %+v", got)
	}
}
