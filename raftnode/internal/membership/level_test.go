package membership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/raftnode/internal/autopilot"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
)

// TestNextLevel_NewRaftLeader_DayGoesOn: otherwise a group whose leader changes often would never get the
// next level.
func TestNextLevel_NewRaftLeader_DayGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := peers.NewTable(&peers.Self{ID: "a"}, peer.NewBook(nil), time.Second)
		last := &peers.View{Level: 1, Upgrade: autopilot.Upgrade{Level: 2, Known: 5 * time.Hour}}
		last.Seal()
		table.Learn(last) // of the former leader
		r := &reconciler{Group: &Group{Config: &Config{Peers: table}}}
		now := &peers.View{Level: 1, Nodes: []peers.Sidecar{{Name: "a", Level: 2}, {Name: "b", Level: 2}}}
		first := r.nextLevel(now)
		time.Sleep(time.Hour)
		if second := r.nextLevel(now); first.Known != 5*time.Hour || second.Known != 6*time.Hour {
			t.Errorf("known for %v, an hour later for %v", first.Known, second.Known)
		}
		now.Nodes = append(now.Nodes, peers.Sidecar{Name: "b", Level: 1}) // an earlier life of b, not removed yet
		if u := r.nextLevel(now); len(u.Lack) != 1 {
			t.Errorf("with an older release among them: %+v", u)
		}
	})
}
