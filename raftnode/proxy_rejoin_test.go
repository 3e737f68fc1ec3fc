package raftnode

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// testProxyOfLostCluster tests two proxies, one of which has a hold, whose cluster is lost. The loseCluster function
// destroys the three members and starts a new cluster. If announced is true, the new cluster declares that it
// replaces the old one, so the proxy does not have to infer that.
func testProxyOfLostCluster(t *testing.T, announced bool, loseCluster func(tc *testCluster, members []*testHost)) {
	runCluster(t, 5, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 2)
		proxy := tc.hostWithRole(Proxy)
		var members, proxies []*testHost
		roles := tc.roles()
		for _, h := range tc.hosts {
			if roles[h.name] == Proxy {
				proxies = append(proxies, h)
			} else {
				members = append(members, h)
			}
		}
		hold, out, err := proxy.runningNode().Hold(timeoutCtx(time.Minute), lockCommand("a", "held", time.Minute, 1), 0)
		if err != nil || hold == nil {
			t.Fatalf("%+v, %v", out, err)
		}
		defer hold.Close(locks.CloseOptions{Release: true})
		old := proxy.runningNode().self.ClusterID()
		// Send many commands and leave one in flight. The new cluster may assign their session number to another
		// node.
		for i := range 100 {
			tc.mustAcquire(proxy, lockCommand(fmt.Sprint("one-of-many-", i), fmt.Sprint("many-", i), time.Minute, 1))
		}
		waits, hangUp := context.WithCancel(context.Background())
		waiting := proxy.acquireAsync(waits, lockCommand("a", "waiting", time.Minute, 1), time.Hour)
		tc.awaitQueueLength("a", 1)
		defer func() { hangUp(); <-waiting }()
		loseCluster(tc, members)
		took := tc.eventually(40*time.Second, "the hold is lost", func() bool { return hold.State().LostReason == locks.LostClusterReplaced })
		if announced && took > 5*time.Second {
			t.Errorf("lost after %v", took)
		}
		for _, h := range proxies {
			tc.eventually(20*time.Second, h.name+" is in the other cluster", func() bool {
				st := h.runningNode().Status()
				return st.ClusterID != old && st.Leader != nil
			})
		}
		again, err := proxy.runningNode().Do(timeoutCtx(10*time.Second), lockCommand("b", "new", time.Minute, 1))
		if err != nil || again.State != lease.ClaimHolding || again.Token <= out.Token {
			t.Errorf("%+v after %d, %v", again, out.Token, err)
		}
		for i := range 50 {
			for _, h := range members {
				if h.runningNode() != nil {
					tc.mustAcquire(h, lockCommand(fmt.Sprint("after-", i, h.name), fmt.Sprint("after-", i, h.name), time.Minute, 1))
				}
			}
		}
		if m := proxy.runningNode().dataDir.Membership(); m.ClusterID == old || m.ClusterID != proxy.runningNode().self.ClusterID() {
			t.Errorf("written down: %+v", m)
		}
	}, withThreeVoters(0), withClusterName("web"))
}

// After a recovery, proxies join the new cluster on their own and notify the holders.
func TestProxy_ClusterRecovered_JoinsNewCluster(t *testing.T) {
	testProxyOfLostCluster(t, true, func(tc *testCluster, members []*testHost) {
		for _, h := range members {
			h.crash()
		}
		tc.sleep(splitbrain.UnresponsiveGracePeriod) // an operator would take longer to recover
		members[0].mustRecover()
		members[0].start()
	})
}
