package replica

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

func TestReplicaThatCannotApplyAnEntryAppliesNothingMore(t *testing.T) {
	fatal := 0
	m := testMachine(func(error) { fatal++ })
	settings := lease.DefaultSettings()
	entry := func(index uint64, now lease.Time) *raft.Log {
		e := lease.Entry{Term: 1, Now: now, Commands: []lease.Command{
			{Op: lease.OpConfigure, Settings: &settings, MinToken: lease.Token(index)}}}
		return &raft.Log{Index: index, Term: 1, Data: lease.AppendEntry(nil, &e)}
	}
	if _, ok := m.Apply(entry(1, 0)).([]lease.Result); !ok {
		t.Fatal("a good entry is not applied")
	}
	for i, l := range []*raft.Log{{Index: 2, Term: 1, Data: []byte("what is this?")}, entry(3, 0)} {
		if _, failed := m.Apply(l).(error); !failed {
			t.Errorf("entry %d after the damage was applied", i)
		}
	}
	if m.applied.Load() != 1 || fatal != 1 {
		t.Errorf("the state is at %d, fatal was called %d times", m.applied.Load(), fatal)
	}
	if _, err := m.Snapshot(); err == nil {
		t.Error("a state with a hole can be made a snapshot of")
	}
}

// testMachine returns a machine that nobody observes.
func testMachine(fatal func(error)) *machine {
	m := newMachine(&Config{Clock: SystemClock{}, Recorder: ignore{}, Fatal: fatal, Observer: ignore{}, Feed: ignore{}})
	m.trim = func(uint64) {}
	return m
}

// ignore is a recorder, an observer and a feed that do nothing.
type ignore struct{}

func (ignore) Commit(float64)                       {}
func (ignore) Batch(int)                            {}
func (ignore) LeaderChange()                        {}
func (ignore) Granted(string, string, float64)      {}
func (ignore) GrantEnded(string, string, string)    {}
func (ignore) RenewalMargin(float64)                {}
func (ignore) ExpiryLateness(float64)               {}
func (ignore) Applied([]lease.Event, time.Duration) {}
func (ignore) Restored(*lease.State, time.Duration) {}
func (ignore) Add(uint64, []lease.Event)            {}
func (ignore) Restart(uint64)                       {}
