package replica

import (
	"testing"

	"github.com/sidelock/sidelock/lease"
)

func TestWatchers_MatchingEvent_NotifiesOnce(t *testing.T) {
	w := NewWatchers()
	count := map[string]int{}
	add := func(who string, at WatchKey) *Watcher {
		return w.Add(Watch{WatchKey: at, LastSeenClaimState: lease.ClaimWaiting}, func(Notification) { count[who]++ })
	}
	key := WatchKey{lease.KindLock, "l", "lease-1"}
	add("mine", key)
	add("also mine", key)
	add("other name", WatchKey{lease.KindLock, "m", "lease-1"})
	add("other lease", WatchKey{lease.KindLock, "l", "lease-2"})
	add("election", WatchKey{lease.KindElection, "l", "lease-1"})
	removed := add("gone", key)
	w.Remove(removed)

	granted := []lease.Event{{Type: lease.EventGranted, Kind: lease.KindLock, Name: "l", Lease: "lease-1"}}
	w.Notify([]lease.Event{{Type: lease.EventQueued, Kind: lease.KindLock, Name: "l", Lease: "lease-1"}})
	if len(count) != 0 {
		t.Errorf("a lease's own queued event woke %v", count)
	}
	w.Notify(granted)
	w.Notify(granted)
	if len(count) != 2 || count["mine"] != 1 || count["also mine"] != 1 {
		t.Errorf("woken: %v", count)
	}
	w.InterruptAll()
	w.InterruptAll()
	for _, who := range []string{"other name", "other lease", "election", "mine"} {
		if count[who] != 1 {
			t.Errorf("%s was woken %d times", who, count[who])
		}
	}
	if count["gone"] != 0 || len(w.byKey) != 0 {
		t.Errorf("%d watch keys remain, and a removed watcher was woken %d times", len(w.byKey), count["gone"])
	}
	w.Remove(removed)
}

func TestWatchers_AlreadySeenEvent_DoesNotNotify(t *testing.T) {
	key := WatchKey{lease.KindLock, "l", "lease-1"}
	for _, c := range []struct {
		what string
		i    Watch
		kind lease.EventType
		want bool
	}{
		{"a waiter is granted", Watch{WatchKey: key, LastSeenClaimState: lease.ClaimWaiting}, lease.EventGranted, true},
		{"a holder's own grant, applied late", Watch{WatchKey: key, LastSeenClaimState: lease.ClaimHolding}, lease.EventGranted, false},
		{"a holder is force-released", Watch{WatchKey: key, LastSeenClaimState: lease.ClaimHolding}, lease.EventForceReleased, true},
		{"a holder expires", Watch{WatchKey: key, LastSeenClaimState: lease.ClaimHolding}, lease.EventExpired, true},
		{"a waiter queues for the name", Watch{WatchKey: WatchKey{lease.KindLock, "l", ""}}, lease.EventQueued, true},
		{"the name is granted", Watch{WatchKey: WatchKey{lease.KindLock, "l", ""}}, lease.EventGranted, true},
	} {
		w, woken := NewWatchers(), false
		watcher := w.Add(c.i, func(Notification) { woken = true })
		w.Notify([]lease.Event{{Type: c.kind, Kind: lease.KindLock, Name: "l", Lease: "lease-1"}})
		if woken != c.want {
			t.Errorf("%s: woken %v", c.what, woken)
		}
		w.Remove(watcher)
		if len(w.byKey) != 0 {
			t.Errorf("%s: a spot is left", c.what)
		}
	}
}
