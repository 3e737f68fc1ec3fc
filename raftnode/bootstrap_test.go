package raftnode

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// Raft's first term and its first entry are two writes; a power cut may come between them.
func TestFounderThatLostItsPowerWithinTheFoundingStartsAgain(t *testing.T) {
	root := dataRoot(t)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(replica.BuiltAfter.AddDate(0, 1, 0)))
		dir, err := store.Open(root, store.Options{Fatal: func(err error) { t.Errorf("fatal: %v", err) }})
		if err != nil {
			t.Fatal(err)
		}
		if err := dir.SetPromise(store.Promise{Nodes: []string{dir.NodeID()}, Voters: 1}); err != nil {
			t.Fatal(err)
		}
		_, stable, _ := dir.RaftStores()
		if err := stable.SetUint64([]byte("CurrentTerm"), 1); err != nil {
			t.Fatal(err)
		}
		if err := dir.Close(); err != nil {
			t.Fatal(err)
		}
		n := openAlone(t, root)
		time.Sleep(5 * time.Second)
		if out, err := n.Do(context.Background(), lockCommand("a", "first", time.Minute, 1)); err != nil ||
			out.Standing != lease.Holding {
			t.Errorf("%v %v: %s", out.Standing, err, n.Status().NotReady)
		}
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

// A founder can go back to the release before, which does not know the level of its promise.
func TestFounding_WentBackBeforeFirstLeader_Serves(t *testing.T) {
	root := dataRoot(t)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(replica.BuiltAfter.AddDate(0, 1, 0)))
		dir, err := store.Open(root, store.Options{Fatal: func(err error) { t.Errorf("fatal: %v", err) }})
		if err != nil {
			t.Fatal(err)
		}
		promise := store.Promise{Nodes: []string{dir.NodeID()}, Voters: 1, Level: uint32(lease.NewestLevel()) + 1}
		if err := errors.Join(dir.SetPromise(promise), dir.Close()); err != nil {
			t.Fatal(err)
		}
		n := openAlone(t, root)
		time.Sleep(5 * time.Second)
		if n.Level() != lease.NewestLevel() {
			t.Errorf("the group has the level %d: %s", n.Level(), n.Status().NotReady)
		}
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

// openAlone opens a node that founds a group of one.
func openAlone(t *testing.T, root string) *Node {
	net := simnet.New()
	t.Cleanup(net.Close)
	n, err := Open(Config{DataDir: root, Name: "n1", PeerAddr: "n1:1", Advertise: "n1:1", ClusterSize: 1, Voters: 1},
		Deps{Logger: (&world{t: t}).logger(), Recorder: noRecorder{}, Clock: fakeClock{}, Network: net.Host("n1"),
			Fatal: func(err error) { t.Errorf("fatal: %v", err) }})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// fakeClock goes with the bubble's time.
type fakeClock struct{}

var _ Clock = fakeClock{}

func (fakeClock) Steady() time.Duration { return time.Since(replica.BuiltAfter) }
func (fakeClock) Boot() time.Duration   { return time.Since(replica.BuiltAfter) }

func TestFormAtOnce_AllPresent_FormsSoon(t *testing.T) {
	inFakeTime(t, 3, func(*world) {}, func(w *world) {
		w.formsWithin = 1500 * time.Millisecond
		w.also = func(c *Config) { c.FormAtOnce = true }
	})
}
