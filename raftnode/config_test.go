package raftnode

import "testing"

func TestTimingProfiles_AreConsistentWithMinTTL(t *testing.T) {
	for _, timing := range []Timing{Fast, LAN, WAN} {
		got, err := TimingByName(timing.Name)
		if err != nil || got != timing {
			t.Errorf("%s: %v %v", timing.Name, got, err)
		}
		if timing.MinTTL < 2*timing.Election || timing.LeaderLease > timing.Heartbeat || timing.Election < timing.Heartbeat {
			t.Errorf("%s: %+v", timing.Name, timing)
		}
	}
	if _, err := TimingByName("slow"); err == nil {
		t.Error("an unknown timing was found")
	}
}
