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
		before FeatureLevelUpgrade
		want   FeatureLevelUpgrade
		says   string
	}{
		"nothing new": {known: map[string]uint32{"a": 1, "b": 1}},
		"one is upgraded": {map[string]uint32{"a": 1, "b": 2, "c": 1}, FeatureLevelUpgrade{}, FeatureLevelUpgrade{TargetLevel: 2, BlockingNodes: []string{"a", "c"}},
			"feature level 1: level 2 will be enabled a day after all sidecars support it. Upgrade a, c"},
		"the last one is upgraded": {map[string]uint32{"a": 2, "b": 2}, FeatureLevelUpgrade{TargetLevel: 2, BlockingNodes: []string{"a"}}, FeatureLevelUpgrade{TargetLevel: 2},
			"feature level 1: level 2 will be enabled in 24.0 hours. Until then, you can roll back to the previous release"},
		"the delay keeps running": {map[string]uint32{"a": 2, "b": 2}, FeatureLevelUpgrade{TargetLevel: 2}, FeatureLevelUpgrade{TargetLevel: 2, SupportedByAllFor: 10 * time.Minute},
			"feature level 1: level 2 will be enabled in 23.8 hours. Until then, you can roll back to the previous release"},
		"the day is over": {map[string]uint32{"a": 2, "b": 2}, FeatureLevelUpgrade{TargetLevel: 2, SupportedByAllFor: almostDue},
			FeatureLevelUpgrade{TargetLevel: 2, SupportedByAllFor: 24 * time.Hour}, "due"},
		"one went back": {map[string]uint32{"a": 2, "b": 1}, FeatureLevelUpgrade{TargetLevel: 2, SupportedByAllFor: almostDue}, FeatureLevelUpgrade{TargetLevel: 2, BlockingNodes: []string{"b"}},
			"feature level 1: level 2 will be enabled a day after all sidecars support it. Upgrade b"},
		"all went back": {map[string]uint32{"a": 1, "b": 1}, FeatureLevelUpgrade{TargetLevel: 2, SupportedByAllFor: almostDue}, FeatureLevelUpgrade{}, ""},
		"a release is skipped": {map[string]uint32{"a": 3, "b": 2}, FeatureLevelUpgrade{TargetLevel: 3, SupportedByAllFor: almostDue}, FeatureLevelUpgrade{TargetLevel: 2},
			"feature level 1: level 2 will be enabled in 24.0 hours. Until then, you can roll back to the previous release"},
		"one is not known": {map[string]uint32{"a": 2, "b": 0}, FeatureLevelUpgrade{}, FeatureLevelUpgrade{TargetLevel: 2, BlockingNodes: []string{"b"}},
			"feature level 1: level 2 will be enabled a day after all sidecars support it. Upgrade b"},
	} {
		got := ComputeUpgradeProgress(1, c.known, c.before, 10*time.Minute)
		if !reflect.DeepEqual(got, c.want) || got.IsDue() != (c.says == "due") || !got.IsDue() && got.Message(1) != c.says {
			t.Errorf("%s: %+v, due: %v; want %+v\n%s", name, got, got.IsDue(), c.want, got.Message(1))
		}
	}
	if got := ComputeUpgradeProgress(2, map[string]uint32{"a": 2}, FeatureLevelUpgrade{TargetLevel: 2, SupportedByAllFor: almostDue}, time.Hour); got.TargetLevel != 0 {
		t.Errorf("after the level was raised: %+v", got)
	}
}
