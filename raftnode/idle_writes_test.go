package raftnode

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/store"
)

// startIdleElection lets every host campaign, and returns once their renewals are aligned.
func (tc *testCluster) startIdleElection() {
	for i, h := range tc.hosts {
		c := lockCommand("mail", h.name, 15*time.Second, uint64(i+1))
		c.Kind = lease.KindElection
		tc.mustOpenHold(h, c, -1)
		tc.sleep(700 * time.Millisecond)
	}
	tc.sleep(11 * time.Second)
}

// sleepUntilRenewalsAreQueued returns shortly after the sidecars of an idle election have sent their renewals.
func (tc *testCluster) sleepUntilRenewalsAreQueued() {
	const period = 3 * time.Second
	tc.sleep(time.Until(time.Now().Truncate(period).Add(period + 10*time.Millisecond)))
}

func TestIdleElection_RenewalsShareOneEntry_AndPeersAreRarelySaved(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.startIdleElection()
		l := tc.leader()
		path := filepath.Join(l.dir, "peers.json")
		last, _ := os.ReadFile(path)
		before, saves := l.lastIndex(), 0
		for range 60 {
			tc.sleep(time.Second)
			if content, _ := os.ReadFile(path); string(content) != string(last) {
				last = content
				saves++
			}
		}
		if entries := l.lastIndex() - before; entries != 20 || saves < 1 || saves > 2 {
			t.Errorf("%d entries and %d saves in a minute, want 20 and at most 2", entries, saves)
		}
	})
}

func TestIdleElection_CommandArrives_DoesNotWaitForRenewals(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.startIdleElection()
		l := tc.leader()
		tc.sleep(time.Until(time.Now().Truncate(3 * time.Second).Add(4 * time.Second)))
		before := l.lastIndex()
		tc.sleepUntilRenewalsAreQueued()
		start := time.Now()
		tc.mustAcquire(l, lockCommand("a", "client", time.Hour, 9))
		if entries := l.lastIndex() - before; entries != 1 || time.Since(start) > 10*time.Millisecond {
			t.Errorf("the acquire took %v, and %d entries together with the renewals; want one", time.Since(start), entries)
		}
	})
}

func TestIdleCluster_FirstEntryAfterPause_ReachesFollowersAtOnce(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, near := tc.leader(), tc.follower()
		far := tc.followersByPrecedence()[0]
		if far == near {
			far = tc.followersByPrecedence()[1]
		}
		tc.net.Delay(l.name, far.name, 15*time.Millisecond)
		for i, name := range []string{"warm-up", "a", "b", "c"} { // the first opens the connections
			tc.sleep(330 * time.Millisecond)
			tc.mustAcquire(l, lockCommand(name, name, time.Hour, uint64(i+1)))
			for _, c := range []struct {
				h     *testHost
				delay time.Duration
			}{{near, 5 * time.Millisecond}, {far, 45 * time.Millisecond}} {
				tc.sleep(c.delay)
				if i > 0 && c.h.runningNode().replica.LastCommandIndex() != l.runningNode().replica.LastCommandIndex() {
					t.Errorf("%s has not applied %s after another %v", c.h.name, name, c.delay)
				}
			}
		}
	})
}

func TestClose_SyncOfPeersHangs_StillSavesThemAndReturns(t *testing.T) {
	var hangs atomic.Bool
	var thaw chan struct{}
	runClusterWithProxies(t, func(tc *testCluster, proxy, _ *testHost) {
		thaw = make(chan struct{})
		defer close(thaw)
		hangs.Store(true)
		tc.transferLeadership()
		tc.sleep(3 * time.Second)
		ctx, cancel := context.WithTimeout(tc.t.Context(), 10*time.Second)
		defer cancel()
		for _, h := range []*testHost{proxy, tc.hostWithRole(Voter)} {
			path := filepath.Join(h.dir, "peers.json")
			before, _ := os.ReadFile(path)
			if err := h.detachNode().Close(ctx); err != nil {
				t.Errorf("%s: %v", h.name, err)
			}
			if after, _ := os.ReadFile(path); string(after) == string(before) {
				t.Errorf("%s has not saved the new term", h.name)
			}
		}
	}, func(tc *testCluster) {
		tc.configureDeps = func(d *Deps) {
			d.tuneStore = func(o *store.Options) {
				o.BeforePeersSync = func() {
					if hangs.Load() {
						<-thaw
					}
				}
			}
		}
	})
}
