package autopilot

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// raiseAfter is how long all sidecars of a group must have known a feature level before the group uses
// it. Until then, the sidecars can go back to the release before.
var raiseAfter = 24 * time.Hour

// Upgrade is the next feature level of a group, and what it waits for.
type Upgrade struct {
	Level uint32        `json:"level"`           // 0: no sidecar knows a later level than the group has
	Lack  []string      `json:"lack,omitempty"`  // names of the sidecars that do not know the level, sorted
	Known time.Duration `json:"known,omitempty"` // for how long all sidecars have known it
}

// Next returns the next level of a group from the levels that its sidecars know, by name. A sidecar that is
// down counts with the release that it had. before is the result of the last call, passed ago.
func Next(group uint32, known map[string]uint32, before Upgrade, passed time.Duration) Upgrade {
	var u Upgrade
	for _, name := range slices.Sorted(maps.Keys(known)) {
		if level := known[name]; level <= group {
			u.Lack = append(u.Lack, name)
		} else if u.Level == 0 || level < u.Level {
			u.Level = level
		}
	}
	switch {
	case u.Level == 0:
		return Upgrade{}
	case u.Level == before.Level && len(u.Lack)+len(before.Lack) == 0:
		u.Known = before.Known + passed
	}
	return u
}

// Left returns how long the group waits once all sidecars know the level.
func (u Upgrade) Left() time.Duration { return max(0, raiseAfter-u.Known) }

// IsDue reports whether the group can have the level now.
func (u Upgrade) IsDue() bool { return u.Level > 0 && len(u.Lack) == 0 && u.Left() == 0 }

// Says returns what the next level waits for, for people; empty if there is none. group is the level now.
func (u Upgrade) Says(group uint32) string {
	switch {
	case u.Level == 0:
		return ""
	case len(u.Lack) > 0:
		return fmt.Sprintf("feature level %d: level %d starts a day after all sidecars know it. Upgrade %s", group, u.Level,
			strings.Join(u.Lack, ", "))
	}
	return fmt.Sprintf("feature level %d: level %d starts in %.1f hours. Until then, you can go back to the release before", group,
		u.Level, u.Left().Hours())
}

// Coarse returns u for the cluster view, which is sent to all sidecars whenever it changes.
func (u Upgrade) Coarse() Upgrade {
	u.Known = u.Known.Truncate(raiseAfter / (24 * 60))
	return u
}
