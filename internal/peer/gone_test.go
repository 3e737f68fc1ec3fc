package peer

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// follower is the view of a node that follows n1.
type follower struct{ *view }

func (follower) Leader() raft.ServerID { return "id-n1" }

// The leader's port answers nobody (it is full, say), and the leader has connected again each time.
func TestCheckLeader_LeaderConnectsAgain_DialsNoMore(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		a, b := pairOf(t, n)
		b.trans.Bind(follower{&view{}})
		a.port.Handle(KindRaft, nil)
		for range 20 {
			c, _, err := a.port.Dial(t.Context(), KindRaft, "id-n2")
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			c.Close()
		}
		c, _, err := a.port.Dial(t.Context(), KindRaft, "id-n2")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		time.Sleep(time.Second)
		before := n.Dials()
		time.Sleep(4 * time.Minute)
		if d := n.Dials() - before; d > 0 {
			t.Errorf("%d dials to a leader that is connected", d)
		}
	})
}
