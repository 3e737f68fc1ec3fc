//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestMembership_RandomChanges_Converges injects a random sequence of faults into a six-node cluster. Nodes are
// killed, wiped, paused, isolated, removed and replaced, often for long enough that the cluster replaces them. After
// each fault, the cluster must return to the desired roles.
//
// The -chaos flag applies, except that without -long, a duration under one minute is divided by three.
func TestMembership_RandomChanges_Converges(t *testing.T) {
	parallel(t)
	list := newPeerFile(t)
	args := []string{"--bootstrap-expect", "3", "--drain-timeout", "500ms", "--join", "file:" + list.path}
	g := testcluster.NewUnstartedWithLinks(t, 6)
	list.write(t, g.Nodes...)
	for _, n := range g.Nodes {
		n.SetArgs(args...)
		n.Start()
	}
	g.AwaitReady()
	c := &membershipNemesis{t: t, g: g, rng: testenv.Rand(t), counts: map[string]int{},
		wantRoles: roleCounts{3, 2, 1},
		list:      list, args: append(args, "--ephemeral")}
	awaitRoles(t, c.wantRoles, g.Nodes...)
	c.tr = startTraffic(t, g.Nodes...)
	c.tr.addStreamHolder(g.Nodes[0])
	c.tr.addRenewingHolder()
	while := *chaosDuration
	if !*long && while < time.Minute {
		while /= 3
	}
	for end := time.Now().Add(while); time.Now().Before(end); {
		c.injectOne(t.Context())
	}
	total := 0
	for _, times := range c.counts {
		total += times
	}
	c.tr.finish(g, fmt.Sprintf("%d changes of %d kinds", total, len(c.counts)))
}

// membershipNemesis injects faults that affect the membership of a cluster.
type membershipNemesis struct {
	t          *testing.T
	g          *testcluster.Cluster
	tr         *traffic
	rng        *mathrand.Rand
	list       peerFile
	args       []string // arguments for a new node
	addedCount int
	counts     map[string]int
	wantRoles  roleCounts

	ephemeral   []*testcluster.Node // nodes that leave the cluster when they stop
	lastRemoval time.Time           // when a node that keeps running was last removed
}

// injectOne injects one fault, heals it, and waits for the cluster to return to the desired roles.
func (nem *membershipNemesis) injectOne(ctx context.Context) {
	k := nem.pickFault(ctx)
	t0 := time.Now()
	k.inject()
	nem.counts[k.name]++
	nem.g.Links.HealAll()
	nem.tr.pool.set(runningNodes(nem.g)...)
	awaitRoles(nem.t, nem.wantRoles, runningNodes(nem.g)...)
	nem.tr.awaitService(nem.t)
	nem.t.Logf("%s: %s", k.name, time.Since(t0).Round(10*time.Millisecond))
}

// pickFault chooses the next fault. Every kind is used once before any is repeated.
func (nem *membershipNemesis) pickFault(ctx context.Context) faultKind {
	kinds := nem.availableFaults(ctx)
	least := slices.MinFunc(kinds, func(a, b faultKind) int { return nem.counts[a.name] - nem.counts[b.name] })
	kinds = slices.DeleteFunc(kinds, func(k faultKind) bool { return nem.counts[k.name] > nem.counts[least.name] })
	return kinds[nem.rng.IntN(len(kinds))]
}

