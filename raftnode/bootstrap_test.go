package raftnode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// Raft stores its first term and its first entry in two writes, and power can fail between them.
func TestBootstrap_PowerLossMidway_Restarts(t *testing.T) {
	root := dataRoot(t)
	runBubble(t, func(t *testing.T) {
		time.Sleep(time.Until(replica.MinWallClock.AddDate(0, 1, 0)))
		dir, err := store.Open(root, store.Options{Fatal: func(err error) { t.Errorf("fatal: %v", err) }})
		if err != nil {
			t.Fatal(err)
		}
		if err := dir.SetBootstrapPromise(store.Promise{NodeIDs: []string{dir.NodeID()}, Voters: 1}); err != nil {
			t.Fatal(err)
		}
		_, stable, _ := dir.RaftStores()
		if err := stable.SetUint64([]byte("CurrentTerm"), 1); err != nil {
			t.Fatal(err)
		}
		if err := dir.Close(); err != nil {
			t.Fatal(err)
		}
		n := openSingleNode(t, root)
		time.Sleep(5 * time.Second)
		if out, err := n.Do(context.Background(), lockCommand("a", "first", time.Minute, 1)); err != nil ||
			out.State != lease.ClaimHolding {
			t.Errorf("%v %v: %s", out.State, err, n.Status().NotReadyReason)
		}
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

// A bootstrapping node can be downgraded to the previous release, which does not know the feature level in its
// bootstrap vote.
func TestBootstrap_DowngradeBeforeFirstLeader_Serves(t *testing.T) {
	root := dataRoot(t)
	runBubble(t, func(t *testing.T) {
		time.Sleep(time.Until(replica.MinWallClock.AddDate(0, 1, 0)))
		dir, err := store.Open(root, store.Options{Fatal: func(err error) { t.Errorf("fatal: %v", err) }})
		if err != nil {
			t.Fatal(err)
		}
		promise := store.Promise{NodeIDs: []string{dir.NodeID()}, Voters: 1, FeatureLevel: uint32(lease.NewestLevel()) + 1}
		if err := errors.Join(dir.SetBootstrapPromise(promise), dir.Close()); err != nil {
			t.Fatal(err)
		}
		n := openSingleNode(t, root)
		time.Sleep(5 * time.Second)
		if n.FeatureLevel() != lease.NewestLevel() {
			t.Errorf("got feature level %d, want the newest: %s", n.FeatureLevel(), n.Status().NotReadyReason)
		}
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

// openSingleNode opens a node that bootstraps a single-node cluster.
func openSingleNode(t *testing.T, root string) *Node {
	net := simnet.New()
	t.Cleanup(net.Close)
	n, err := Open(Config{DataDir: root, Name: "n1", PeerAddr: "n1:1", AdvertiseAddr: "n1:1", BootstrapExpect: 1, MaxVoters: 1},
		Deps{Logger: (&testCluster{t: t}).logger(), Recorder: nopRecorder{}, Clock: fakeClock{}, Network: net.Host("n1"),
			Fatal: func(err error) { t.Errorf("fatal: %v", err) }})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// fakeClock is a Clock that follows the fake time of the synctest bubble.
type fakeClock struct{}

var _ Clock = fakeClock{}

func (fakeClock) Monotonic() time.Duration { return time.Since(replica.MinWallClock) }
func (fakeClock) SinceBoot() time.Duration { return time.Since(replica.MinWallClock) }

func TestBootstrapImmediately_AllPresent_ElectsBeforeHeartbeatTimeout(t *testing.T) {
	for _, size := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(size, " voters"), func(t *testing.T) {
			var warnings bytes.Buffer
			logger := slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
			runCluster(t, size, func(tc *testCluster) {
				tc.sleep(5 * time.Second)
				if term := tc.leader().runningNode().replica.ActiveLeaderTerm().Term; term != 2 {
					tc.t.Errorf("got %d elections, want 1", term-1)
				}
				if warnings.Len() > 0 {
					tc.t.Errorf("got warnings:\n%s", &warnings)
				}
			}, func(tc *testCluster) {
				tc.timing = WANTiming
				tc.bootstrapTimeout = tc.timing.HeartbeatTimeout
				tc.configure = func(c *Config) { c.BootstrapImmediately = true }
				started := 0
				tc.configureDeps = func(d *Deps) {
					d.Logger = logger
					if started++; started == 3 { // this voter starts Raft after the others
						d.tuneRaft = func(*raft.Config) { time.Sleep(300 * time.Millisecond) }
					}
				}
			})
		})
	}
}

// A development cluster cannot have replaced an earlier one. Any other new cluster may be running on unmounted disks.
func TestBootstrap_NewCluster_WarnsOfUnmountedDisksUnlessImmediate(t *testing.T) {
	for _, immediately := range []bool{false, true} {
		t.Run(fmt.Sprintf("immediately %v", immediately), func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				tc.sleep(30 * time.Second)
				for _, h := range tc.hosts {
					report := h.runningNode().Status().Health
					warns := strings.Contains(strings.Join(report.Notes, "; "), "check that the data disks are mounted")
					if !strings.HasPrefix(report.Message, "healthy") || warns == immediately {
						t.Errorf("%s: got %+v", h.name, report)
					}
				}
			}, func(tc *testCluster) {
				tc.configure = func(c *Config) { c.BootstrapImmediately = immediately }
			})
		})
	}
}
