package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// leadWithDisk makes a host the Raft leader. A sync of its log in the background takes as long as
// takes says.
func (w *world) leadWithDisk(h *host, takes *time.Duration) {
	h.stop()
	h.disk = newDisk(1)
	h.disk.syncTakes = func() time.Duration { return *takes }
	h.start()
	w.ready()
	w.lead(h)
	w.mustHold(h, lockCommand("first", "first", time.Minute, 1)) // a sidecar's first command needs a second entry
	w.mustRelease(h, "first", "first")
	w.sleep(time.Second)
}

// TestCommit_LeaderSyncsLast_HasNoEffectBefore: raft counts the leader's copy of an entry before it
// is on disk. Raft's leader repeats its commit index within 2 s, and the followers ask for it four
// times a second.
func TestCommit_LeaderSyncsLast_HasNoEffectBefore(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		slow, takes := w.hosts[0], time.Millisecond
		w.leadWithDisk(slow, &takes)
		takes = 3 * time.Second
		index, status := slow.up().replica.Applied(), slow.up().Status()
		answer := make(chan locks.Outcome, 1)
		go func() {
			out, err := slow.up().Acquire(within(10*time.Second), lockCommand("a", "holder", time.Minute, 1), 0)
			if err != nil {
				t.Error(err)
			}
			answer <- out
		}()
		w.sleep(takes - 10*time.Millisecond)
		select {
		case out := <-answer:
			t.Errorf("answered before the sync: %+v", out)
		default:
		}
		for _, h := range w.hosts {
			if h.up().replica.Applied() != index {
				t.Errorf("%s has applied the entry before the sync", h.name)
			}
		}
		if now := slow.up().Status(); now.CommitIndex != status.CommitIndex || now.AppliedIndex != status.AppliedIndex {
			t.Errorf("the status says committed %d, applied %d before the sync", now.CommitIndex, now.AppliedIndex)
		}
		w.sleep(20 * time.Millisecond)
		select {
		case out := <-answer:
			if out.Standing != lease.Holding {
				t.Errorf("%+v", out)
			}
		default:
			t.Error("no answer after the sync")
		}
	})
}

// TestCommit_PowerLostBeforeSync_IsForgottenByAll: the group goes on without the entry, and accepts
// the node again.
func TestCommit_PowerLostBeforeSync_IsForgottenByAll(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		slow, takes := w.hosts[0], time.Millisecond
		w.leadWithDisk(slow, &takes)
		takes = 2 * time.Second
		go slow.up().Acquire(within(time.Second), lockCommand("a", "holder", time.Minute, 1), 0)
		w.sleep(500 * time.Millisecond)
		slow.crash()
		w.ready()
		slow.disk = nil
		slow.start()
		w.ready()
		w.mustHold(slow, lockCommand("b", "other", time.Minute, 1))
		w.sameEverywhere()
	})
}

// TestMembershipChange_IsSyncedFirst: raft allows the next change when it considers the last one
// committed.
func TestMembershipChange_IsSyncedFirst(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		leader, takes := w.hosts[0], time.Millisecond
		w.leadWithDisk(leader, &takes)
		before := leader.disk.countSyncs()
		if err := leader.up().RemoveMember(within(10*time.Second), string(w.hosts[1].up().raftID())); err != nil {
			t.Fatal(err)
		}
		if n := leader.disk.countSyncs() - before; n != 0 {
			t.Errorf("%d syncs in the background", n)
		}
		w.mustHold(leader, lockCommand("a", "holder", time.Minute, 1))
		if n := leader.disk.countSyncs() - before; n != 1 {
			t.Errorf("%d syncs in the background for one command", n)
		}
	})
}

// TestTransfer_LeaderSyncsSlowly_NextLeaderStays: the next Raft leader needs the answers of the
// last one, which still waits for its disk.
func TestTransfer_LeaderSyncsSlowly_NextLeaderStays(t *testing.T) {
	inFakeTime(t, 2, func(w *world) {
		slow, takes := w.hosts[0], time.Millisecond
		w.leadWithDisk(slow, &takes)
		takes = 3 * time.Second
		go slow.up().Acquire(within(time.Second), lockCommand("a", "holder", time.Minute, 1), 0)
		w.sleep(100 * time.Millisecond)
		if err := slow.up().replica.Member().Raft.LeadershipTransfer().Error(); err != nil {
			t.Fatal(err)
		}
		next := w.hosts[1].up().replica.Member()
		w.eventually(time.Second, "the other node leads", next.IsRaftLeader)
		term := next.Raft.CurrentTerm()
		w.sleep(takes)
		if !next.IsRaftLeader() || next.Raft.CurrentTerm() != term {
			t.Errorf("term %d became %d", term, next.Raft.CurrentTerm())
		}
	})
}
