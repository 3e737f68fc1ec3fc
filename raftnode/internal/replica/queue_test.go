package replica

import (
	"errors"
	"testing"

	"github.com/sidelock/sidelock/lease"
)

func proposalOf(size int) *Proposal {
	return &Proposal{Command: make([]byte, size), Done: func(lease.Result, error) {}}
}

// Load is refused before renewals and releases are.
func TestFullQueueStillTakesRenewalsAndReleases(t *testing.T) {
	q := NewQueue()
	for range queueLimit {
		if err := q.Push(proposalOf(1), Rank{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := q.Push(proposalOf(1), Rank{}); !errors.Is(err, ErrQueueFull) {
		t.Errorf("beyond the limit: %v", err)
	}
	for range queueReserve {
		if err := q.Push(proposalOf(1), Rank{Priority: true}); err != nil {
			t.Fatalf("a renewal was refused: %v", err)
		}
	}
	if err := q.Push(proposalOf(1), Rank{Priority: true}); !errors.Is(err, ErrQueueFull) {
		t.Errorf("beyond the reserve: %v", err)
	}
	q.Take()
	if err := q.Push(proposalOf(1), Rank{Priority: true}); err != nil {
		t.Errorf("after a batch was taken: %v", err)
	}
}

func TestWhatKeepsOrFreesALeaseIsVital(t *testing.T) {
	vitals := map[lease.Op]bool{lease.OpRenew: true, lease.OpRenewLease: true, lease.OpKeepAlive: true, lease.OpResume: true,
		lease.OpRelease:     true,
		lease.OpRevokeLease: true, lease.OpEndWait: true, lease.OpDisconnect: true, lease.OpDetach: true, lease.OpOpenSession: true}
	for op := lease.OpOpenSession; op <= lease.OpResume; op++ {
		if HasPriority(op) != vitals[op] {
			t.Errorf("operation %d: vital %v", op, HasPriority(op))
		}
	}
}

func TestBatchIsBoundedByCountAndBytesAndKeepsTheOrder(t *testing.T) {
	q := NewQueue()
	var pushed []*Proposal
	for range maxBatchCommands + 5 {
		pushed = append(pushed, proposalOf(1))
		q.Push(pushed[len(pushed)-1], Rank{})
	}
	batch := q.Take()
	if len(batch) != maxBatchCommands {
		t.Fatalf("%d commands", len(batch))
	}
	for i, p := range batch {
		if p != pushed[i] {
			t.Fatalf("command %d is out of order", i)
		}
	}
	select {
	case <-q.ready:
	default:
		t.Error("the rest does not ask for a batch")
	}
	if n := len(q.Take()); n != 5 {
		t.Errorf("then %d", n)
	}
	if q.Take() != nil {
		t.Error("then more")
	}

	for range 3 {
		q.Push(proposalOf(maxBatchBytes/2+1), Rank{})
	}
	q.Push(proposalOf(2*maxBatchBytes), Rank{}) // one that is too large goes alone
	for i, want := range []int{1, 1, 1, 1, 0} {
		if n := len(q.Take()); n != want {
			t.Errorf("batch %d has %d commands, want %d", i, n, want)
		}
	}
}

// A cancelled command is in no batch, and one in a batch cannot be cancelled.
func TestCancelAndSealExcludeEachOther(t *testing.T) {
	q := NewQueue()
	a, b := proposalOf(1), proposalOf(1)
	q.Push(a, Rank{})
	q.Push(b, Rank{})
	if !a.Claim() || a.Claim() {
		t.Error("a waiting command could not be cancelled once")
	}
	if batch := q.Take(); len(batch) != 1 || batch[0] != b {
		t.Errorf("the batch has %d commands", len(batch))
	}
	if b.Claim() {
		t.Error("a sealed command was cancelled")
	}
}

// Commands that wait when a leadership ends were never proposed. Each caller is told so once.
func TestClosedQueueFailsWhatWaitsWithNothingHappened(t *testing.T) {
	q := NewQueue()
	heard := map[string]int{}
	add := func(name string) *Proposal {
		p := &Proposal{Command: []byte{1}, Done: func(_ lease.Result, err error) {
			heard[name]++
			if !errors.Is(err, ErrNotApplied) {
				t.Errorf("%s: %v", name, err)
			}
		}}
		if err := q.Push(p, Rank{}); err != nil {
			t.Fatal(err)
		}
		return p
	}
	add("sealed")
	q.Take()
	add("waiting")
	add("cancelled").Claim()
	q.Close(ErrNotLeader)
	if heard["waiting"] != 1 || heard["sealed"] != 0 || heard["cancelled"] != 0 {
		t.Errorf("heard: %v", heard)
	}
	if err := q.Push(proposalOf(1), Rank{Priority: true}); !errors.Is(err, ErrNotApplied) {
		t.Errorf("a closed queue took a command: %v", err)
	}
}

func TestReached_EnoughCommandsWait_HasValue(t *testing.T) {
	q := NewQueue()
	q.Push(proposalOf(1), Rank{})
	reached := q.Reached(3)
	q.Push(proposalOf(1), Rank{})
	select {
	case <-reached:
		t.Fatal("2 commands count as 3")
	default:
	}
	q.Push(proposalOf(1), Rank{Priority: true})
	<-reached
	<-q.Reached(3) // they still wait
}
