package autopilot

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// upgradeDelay is how long all nodes must have supported a feature level before the cluster enables it. Until then,
// nodes can be downgraded to the previous release.
var upgradeDelay = 24 * time.Hour

// Upgrade describes a cluster's progress toward its next feature level.
type Upgrade struct {
	Level        uint32        `json:"level"`                   // 0 if no node supports a level above the current one
	Unsupported  []string      `json:"unsupported,omitempty"`   // sorted names of the nodes that do not support Level
	SupportedFor time.Duration `json:"supported_for,omitempty"` // how long all nodes have supported Level
}

// NextUpgrade computes the progress toward the next feature level. supported maps each node's name to the highest
// level that it supports; a node that is down counts with the release that it last ran. prev is the result of the
// previous call, and elapsed is the time since that call.
func NextUpgrade(current uint32, supported map[string]uint32, prev Upgrade, elapsed time.Duration) Upgrade {
	var u Upgrade
	for _, name := range slices.Sorted(maps.Keys(supported)) {
		if level := supported[name]; level <= current {
			u.Unsupported = append(u.Unsupported, name)
		} else if u.Level == 0 || level < u.Level {
			u.Level = level
		}
	}
	switch {
	case u.Level == 0:
		return Upgrade{}
	case u.Level == prev.Level && len(u.Unsupported)+len(prev.Unsupported) == 0:
		u.SupportedFor = prev.SupportedFor + elapsed
	}
	return u
}

// Remaining returns how much longer the cluster waits once all nodes support the level.
func (u Upgrade) Remaining() time.Duration { return max(0, upgradeDelay-u.SupportedFor) }

// IsDue reports whether the level can be enabled now.
func (u Upgrade) IsDue() bool { return u.Level > 0 && len(u.Unsupported) == 0 && u.Remaining() == 0 }

// Message returns a human-readable description of what the upgrade is waiting for, or "" if there is no upgrade.
// current is the cluster's current level.
func (u Upgrade) Message(current uint32) string {
	switch {
	case u.Level == 0:
		return ""
	case len(u.Unsupported) > 0:
		return fmt.Sprintf("feature level %d: level %d will be enabled a day after all sidecars support it. Upgrade %s",
			current, u.Level, strings.Join(u.Unsupported, ", "))
	}
	return fmt.Sprintf("feature level %d: level %d will be enabled in %.1f hours. "+
		"Until then, you can roll back to the previous release", current, u.Level, u.Remaining().Hours())
}

// Truncated returns u with SupportedFor rounded down. It is used for the cluster view, which is sent to all nodes
// whenever it changes.
func (u Upgrade) Truncated() Upgrade {
	u.SupportedFor = u.SupportedFor.Truncate(upgradeDelay / (24 * 60))
	return u
}
