package autopilot

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// featureLevelUpgradeDelay is how long all nodes must have supported a feature level before the cluster enables it.
// Until then, nodes can be downgraded to the previous release.
var featureLevelUpgradeDelay = 24 * time.Hour

// maxBlockingNodes limits FeatureLevelUpgrade.BlockingNodes, which is sent to every node with each change of the view.
const maxBlockingNodes = 10

// FeatureLevelUpgrade describes a cluster's progress toward its next feature level.
type FeatureLevelUpgrade struct {
	TargetLevel       uint32        `json:"target_level"`                   // 0 if no node supports a level above the current one
	BlockingNodes     []string      `json:"blocking_nodes,omitempty"`       // first names, in order, of the nodes that do not support TargetLevel
	MoreBlockingNodes int           `json:"more_blocking_nodes,omitempty"`  // number of such nodes that BlockingNodes omits
	SupportedByAllFor time.Duration `json:"supported_by_all_for,omitempty"` // how long all nodes have supported TargetLevel
}

// ComputeUpgradeProgress computes the progress toward the next feature level. prev is the result of the previous call,
// and elapsed is the time since that call.
//
// supported maps each node's name to the highest feature level that the node supports. For a node that is down,
// this is the level of the release that it last ran.
func ComputeUpgradeProgress(
	current uint32, supported map[string]uint32, prev FeatureLevelUpgrade, elapsed time.Duration,
) FeatureLevelUpgrade {
	var u FeatureLevelUpgrade
	for _, name := range slices.Sorted(maps.Keys(supported)) {
		if level := supported[name]; level <= current {
			u.BlockingNodes = append(u.BlockingNodes, name)
		} else if u.TargetLevel == 0 || level < u.TargetLevel {
			u.TargetLevel = level
		}
	}
	if more := len(u.BlockingNodes) - maxBlockingNodes; more > 0 {
		u.BlockingNodes = u.BlockingNodes[:maxBlockingNodes]
		u.MoreBlockingNodes = more
	}
	switch {
	case u.TargetLevel == 0:
		return FeatureLevelUpgrade{}
	case u.TargetLevel == prev.TargetLevel && len(u.BlockingNodes)+len(prev.BlockingNodes) == 0:
		u.SupportedByAllFor = prev.SupportedByAllFor + elapsed
	}
	return u
}

// RemainingDelay returns how much longer all nodes must support the next feature level before the cluster enables it.
func (u FeatureLevelUpgrade) RemainingDelay() time.Duration {
	return max(0, featureLevelUpgradeDelay-u.SupportedByAllFor)
}

// IsDue reports whether the level can be enabled now.
func (u FeatureLevelUpgrade) IsDue() bool {
	return u.TargetLevel > 0 && len(u.BlockingNodes) == 0 && u.RemainingDelay() == 0
}

// Message returns a human-readable description of what the upgrade is waiting for, or "" if there is no upgrade.
// current is the cluster's current level.
func (u FeatureLevelUpgrade) Message(current uint32) string {
	switch {
	case u.TargetLevel == 0:
		return ""
	case len(u.BlockingNodes) > 0:
		names := strings.Join(u.BlockingNodes, ", ")
		if u.MoreBlockingNodes > 0 {
			names += fmt.Sprintf(" and %d more", u.MoreBlockingNodes)
		}
		return fmt.Sprintf("feature level %d: level %d will be enabled a day after all sidecars support it. Upgrade %s",
			current, u.TargetLevel, names)
	}
	return fmt.Sprintf("feature level %d: level %d will be enabled in %.1f hours. "+
		"Until then, you can roll back to the previous release", current, u.TargetLevel, u.RemainingDelay().Hours())
}

// WithRoundedDuration returns u with SupportedByAllFor rounded down, normally to whole minutes. The result is stored in
// the cluster view, which is sent to all nodes whenever it changes. Without the rounding, the view would change
// constantly.
func (u FeatureLevelUpgrade) WithRoundedDuration() FeatureLevelUpgrade {
	u.SupportedByAllFor = u.SupportedByAllFor.Truncate(featureLevelUpgradeDelay / (24 * 60))
	return u
}
