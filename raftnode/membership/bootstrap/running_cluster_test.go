package bootstrap

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// Discovery drops a running cluster and returns only three new nodes, which the cluster's only member then probes.
// Messages and disks are slow, and one new node crashes. All new nodes must join the cluster, even if some have
// already promised.
func TestRunningCluster_DroppedFromDiscovery_NoSplitBrain(t *testing.T) {
	checkProperty(t, numSchedules, func(rt *rapid.T) {
		ms := func(max int, what string) time.Duration {
			return time.Duration(rapid.IntRange(0, max).Draw(rt, what)) * time.Millisecond
		}
		seed, order := rapid.Uint64().Draw(rt, "seed"), rapid.Permutation([]int{1, 2, 3}).Draw(rt, "ids")
		delay, hang := ms(300, "delay"), ms(2000, "hang")
		starts := []time.Duration{ms(1500, "start"), ms(1500, "start"), ms(1500, "start")}
		crash, down := ms(5000, "crash"), ms(2500, "down")
		var err error
		synctest.Test(t, func(t *testing.T) {
			w := newSimNetwork(seed)
			defer w.stopAll()
			cluster := startCluster(t, w, "n_0")
			w.delay, w.writeDelay = delay, hang
			for i := range starts {
				w.add(fmt.Sprint("n_", order[i]), 3, 3, addrsOf(1, 2, 3)...)
			}
			w.nodes[0].crash()
			synctest.Wait()
			w.nodes[0].useDiscovery(addrsOf(1, 2, 3)...)
			w.nodes[0].start(t)
			for i, at := range starts {
				time.AfterFunc(at, func() {
					if w.nodes[i+1].running() == nil {
						w.nodes[i+1].start(t)
					}
				})
			}
			time.AfterFunc(starts[0]+time.Millisecond+crash, func() { // after it has started
				w.nodes[1].crash()
				time.Sleep(down)
				if w.nodes[1].running() == nil {
					w.nodes[1].start(t)
				}
			})
			for begin := time.Now(); time.Since(begin) < time.Minute; time.Sleep(100 * time.Millisecond) {
				for _, n := range w.nodes[1:] {
					if f, g := n.running(), n.discoveredCluster(); f != nil && g != nil && g.ClusterID == cluster {
						f.MarkJoined(cluster) // the cluster admits it
					}
				}
			}
			for _, n := range w.nodes[1:] {
				if g := n.discoveredCluster(); g == nil || g.ClusterID != cluster || n.failure() != nil {
					err = fmt.Errorf("%s: met %v, promised %v, %s, %v", n.cfg.ID, g, n.storedPromises(), n.waitReason(), n.failure())
				}
			}
		})
		if err != nil {
			rt.Fatal(err)
		}
	})
}
