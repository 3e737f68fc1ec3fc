//go:build e2e

package e2e_test

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A randomized run with too little activity proves nothing. How much happens in a given time depends on chance and on
// the machine, so a run continues until it has had enough. activityTimeout limits that extra time.
const activityTimeout = 5 * time.Minute

// activity maps what a run counts to its progress.
type activity map[string]progress

// progress is a count and its minimum.
type progress struct{ got, want int }

// check returns an error that lists the counts that are below their minimum, or nil if there are none.
func (a activity) check() error {
	var missing []string
	for _, what := range slices.Sorted(maps.Keys(a)) {
		if n := a[what]; n.got < n.want {
			missing = append(missing, fmt.Sprintf("%d of %d %s", n.got, n.want, what))
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("too little activity for a meaningful test: %q", missing)
	}
	return nil
}
