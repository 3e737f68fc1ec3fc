package raftnode

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// These timeouts limit how long the new pods of an ephemeral deployment may take until all of them serve.
const (
	podsServeTimeout           = time.Minute       // the old cluster announced its shutdown, or is still running
	podsServeAfterCrashTimeout = 150 * time.Second // the old pods must first be unreachable long enough to count as dead
)

// simulatePods runs a random simulation of a deployment without persistent disks. Its pods are replaced repeatedly,
// and a job may use its cluster. Each time, the new pods must form a single cluster that grants locks.
func simulatePods(t *testing.T, root string, seed uint64, sum *simStats) {
	rng := rand.New(rand.NewPCG(seed, 2))
	size := 3 + rng.IntN(3)
	dns := newPodDNS(t, size)
	runClusterIn(t, root, size, func(tc *testCluster) {
		pods, job := slices.Clone(tc.hosts), []*testHost{}
		if rng.IntN(2) == 0 {
			job = append(job, tc.startPod(dns, "job"))
			dns.set("job", false)
		}
		for round := range 1 + rng.IntN(3) {
			time.Sleep(randomDuration(rng, 20*time.Second))
			how := podReplacementMode(rng.IntN(int(numPodReplacementModes)))
			t.Logf("seed %d: %d pods, %d jobs: %v", seed, len(pods), len(job), how)
			sum.add("pods "+how.String(), 1)
			pods = tc.replacePods(rng, dns, pods, how, fmt.Sprintf("p%d-", round))
			limit := podsServeTimeout
			if how == losePowerTogether {
				limit = podsServeAfterCrashTimeout
			}
			if all := slices.Concat(pods, job); !tc.waitForPodsServing(all, limit) {
				t.Errorf("PODS: not all serve %v after the old ones were %v", limit, how)
				tc.reportStatuses(all)
				return
			}
		}
	}, []func(*testCluster){withPodConfig(dns)})
}

// podReplacementMode determines how all pods are replaced.
type podReplacementMode int

const (
	stoppedTogether podReplacementMode = iota
	stoppedInTurn
	losePowerTogether
	numPodReplacementModes
)

func (r podReplacementMode) String() string {
	return [...]string{"stopped together", "stopped in turn", "without power together"}[r]
}

// replacePods stops all pods and starts the same number of new ones, either before or after all old pods are gone.
func (tc *testCluster) replacePods(rng *rand.Rand, dns *podDNS, old []*testHost, how podReplacementMode, name string) (fresh []*testHost) {
	var gone sync.WaitGroup
	for i, h := range old {
		if requests := randomDuration(rng, time.Second); how != losePowerTogether {
			gone.Go(func() { tc.terminatePod(dns, h, requests) })
		} else {
			h.crash()
			dns.set(h.name, false)
		}
		if how == stoppedInTurn {
			time.Sleep(randomDuration(rng, 8*time.Second))
			fresh = append(fresh, tc.startPod(dns, fmt.Sprint(name, i)))
			time.Sleep(randomDuration(rng, 8*time.Second))
		}
	}
	if how != stoppedInTurn {
		time.Sleep(randomDuration(rng, 20*time.Second))
		for i := range old {
			fresh = append(fresh, tc.startPod(dns, fmt.Sprint(name, i)))
		}
	}
	gone.Wait()
	return fresh
}

// waitForPodsServing reports whether, within the limit, all pods belong to one cluster, are ready, and grant locks.
func (tc *testCluster) waitForPodsServing(pods []*testHost, limit time.Duration) bool {
	serves := func(h *testHost) bool {
		n, name := h.runningNode(), fmt.Sprintf("serves-%s-%d", h.name, time.Now().UnixNano())
		if !n.Status().Ready || n.self.ClusterID() != pods[0].runningNode().self.ClusterID() {
			return false
		}
		out, err := n.Acquire(timeoutCtx(2*time.Second), lockCommand(name, name, time.Second, 1), 0)
		return err == nil && out.State == lease.ClaimHolding
	}
	for begin := time.Now(); time.Since(begin) < limit; time.Sleep(200 * time.Millisecond) {
		if !slices.ContainsFunc(pods, func(h *testHost) bool { return !serves(h) }) {
			return true
		}
	}
	return false
}

// randomDuration returns a random duration below limit, in whole milliseconds.
func randomDuration(rng *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(limit/time.Millisecond))) * time.Millisecond
}
