package patroni

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// faultOutcome is the measured effect of one fault.
type faultOutcome struct {
	fault    string
	gap      time.Duration // longest period without a successful write
	promoted time.Duration // time since the old primary's last renewal; 0 unless a fault on its machine alone caused a failover
	lost     int           // number of acknowledged rows lost
}

func (o faultOutcome) String() string {
	return fmt.Sprintf("%-30s no writes for %4.1f s, promoted %4.1f s after the last renewal, %d rows lost", o.fault,
		o.gap.Seconds(), o.promoted.Seconds(), o.lost)
}

// results collects the measurements of all clusters that use the same kind of store.
type results struct {
	store    string
	faults   []fault
	mu       sync.Mutex
	outcomes []faultOutcome
	memory   []int           // per member, in bytes
	cpu      []time.Duration // per member and hour
}

func (r *results) add(o faultOutcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outcomes = append(r.outcomes, o)
}

// addUsage stops a cluster and records the memory and CPU usage of its members.
func (r *results) addUsage(c *cluster) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range c.machines {
		r.memory = append(r.memory, m.memory())
	}
	ran := time.Since(c.began)
	c.stop()
	for _, m := range c.machines {
		r.cpu = append(r.cpu, time.Duration(m.cpu().Seconds()/ran.Hours()*float64(time.Second)))
	}
}

// String returns a table for docs/guides/postgresql.md.
func (r *results) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n| fault | times | no writes for: median (range) | promoted after | rows lost |\n|---|---|---|---|---|\n",
		r.store)
	for _, f := range r.faults {
		var gaps, promoted []time.Duration
		lost := 0
		for _, o := range r.outcomes {
			if o.fault != f.name {
				continue
			}
			gaps = append(gaps, o.gap)
			lost += o.lost
			if o.promoted > 0 {
				promoted = append(promoted, o.promoted)
			}
		}
		if len(gaps) > 0 {
			fmt.Fprintf(&b, "| %s | %d | %s | %s | %d |\n", f.name, len(gaps), formatMedianRange(gaps), formatMedianRange(promoted), lost)
		}
	}
	if len(r.memory) > 0 {
		slices.Sort(r.memory)
		fmt.Fprintf(&b, "memory of a member: %d to %d MiB; processor time in an hour: %s\n", r.memory[0]>>20,
			r.memory[len(r.memory)-1]>>20, formatMedianRange(r.cpu))
	}
	return b.String()
}

// formatMedianRange formats the median and the range of durations in seconds, or "-" if there are none. It sorts its
// argument.
func formatMedianRange(durations []time.Duration) string {
	if len(durations) == 0 {
		return "-"
	}
	slices.Sort(durations)
	return fmt.Sprintf("%.1f s (%.1f–%.1f)", durations[len(durations)/2].Seconds(), durations[0].Seconds(), durations[len(durations)-1].Seconds())
}
