package clusterview

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/raftnode/store"
)

func TestIsSaveDue_OnlyIndexesCanWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := slog.New(slog.DiscardHandler)
		dir, err := store.Open(t.TempDir(), store.Options{Logger: log})
		if err != nil {
			t.Fatal(err)
		}
		defer dir.Close()
		table := newTestTable()
		table.UpdateView(sealedView(ClusterView{ClusterID: "c", Term: 1, Nodes: []*Node{{ID: "other", Address: "other:1", Role: Voter}}}))
		for _, c := range []struct {
			change string
			to     peer.Incarnation
			delay  time.Duration
		}{
			{"first contact", peer.Incarnation{InstanceID: "a", BootCount: 1, Term: 1, LastIndex: 5, CommitIndex: 5}, 0},
			{"term", peer.Incarnation{InstanceID: "a", BootCount: 1, Term: 2, LastIndex: 5, CommitIndex: 5}, 0},
			{"boot count", peer.Incarnation{InstanceID: "b", BootCount: 2, Term: 2, LastIndex: 5, CommitIndex: 5}, 0},
			{"indexes", peer.Incarnation{InstanceID: "b", BootCount: 2, Term: 2, LastIndex: 7, CommitIndex: 6}, 30 * time.Second},
		} {
			table.RecordIncarnation("other", c.to)
			if c.delay > 0 {
				time.Sleep(c.delay - time.Millisecond)
				if table.IsSaveDue() {
					t.Errorf("%s: due too early", c.change)
				}
				time.Sleep(time.Millisecond)
			}
			if !table.IsSaveDue() {
				t.Errorf("%s: not due after %v", c.change, c.delay)
			}
			table.Save(t.Context(), dir, log)
			if got := dir.Peers()["other"].Incarnation; got != c.to || table.IsSaveDue() {
				t.Errorf("%s: saved %+v; still due: %v", c.change, got, table.IsSaveDue())
			}
		}
	})
}
