package rafttransport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// followerView is the view of a node that follows n1.
type followerView struct{ *fakeRaftView }

func (followerView) Leader() raft.ServerID { return "id-n1" }

// The leader accepts no Raft connections (for example, because it is at its limit), but it reconnects each time.
func TestDetectLeaderExit_LeaderReconnects_StopsDialing(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		b.trans.BindRaft(followerView{&fakeRaftView{}})
		a.port.Handle(peer.KindRaft, nil)
		for range 20 {
			c, _, err := a.port.Dial(t.Context(), peer.KindRaft, "id-n2")
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			c.Close()
		}
		c, _, err := a.port.Dial(t.Context(), peer.KindRaft, "id-n2")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		time.Sleep(time.Second)
		before := n.DialCount()
		time.Sleep(4 * time.Minute)
		if d := n.DialCount() - before; d > 0 {
			t.Errorf("%d dials to a leader that is connected", d)
		}
	})
}
