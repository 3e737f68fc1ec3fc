package patroni

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// outcome is what a fault did.
type outcome struct {
	fault    string
	gap      time.Duration // the longest time in which no row was written
	promoted time.Duration // from the last renewal by the old primary; 0 if that goes on
	lost     int           // acknowledged rows
}

func (o outcome) String() string {
	return fmt.Sprintf("%-30s no writes for %4.1f s, promoted %4.1f s after the last renewal, %d rows lost", o.fault,
		o.gap.Seconds(), o.promoted.Seconds(), o.lost)
}

// results are those of all clusters with one store.
type results struct {
	store    string
	faults   []fault
	mu       sync.Mutex
	outcomes []outcome
	memory   []int           // of each member, in bytes
	cpu      []time.Duration // of each member, in an hour
}

func (r *results) add(o outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outcomes = append(r.outcomes, o)
}

// addUsage ends a cluster and adds what its members needed.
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

// String returns a table for docs/postgresql.md.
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
			if o.fault == f.name {
				gaps, promoted, lost = append(gaps, o.gap), append(promoted, o.promoted), lost+o.lost
			}
		}
		if len(gaps) > 0 {
			fmt.Fprintf(&b, "| %s | %d | %s | %s | %d |\n", f.name, len(gaps), spread(gaps), spread(promoted), lost)
		}
	}
	if len(r.memory) > 0 {
		slices.Sort(r.memory)
		fmt.Fprintf(&b, "memory of a member: %d to %d MiB; processor time in an hour: %s\n", r.memory[0]>>20,
			r.memory[len(r.memory)-1]>>20, spread(r.cpu))
	}
	return b.String()
}

// spread returns the median and the range of durations in seconds.
func spread(all []time.Duration) string {
	slices.Sort(all)
	return fmt.Sprintf("%.1f s (%.1f–%.1f)", all[len(all)/2].Seconds(), all[0].Seconds(), all[len(all)-1].Seconds())
}
