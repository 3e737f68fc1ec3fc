package raftnode

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

func (h *testHost) activeClients() []locks.ActiveClient {
	return slices.SortedFunc(h.runningNode().ActiveClients(), locks.CompareClients)
}

// The list includes holds, queued requests and polling standbys, but not leases that clients renew themselves.
func TestActiveClients_ListsClaimsRenewedBySidecar(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		tc.mustAcquire(h, lockCommand("own", "self", time.Hour, 1))
		held := tc.mustOpenHold(h, lockCommand("b", "holder", 10*time.Second, 2), -1)
		queued := tc.mustOpenHold(h, lockCommand("b", "next", 10*time.Second, 3), -1)
		ctx, hangUp := context.WithCancel(context.Background())
		waits := h.acquireAsync(ctx, lockCommand("own", "waiting", time.Minute, 4), time.Hour)
		chief := tc.mustOpenHold(h, candidateCommand("a", "chief", 10*time.Second, 5), -1)
		tc.eventually(time.Second, "four are kept", func() bool { return len(h.activeClients()) == 4 })

		type seen struct {
			name, owner string
			space       lease.ResourceKind
			standing    lease.ClaimState
			request     bool
			position    int
			jeopardy    bool
		}
		var got []seen
		for _, k := range h.activeClients() {
			got = append(got, seen{k.Name, k.Owner, k.ResourceKind, k.ClaimState, k.IsWaitingRequest, k.QueuePosition, k.InJeopardy()})
			if holding := k.ClaimState == lease.ClaimHolding; holding != (k.Token > 0) || holding != (k.ValidFor > 9*time.Second) {
				t.Errorf("%+v", k)
			}
		}
		want := []seen{
			{"a", "chief", lease.KindElection, lease.ClaimHolding, false, 0, false},
			{"b", "holder", lease.KindLock, lease.ClaimHolding, false, 0, false},
			{"b", "next", lease.KindLock, lease.ClaimWaiting, false, 1, false},
			{"own", "waiting", lease.KindLock, lease.ClaimWaiting, true, 1, false},
		}
		if len(got) != len(want) {
			t.Fatalf("%+v", got)
		}
		for i := range want {
			if got[i] != want[i] {
				t.Errorf("\n got %+v\nwant %+v", got[i], want[i])
			}
		}

		if lost := h.runningNode().RecentLostGrants(); len(lost) != 0 {
			t.Errorf("nothing was lost: %+v", lost)
		}
		tc.isolate(h)
		tc.eventually(10*time.Second, "what is held is in jeopardy", func() bool {
			keeps := h.activeClients()
			return len(keeps) > 1 && keeps[0].InJeopardy() && keeps[1].InJeopardy() && keeps[0].LastRenewalCode != lease.OK
		})
		tc.eventually(10*time.Second, "what was held is lost", func() bool { return len(h.runningNode().RecentLostGrants()) == 2 })
		tc.sleep(time.Second)
		l := h.runningNode().RecentLostGrants()
		for _, name := range []string{"a", "b"} {
			at := slices.IndexFunc(l, func(l locks.LostGrant) bool { return l.Name == name })
			if at < 0 || l[at].Reason != "expired" || l[at].LastRenewalCode == lease.OK || l[at].Token == 0 || l[at].SinceLoss < time.Second ||
				l[at].SinceLoss > 11*time.Second {
				t.Errorf("unexpected lost grant for %s: %+v", name, l)
			}
		}
		tc.net.HealAll()
		hangUp()
		<-waits
		for _, one := range []locks.Hold{queued, held, chief} {
			one.Close(disconnectWhileHolding)
		}
		tc.eventually(5*time.Second, "nothing is kept", func() bool { return len(h.activeClients()) == 0 })
		if lost := h.runningNode().RecentLostGrants(); len(lost) != 2 {
			t.Errorf("a grant that the client released is listed as lost: %+v", lost)
		}
	})
}
