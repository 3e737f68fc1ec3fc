package clusterview

import (
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
)

func newTestTable() *Table {
	self := &Self{ID: "me", Name: "n1"}
	self.SetCluster("c", nil)
	return NewTable(self, peer.NewRegistry(nil), time.Second)
}

func sealedView(v ClusterView) *ClusterView {
	v.SortAndSetVersion()
	return &v
}

func TestUpdateView_StaleTermOrOtherCluster_IsIgnored(t *testing.T) {
	table := newTestTable()
	newer := sealedView(ClusterView{ClusterID: "c", Term: 5, Nodes: []*Node{{ID: "a", Name: "na", Address: "a:1", Role: Voter}}})
	table.UpdateView(newer)
	if table.UpdateView(sealedView(ClusterView{ClusterID: "c", Term: 4})); table.View() != newer {
		t.Error("a view of an earlier term replaced a newer one")
	}
	if table.UpdateView(sealedView(ClusterView{ClusterID: "other", Term: 6})); table.View() != newer {
		t.Error("a view from another cluster replaced the current view")
	}
	if s := table.DescribeNode("a"); s.Name != "na" || s.Address != "a:1" || s.Role != Proxy {
		t.Errorf("a node that left is described as %+v", s)
	}
}

func TestConnections_NodeRestarts_TracksNewProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTestTable()
		old := peer.Hello{Identity: peer.Identity{NodeID: "a", Incarnation: peer.Incarnation{InstanceID: "first"}}}
		restarted := peer.Hello{Identity: peer.Identity{NodeID: "a", Incarnation: peer.Incarnation{InstanceID: "second"}}}
		table.RecordConnOpened(old)
		time.Sleep(time.Minute)
		table.RecordConnOpened(restarted)
		table.RecordConnClosed(old) // arrives after the new process has connected
		table.RecordIncomingPing(old, peer.LogPosition{Index: 9}, peer.NodeStatus{Leaving: true, StoppedGracefully: true})
		c := table.Get("a").ForwardConn
		if c.OpenConns != 1 || c.Leaving || c.LogPosition.Index != 0 || time.Since(c.ConnectedAt) != 0 {
			t.Errorf("after a restart: %+v", c)
		}
		table.RecordConnClosed(restarted)
		table.RecordIncomingPing(restarted, peer.LogPosition{Index: 9}, peer.NodeStatus{Leaving: true})
		if c := table.Get("a").ForwardConn; c.OpenConns != 0 || !c.Leaving {
			t.Errorf("after it has disconnected: %+v", c)
		}
		time.Sleep(time.Minute)
		if r := table.Get("a"); r.IsRecentlyConnected() || !reflect.DeepEqual(r.ForwardConn, peer.ForwardConn{}) {
			t.Errorf("a sidecar that left long ago is still remembered as %+v", r.ForwardConn)
		}
	})
}

func TestRecordPong_LeaderUnreachable_ConnectedSetExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTestTable()
		connected := func(id string) bool { r := table.Get(id); return r.IsConnected() }
		table.RecordPong(time.Now(), "leader", 0, LivenessReport{Nodes: []NodeLiveness{{ID: "a", Liveness: Liveness{Connected: true}}}})
		if !connected("a") || !connected("leader") || connected("b") {
			t.Error("the leader's response was ignored")
		}
		table.RecordPong(time.Now(), "leader", 0, LivenessReport{})
		if connected("a") || !connected("leader") {
			t.Error("the leader's latest response did not replace the previous one")
		}
		time.Sleep(2 * time.Second)
		if connected("leader") {
			t.Error("the leader's response did not expire")
		}
	})
}

func TestUpdateView_ManyFormerNodes_ArePruned(t *testing.T) {
	table := newTestTable()
	here := peer.Hello{Identity: peer.Identity{NodeID: "connected"}}
	table.Registry.SetEndpoint("connected", peer.Endpoint{Address: "c:1"})
	table.RecordConnOpened(here)
	for i := range maxNodesOutsideView + 2 {
		table.Registry.SetEndpoint(fmt.Sprint("old", i), peer.Endpoint{Address: "o:1"})
	}
	table.UpdateView(sealedView(ClusterView{ClusterID: "c", Term: 1, Nodes: []*Node{{ID: "a", Address: "a:1", Role: Voter}}}))
	if all := table.All(); len(all) != 2 || all["a"].Address != "a:1" || all["connected"].ForwardConn.OpenConns != 1 {
		t.Errorf("it remembers %v", all)
	}
}
