package membership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/autopilot"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// If the waiting period restarted, a cluster with frequent leader changes would never reach the next feature level.
func TestNextLevel_NewLeader_ResumesWaitingPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := clusterview.NewTable(&clusterview.Self{ID: "a"}, peer.NewRegistry(nil), time.Second)
		last := &clusterview.ClusterView{FeatureLevel: 1, Upgrade: autopilot.FeatureLevelUpgrade{TargetLevel: 2, SupportedByAllFor: 5 * time.Hour}}
		last.SortAndSetVersion()
		table.UpdateView(last) // the previous leader's view
		r := &reconciler{Manager: &Manager{Config: &Config{Peers: table}}}
		now := &clusterview.ClusterView{FeatureLevel: 1, Nodes: []*clusterview.Node{{Name: "a", MaxFeatureLevel: 2}, {Name: "b", MaxFeatureLevel: 2}}}
		first := r.updateLevelUpgrade(now)
		time.Sleep(time.Hour)
		if second := r.updateLevelUpgrade(now); first.SupportedByAllFor != 5*time.Hour || second.SupportedByAllFor != 6*time.Hour {
			t.Errorf("known for %v, an hour later for %v", first.SupportedByAllFor, second.SupportedByAllFor)
		}
		now.Nodes = append(now.Nodes, &clusterview.Node{Name: "b", MaxFeatureLevel: 1}) // an earlier incarnation of b that has not been removed yet
		if u := r.updateLevelUpgrade(now); len(u.BlockingNodes) != 1 {
			t.Errorf("with an older release among them: %+v", u)
		}
	})
}
