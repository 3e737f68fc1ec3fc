package forward

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/membership/liveness"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// publishView makes the table's node the leader of a cluster with the given number of proxies.
func publishView(table *clusterview.Table, proxies int) *clusterview.ClusterView {
	v := &clusterview.ClusterView{LeaderID: "me", Nodes: []*clusterview.Node{{ID: "me", Role: clusterview.Voter}}}
	for i := range proxies {
		v.Nodes = append(v.Nodes, &clusterview.Node{ID: fmt.Sprint("proxy-", i), Role: clusterview.Proxy})
	}
	v.SortAndSetVersion()
	table.UpdateView(v)
	return v
}

func TestViewDeltaFor_FullCluster_SendsWholeViewOnlyToResync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := clusterview.NewTable(&clusterview.Self{ID: "me"}, peer.NewRegistry(nil), time.Second)
		c := &serverConn{Server: &Server{Peers: table}}
		old, v := publishView(table, MaxConnectedNodes-1), publishView(table, MaxConnectedNodes)
		expect := func(what string, version uint64, least, most int) {
			t.Helper()
			if size := len(c.viewDeltaFor(version, v)); size < least || size > most {
				t.Errorf("%s: %d bytes, want %d to %d", what, size, least, most)
			}
		}
		const unknown, whole = 12345, 50 * MaxConnectedNodes
		expect("current view", v.Version, 0, 0)
		expect("one node behind", old.Version, 1, 400)
		expect("unknown view", unknown, whole, 2*whole)
		expect("whole view still in transit", unknown, 0, 0)
		time.Sleep(liveness.DisconnectTimeout)
		expect("whole view was discarded", unknown, whole, 2*whole)
	})
}

// After a failover no proxy is connected, so all of them are exceptions.
func TestLivenessReport_AllProxiesSilent_StaysSmall(t *testing.T) {
	table := clusterview.NewTable(&clusterview.Self{ID: "me"}, peer.NewRegistry(nil), time.Second)
	report := table.BuildLivenessReport(table.SurveyProxies(publishView(table, MaxConnectedNodes)), peer.Incarnation{})
	if size := len(toJSON(report)); size > 2000 || report.OtherProxies.Connected || report.OtherProxies.SinceContact < time.Hour {
		t.Errorf("%d bytes, with %+v for the other proxies", size, report.OtherProxies)
	}
}
