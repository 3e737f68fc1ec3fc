package raftnode

import "testing"

func TestTimingProfiles_AreConsistentWithMinTTL(t *testing.T) {
	for _, timing := range []Timing{FastTiming, LANTiming, WANTiming} {
		got, err := TimingByName(timing.Name)
		if err != nil || got != timing {
			t.Errorf("%s: %v %v", timing.Name, got, err)
		}
		if timing.MinTTL < 2*timing.ElectionTimeout || timing.LeaderLeaseTimeout > timing.HeartbeatTimeout || timing.ElectionTimeout < timing.HeartbeatTimeout {
			t.Errorf("%s: %+v", timing.Name, timing)
		}
	}
	if _, err := TimingByName("slow"); err == nil {
		t.Error("an unknown timing was found")
	}
}
