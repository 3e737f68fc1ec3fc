package vault

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"
	"github.com/sidelock/sidelock/test/chaos"
)

const (
	askEvery     = 20 * time.Millisecond
	answerWithin = time.Second
)

// watcher asks all servers the whole time whether they are active. A server is active if it answers
// sys/health with "standby": false. A paused server answers nothing, and is not active. If it still answers
// so after the pause, it is active again, because it would serve clients.
type watcher struct {
	t    *testing.T
	mu   sync.Mutex
	seen map[*server]*sight
}

// sight is what a server answered.
type sight struct {
	asked           time.Time // for the last answer
	active, standby bool      // the last answer; both are false without one, and if the server is sealed
	terms           []term
}

// term is a time in which all answers of a server said that it is active.
type term struct{ first, last time.Time }

// watch watches the servers until the test ends.
func watch(t *testing.T, servers []*server) *watcher {
	t.Helper()
	w := &watcher{t: t, seen: map[*server]*sight{}}
	for _, s := range servers {
		w.seen[s] = &sight{}
	}
	var all sync.WaitGroup
	stop := make(chan struct{})
	for _, s := range servers {
		c, err := api.NewClient(&api.Config{Address: s.api.Address(), Timeout: answerWithin})
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			tick := time.NewTicker(askEvery)
			defer tick.Stop()
			for {
				select {
				case <-stop:
					return
				case <-tick.C:
					asked := time.Now()
					h, err := c.Sys().Health()
					w.note(s, asked, h, err)
				}
			}
		})
	}
	t.Cleanup(func() { close(stop); all.Wait() })
	return w
}

func (w *watcher) note(s *server, asked time.Time, h *api.HealthResponse, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	v, now := w.seen[s], time.Now()
	answers := err == nil && h.Initialized && !h.Sealed
	active := answers && !h.Standby
	if active && !v.active {
		v.terms = append(v.terms, term{first: now})
	}
	if active {
		v.terms[len(v.terms)-1].last = now
	}
	v.asked, v.active, v.standby = asked, active, answers && h.Standby
}

// awaitOne returns the active server once all others are standbys.
func (w *watcher) awaitOne() (active *server) {
	w.t.Helper()
	since := time.Now()
	chaos.Until(w.t, activeWithin, "one active server with standbys", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		active = nil
		for s, v := range w.seen {
			switch {
			case v.asked.Before(since) || !v.active && !v.standby:
				return fmt.Errorf("the Vault of %s does not answer, or is sealed", s.sidecar.Name)
			case v.active && active != nil:
				return fmt.Errorf("those of %s and %s are active", s.sidecar.Name, active.sidecar.Name)
			case v.active:
				active = s
			}
		}
		if active == nil {
			return errors.New("all are standbys")
		}
		return nil
	})
	return active
}

// awaitAnother returns when another server than old became active.
func (w *watcher) awaitAnother(old *server, since time.Time) (at time.Time) {
	w.t.Helper()
	chaos.Until(w.t, activeWithin, "another active server", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		for s, v := range w.seen {
			if last := len(v.terms) - 1; s != old && last >= 0 && v.terms[last].first.After(since) {
				at = v.terms[last].first
				return nil
			}
		}
		return errors.New("none became active")
	})
	return at
}

// overlap returns the longest time in which two servers were active, and 0 if there was none. It leaves out
// what ended before since.
func (w *watcher) overlap(since time.Time) (longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for a, seenA := range w.seen {
		for b, seenB := range w.seen {
			for _, x := range seenA.terms {
				for _, y := range seenB.terms {
					from := x.first
					if y.first.After(from) {
						from = y.first
					}
					both := min(x.last.Sub(from), y.last.Sub(from))
					if a != b && both >= 0 && from.Add(both).After(since) {
						longest = max(longest, both+askEvery) // so that a single answer counts too
					}
				}
			}
		}
	}
	return longest
}