func (nem *membershipNemesis) availableFaults(ctx context.Context) []faultKind {
	all := runningNodes(nem.g)
	settled := time.Since(nem.lastRemoval) > rejoinBackoff
	nem.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	leader, target := nem.g.Leader(), all[0]
	nonVoter := awaitNodesWithRole(nem.t, nem.g, "non-voter", 1)[0]
	brief := time.Duration(100+nem.rng.IntN(1500)) * time.Millisecond
	long := time.Duration(4+nem.rng.IntN(5)) * time.Second // dead voters are replaced after 5 s
	while := func(d time.Duration, damage, heal func()) {
		damage()
		sleep(ctx, d)
		heal()
	}
	kinds := []faultKind{
		{"kill any for long", func() { while(long, target.Kill, func() { target.Start() }) }},
		{"kill the Raft leader briefly", func() { while(brief, leader.Kill, func() { leader.Start() }) }},
		{"kill the Raft leader and a non-voter", func() {
			while(long, func() { leader.Kill(); nonVoter.Kill() }, func() { leader.Start(); nonVoter.Start() })
		}},
		{"wipe any", func() { while(brief, func() { target.Kill(); target.WipeDataDir() }, func() { target.Start() }) }},
		{"wipe the Raft leader and a non-voter for long", func() {
			while(long, func() { leader.Kill(); nonVoter.Kill(); leader.WipeDataDir(); nonVoter.WipeDataDir() },
				func() { leader.Start(); nonVoter.Start() })
		}},
		{"pause any for long", func() { while(long, target.Pause, target.Resume) }},
		{"pause the Raft leader for long", func() { while(long, leader.Pause, leader.Resume) }},
		{"isolate any for long", func() { while(long, func() { nem.g.Links.Isolate(target.Name) }, nem.g.Links.HealAll) }},
		{"isolate the Raft leader with a non-voter", func() { while(long, func() { nem.isolatePair(leader, nonVoter) }, nem.g.Links.HealAll) }},
		{"isolate all from each other", func() {
			while(long, func() {
				for _, n := range all {
					nem.g.Links.Isolate(n.Name)
				}
			}, nem.g.Links.HealAll)
		}},
		{"kill all", func() {
			for _, n := range all {
				n.Kill()
			}
			for _, n := range all {
				n.Start()
			}
		}},
		{"stop any in order", func() { stopGracefully(nem.t, target); target.Start() }},
		{"replace any", func() { nem.replace(target) }},
		{"replace two simultaneously", func() { nem.replace(all[:2]...) }},
	}
	if settled {
		kinds = append(kinds, faultKind{"put any out", func() { nem.removeRunning(target) }},
			faultKind{"put the Raft leader out", func() { nem.removeRunning(leader) }})
	}
	return kinds
}

// rejoinBackoff is slightly longer than the period in which a removed member that keeps running is not made a
// member again. Six nodes are too few if two are in that period.
const rejoinBackoff = 65 * time.Second

// isolatePair partitions a and b from the other nodes, but not from each other.
func (nem *membershipNemesis) isolatePair(a, b *testcluster.Node) {
	for _, n := range runningNodes(nem.g) {
		if n != a && n != b {
			for _, one := range []*testcluster.Node{a, b} {
				nem.g.Links.Cut(one.Name, n.Name)
				nem.g.Links.Cut(n.Name, one.Name)
			}
		}
	}
}

// replace starts new nodes and then permanently stops the old ones.
func (nem *membershipNemesis) replace(old ...*testcluster.Node) {
	for range old {
		nem.addedCount++
		n := nem.g.AddNode(fmt.Sprint("f", nem.addedCount), nem.args...)
		nem.ephemeral = append(nem.ephemeral, n)
		nem.list.write(nem.t, append(runningNodes(nem.g), n)...)
		n.Start()
		n.AwaitReady()
	}
	for _, n := range old {
		if !slices.Contains(nem.ephemeral, n) { // otherwise the cluster would wait for it to return
			nem.removePermanently(n)
		}
		n.Terminate()
	}
	for _, n := range old {
		wantCleanExit(nem.t, n)
	}
	for _, n := range old {
		if !slices.Contains(nem.ephemeral, n) { // it may have been made a member while it was shutting down
			nem.removePermanently(n)
		}
	}
}

// removePermanently removes a node through the admin API if it is a member.
func (nem *membershipNemesis) removePermanently(n *testcluster.Node) {
	testcluster.Eventually(nem.t, testenv.Timeout, n.Name+" to be put out", func() error {
		for _, m := range nem.g.Leader().Members() {
			if n.MatchesMember(m) && m.Role != "proxy" {
				if a := nem.g.Leader().AdminRequest("DELETE", "/v1/cluster/members/"+m.ID); a.Status != 200 && a.Status != 404 {
					return fmt.Errorf("%s", a)
				}
			}
		}
		return nil
	})
}

// removeRunning removes a member that keeps running.
func (nem *membershipNemesis) removeRunning(n *testcluster.Node) {
	if id := n.ID(); slices.Contains(awaitNodesWithRole(nem.t, nem.g, "proxy", 1), n) {
		n.AdminRequest("DELETE", "/v1/cluster/members/"+id).Want(nem.t, 409)
	} else {
		removeMember(nem.t, n, id)
		nem.lastRemoval = time.Now()
	}
}
