//go:build e2e && long

package e2e_test

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

var (
	crowdSize = flag.Int("crowd-size", 50, "number of proxies in TestProxyCrowd")
	crowdCPU  = flag.Float64("crowd-cpu", 0.075, "share of a core for each voter in TestProxyCrowd")
)

// proxyCrowd is a cluster whose three voters have little CPU time, and to which each connection costs a TLS handshake.
type proxyCrowd struct {
	t               *testing.T
	g               *testcluster.Cluster
	voters, proxies []*testcluster.Node
	locks           int
}

// The limits are multiples of the time that the voters need alone, so the test needs an idle machine. Choose
// -crowd-cpu so that they need about 3 s to restart alone. Without its pauses, the crowd then keeps them from electing a leader.
func TestProxyCrowd_VotersShortOfCPU_ElectLeader(t *testing.T) {
	secret := credentialFiles{t, t.TempDir()}.secret("secret")
	c := &proxyCrowd{t: t, g: testcluster.NewUnstarted(t, 3, secret...)}
	c.voters = slices.Clone(c.g.Nodes)
	for _, n := range c.voters {
		n.SetCPUQuota(*crowdCPU)
	}
	for i := range *crowdSize {
		args := slices.Concat(secret, testcluster.JoinArgs(c.voters...), []string{"--role", "proxy"})
		c.proxies = append(c.proxies, c.g.AddNode(fmt.Sprint("proxy", i), args...))
	}
	all := slices.Concat(c.proxies, c.voters)
	bootstrapAlone, _ := c.restart(c.voters, c.voters)
	alone, termsAlone := c.restart(c.voters, c.voters)
	check := func(step string, restarted []*testcluster.Node, alone time.Duration) (terms uint64) {
		took, terms := c.restart(restarted, all)
		t.Logf("%s: first grant after %s and %d terms; alone, after %s", step, took, terms, alone)
		if took > 4*alone {
			t.Errorf("%s: want at most four times as long as alone", step)
		}
		return terms
	}
	check("the proxies start together", c.proxies, alone)
	if terms := check("the voters restart", c.voters, alone); terms > termsAlone+2 {
		t.Errorf("the voters used %d terms, want at most two more than the %d alone", terms, termsAlone)
	}
	check("all nodes restart", all, alone)
	for _, n := range all {
		n.Kill()
		n.WipeDataDir()
	}
	check("all nodes start as a new cluster", all, bootstrapAlone)
}

// restart kills and starts some nodes together, and waits for a grant through each of the serving ones. It returns the time
// until the first voter granted, and the number of Raft terms that were used.
func (c *proxyCrowd) restart(nodes, serving []*testcluster.Node) (time.Duration, uint64) {
	var before uint64
	if c.voters[0].Running() {
		_, before = c.g.LeaderAndTerm()
	}
	for _, n := range nodes {
		if n.Running() {
			n.Kill()
		}
	}
	start := time.Now()
	for _, n := range nodes {
		n.Start()
	}
	c.awaitGrant(c.voters[0])
	took := time.Since(start)
	for _, n := range serving {
		c.awaitGrant(n)
	}
	c.t.Logf("all %d nodes granted after %s", len(serving), time.Since(start))
	_, after := c.g.LeaderAndTerm()
	return took, after - before
}

func (c *proxyCrowd) awaitGrant(n *testcluster.Node) {
	testcluster.EventuallyWithSlowPoll(c.t, time.Minute, "a grant through "+n.Name, func() error {
		c.locks++
		if a := n.Do(c.t.Context(), "POST", fmt.Sprint("/v1/locks/crowd", c.locks), "ttl", "5s"); a.Status != 201 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
}
