package raftnode

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// smallPackets lets only pings and small requests pass between two hosts. Dials succeed.
func (w *world) smallPackets(a, b *host) {
	w.net.Narrow(a.name, b.name, 4<<10)
	w.net.Narrow(b.name, a.name, 4<<10)
}

// holdMany takes so many locks that one command which renews them all is large.
func (w *world) holdMany(h *host) (all []locks.Hold) {
	for i := range 300 {
		name := fmt.Sprint("lock-", i)
		all = append(all, w.mustBegin(h, lockCommand(name, name, 15*time.Second, 1), -1))
	}
	return all
}

// keeps checks that all holds last for a time.
func (w *world) keeps(all []locks.Hold, lasts time.Duration) {
	w.t.Helper()
	for end := time.Now().Add(lasts); time.Now().Before(end); w.sleep(100 * time.Millisecond) {
		for _, h := range all {
			if now := h.State(); now.Standing != lease.Holding || now.ValidFor == 0 {
				w.t.Fatalf("%v before the end: %+v", time.Until(end), now)
			}
		}
	}
}

func (h *host) way(t *testing.T) string {
	t.Helper()
	conn, err := h.up().links.Conn()
	if err != nil {
		t.Fatalf("%s has no connection to the Raft leader: %v", h.name, err)
	}
	return conn.Via
}

func TestNarrowLink_ToRaftLeader_LocksAreKept(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		victim, leader, term := w.follower(), w.leader(), w.term()
		holds := w.holdMany(victim)
		w.smallPackets(victim, leader)
		w.keeps(holds, time.Minute)
		if victim.way(t) == "" || w.term() != term {
			t.Errorf("connected through %q, term %d after %d", victim.way(t), w.term(), term)
		}
		for _, h := range w.hosts {
			says, want := h.up().Status().Health, "the network between "+victim.name+" and "+leader.name
			if !strings.Contains(says.Text(), want) {
				t.Errorf("%s says: %s", h.name, says.Text())
			}
		}
		w.net.HealAll()
		w.eventually(10*time.Second, "the direct way is used again", func() bool { return victim.way(t) == "" })
		w.keeps(holds, 20*time.Second)
	})
}

// TestNarrowLink_EveryWay_SmallRequestsPass: no other way is better, so the direct one stays in use.
func TestNarrowLink_EveryWay_SmallRequestsPass(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		victim := w.follower()
		for _, h := range w.hosts {
			if h != victim {
				w.smallPackets(victim, h)
			}
		}
		w.net.Drop(victim.name, w.leader().name)
		for i := range 50 {
			name := fmt.Sprint("lock-", i)
			began := time.Now()
			w.mustHold(victim, lockCommand(name, name, time.Minute, 1))
			if took := time.Since(began); took > time.Second {
				t.Errorf("lock %d was granted after %v", i, took)
			}
			w.sleep(300 * time.Millisecond)
		}
	})
}

// TestWay_LeaderHasSlowDisk_StaysDirect: its answers are late, and the way is well.
func TestWay_LeaderHasSlowDisk_StaysDirect(t *testing.T) {
	relayed := relays{requests: new(atomic.Int64)}
	inFakeTime(t, 3, func(w *world) {
		w.restartOn(func(i int) *disk { return newDisk(uint64(i)) })
		w.ready()
		leader := w.leader()
		leader.disk.slowBy.Store(int64(4 * time.Second))
		for end := time.Now().Add(time.Minute); time.Now().Before(end); w.sleep(time.Second) {
			for _, h := range w.hosts {
				h.up().Acquire(within(2*time.Second), lockCommand("l", h.name, time.Minute, 1), 0)
			}
		}
		if n := relayed.requests.Load(); n > 0 {
			t.Errorf("%d requests went through another member", n)
		}
	}, func(w *world) { w.deps = func(d *Deps) { d.Recorder = relayed } })
}

// TestNarrowLink_LeaderChanges_ItIsUsedDirectly: doubts are about the way to one Raft leader.
func TestNarrowLink_LeaderChanges_NewOneIsUsedDirectly(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		victim, leader := w.follower(), w.leader()
		holds := w.holdMany(victim)
		w.smallPackets(victim, leader)
		w.sleep(4 * time.Second) // the connection has just been found to be silent
		leader.kill()
		if next := w.newLeader(leader); next != victim {
			w.eventually(time.Second, "a direct connection to the next leader", func() bool {
				conn, err := victim.up().links.Conn()
				return err == nil && conn.Via == ""
			})
		}
		w.keeps(holds, 30*time.Second)
	})
}

// TestWay_SlowLinks_TestDelaysNoHeartbeat: each lost connection makes the sidecar and the Raft leader test their ways.
func TestWay_SlowLinks_TestDelaysNoHeartbeat(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		leader := w.leader()
		drop := func() {
			for _, other := range w.others(leader) {
				w.net.Drop(leader.name, other)
			}
		}
		for _, other := range w.others(leader) {
			w.net.Limit(leader.name, other, peer.SlowestLink)
			w.net.Limit(other, leader.name, peer.SlowestLink)
		}
		drop() // a connection keeps the buffer that fits the link when it is made
		w.sleep(5 * time.Second)
		term := w.term()
		for range 60 {
			drop()
			w.sleep(5 * time.Second)
		}
		if now := w.term(); now != term {
			t.Errorf("the term rose from %d to %d", term, now)
		}
	}, func(w *world) { w.timing = replica.LAN })
}
