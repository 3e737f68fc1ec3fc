package splitbrain

import (
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/testenv"
	"pgregory.net/rapid"
)

// steady is the tenure of a leader that has had a quorum for a long time.
var steady = peer.Tenure{SinceElection: time.Hour}

// own is this node's identity. Its cluster has replaced the cluster "former" through a recovery.
var own = peer.Identity{ClusterName: "web", ClusterID: "own", ReplacedClusterIDs: []string{"former"}, UptimeEpoch: peer.UptimeEpoch{ID: "r", StartedAt: 5, Tenure: steady}}

// others are the identities of other nodes.
var others = map[string]peer.Identity{
	"none":       {},
	"starting":   {ClusterID: "own"},
	"same epoch": {ClusterID: "own", UptimeEpoch: peer.UptimeEpoch{ID: "r", StartedAt: 5, HasLeader: true, Tenure: steady}},
	"younger":    {ClusterID: "own", UptimeEpoch: peer.UptimeEpoch{ID: "s", StartedAt: 6, HasLeader: true, Tenure: steady}},
	"older":      {ClusterID: "own", UptimeEpoch: peer.UptimeEpoch{ID: "q", StartedAt: 4, HasLeader: true, Tenure: steady}},
	"leaderless": {ClusterID: "own", UptimeEpoch: peer.UptimeEpoch{ID: "q", StartedAt: 4, Tenure: steady}},
	"elected":    {ClusterID: "own", UptimeEpoch: peer.UptimeEpoch{ID: "q", StartedAt: 4, HasLeader: true}},
	"former":     {ClusterID: "former", ClusterName: "web"},
	"successor":  {ClusterID: "successor", ClusterName: "web", ReplacedClusterIDs: []string{"between", "own", "former"}},
	"same name":  {ClusterID: "other", ClusterName: "web"},
	"unrelated":  {ClusterID: "other", ClusterName: "mail"},
	"nameless":   {ClusterID: "other"},
}

// observationSetters maps each keyword in the test table to the observations that it sets.
var observationSetters = map[string]func(*Observations){
	"-": func(*Observations) {},

	// this node
	"member":    func(*Observations) {},
	"alone":     func(f *Observations) { f.IsSoleMember = true },
	"recovered": func(f *Observations) { f.JustRecovered = true },
	"proxy":     func(f *Observations) { f.IsProxy = true },
	"bound":     func(f *Observations) { f.IsProxy, f.HasLogOrBootstrapPromise = true, true },

	// its cluster
	"led": func(f *Observations) {
		f.HasLeader, f.SinceLastLeader, f.SinceMemberContact = true, time.Hour, time.Hour
	},
	"electing": func(f *Observations) {
		f.SinceLastLeader, f.SinceMemberContact = UnresponsiveGracePeriod-1, UnresponsiveGracePeriod-1
	},
	"stuck": func(f *Observations) { f.SinceLastLeader, f.SinceMemberContact = UnresponsiveGracePeriod, 0 },
	"silent": func(f *Observations) {
		f.SinceLastLeader, f.SinceMemberContact = UnresponsiveGracePeriod, UnresponsiveGracePeriod
	},
	"lost": func(f *Observations) {
		f.SinceLastLeader, f.SinceMemberContact, f.AllMembersEphemeral = EphemeralMemberTimeout, EphemeralMemberTimeout, true
	},
	"away": func(f *Observations) { f.SinceLastLeader, f.SinceMemberContact = time.Hour, time.Hour }, // its disks are persistent

	// the other cluster
	"leads":      func(f *Observations) { f.OtherHasLeader = true },
	"again":      func(f *Observations) { f.OtherHasLeader, f.SinceOtherFirstSeen = true, CloneConfirmDelay },
	"overlapped": func(f *Observations) { f.PreviousRelation, f.SinceOtherFirstSeen = PossibleOriginal, CloneConfirmDelay },
	"idle":       func(*Observations) {},
	"third":      func(f *Observations) { f.OtherHasLeader, f.NoThirdCluster = true, false },
	"known":      func(f *Observations) { f.OtherHasLeader, f.PreviousRelation = true, RecoveredFromCopy },

	// the recovery source
	"running": func(f *Observations) { f.RecoverySourceNodeProbed, f.RecoverySourceNodeAlive = true, true },
	"down": func(f *Observations) {
		f.RecoverySourceNodeProbed, f.SinceRecoverySourceContact = true, UnresponsiveGracePeriod
	},
	"gone": func(f *Observations) {
		f.RecoverySourceNodeProbed, f.SinceRecoverySourceContact = true, UnresponsiveGracePeriod+1
	},
	"restored": func(f *Observations) {
		f.RecoverySourceNodeProbed, f.RecoverySourceNodeAlive, f.SinceRecoverySourceContact = true, true, UnresponsiveGracePeriod+1
	},
}

func TestDecide_EachCase_ReturnsRelation(t *testing.T) {
	for _, c := range []struct {
		other, node, ownCluster, otherCluster, source string
		want                                          Relation
	}{
		// The same cluster ID means one cluster, or a clone of all its disks.
		{"starting", "member", "led", "idle", "-", SameCluster},
		{"same epoch", "member", "led", "leads", "-", SameCluster},
		{"same epoch", "proxy", "silent", "leads", "-", SameCluster},
		{"leaderless", "member", "led", "idle", "-", PossibleOriginal},
		{"leaderless", "member", "led", "overlapped", "-", PossibleOriginal},
		{"elected", "member", "led", "again", "-", Undecided},
		{"elected", "member", "led", "overlapped", "-", OtherIsOriginal},
		{"same epoch", "member", "led", "overlapped", "-", SameCluster},
		{"younger", "member", "led", "leads", "-", OtherIsClone},
		{"younger", "member", "led", "again", "-", OtherIsClone},
		{"older", "member", "led", "leads", "-", PossibleOriginal},
		{"older", "member", "led", "again", "-", OtherIsOriginal},
		{"older", "proxy", "led", "again", "-", OtherIsOriginal},

		// A recovered directory starts for the first time.
		{"former", "recovered", "stuck", "idle", "-", Unrelated},
		{"former", "recovered", "stuck", "leads", "-", NeedlessRecovery},
		{"unrelated", "recovered", "stuck", "idle", "-", Unrelated},
		{"unrelated", "recovered", "stuck", "leads", "-", NeedlessRecovery},

		// This cluster was recovered and discovers its predecessor.
		{"former", "member", "led", "leads", "-", Unrelated},
		{"former", "alone", "led", "idle", "-", Unrelated},
		{"former", "alone", "led", "leads", "-", NeedsRecoverySourceProbe},
		{"former", "alone", "led", "leads", "gone", Unrelated},
		{"former", "alone", "led", "leads", "running", NeedlessRecovery},

		// The other cluster was recovered and claims to replace this one.
		{"successor", "member", "led", "leads", "-", NeedsRecoverySourceProbe},
		{"successor", "member", "led", "leads", "running", RecoveredFromCopy},
		{"successor", "member", "electing", "known", "-", RecoveredFromCopy},
		{"successor", "member", "electing", "leads", "running", Undecided},
		{"successor", "member", "electing", "leads", "gone", Undecided},
		{"successor", "member", "led", "leads", "down", Undecided},
		{"successor", "member", "led", "leads", "gone", OtherIsReplacement},
		{"successor", "member", "stuck", "leads", "gone", OtherIsReplacement},
		{"successor", "member", "stuck", "leads", "restored", OtherIsReplacement},
		{"successor", "proxy", "led", "leads", "running", RecoveredFromCopy},
		{"successor", "proxy", "led", "leads", "gone", Undecided},
		{"successor", "proxy", "electing", "leads", "gone", Undecided},
		{"successor", "proxy", "stuck", "leads", "gone", OtherIsReplacement},
		{"successor", "proxy", "silent", "idle", "gone", OtherIsReplacement},

		// Nothing is known about the other cluster.
		{"unrelated", "member", "led", "leads", "-", Unrelated},
		{"same name", "member", "silent", "leads", "-", Unrelated},
		{"same name", "proxy", "led", "leads", "-", Unrelated},
		{"same name", "proxy", "electing", "leads", "-", Unrelated},
		{"same name", "proxy", "stuck", "leads", "-", Unrelated},
		{"same name", "proxy", "silent", "third", "-", Unrelated},
		{"same name", "proxy", "silent", "leads", "-", OtherIsReplacement},
		{"unrelated", "proxy", "silent", "leads", "-", PossibleReplacement},
		{"nameless", "proxy", "silent", "leads", "-", PossibleReplacement},

		{"none", "proxy", "lost", "idle", "-", EphemeralClusterLost},
		{"none", "proxy", "led", "idle", "-", SameCluster},
		{"none", "proxy", "silent", "idle", "-", SameCluster},
		{"none", "proxy", "away", "idle", "-", SameCluster},
		{"none", "bound", "lost", "idle", "-", SameCluster},
		{"none", "member", "lost", "idle", "-", SameCluster},
	} {
		f := Observations{NoThirdCluster: true}
		for _, word := range []string{c.node, c.ownCluster, c.otherCluster, c.source} {
			observationSetters[word](&f)
		}
		if got := Decide(own, others[c.other], f); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// Two deployments without names can share an address.
func TestDecide_NeitherHasName_OperatorDecides(t *testing.T) {
	nameless := own
	nameless.ClusterName = ""
	if got := Decide(nameless, others["nameless"], Observations{IsProxy: true, NoThirdCluster: true, SinceMemberContact: time.Hour}); got != PossibleReplacement {
		t.Error(got)
	}
}

func TestDecide_SplitBrainOfClones_ExactlyOneStops(t *testing.T) {
	testenv.ConfigureRapid(t, 100)
	rapid.Check(t, func(t *rapid.T) {
		run := func(id string) peer.Identity {
			return peer.Identity{ClusterID: "own", UptimeEpoch: peer.UptimeEpoch{ID: id, StartedAt: rapid.Int64Range(0, 3).Draw(t, id), HasLeader: true, Tenure: steady}}
		}
		a, b, f := run("a"), run("b"), Observations{SinceOtherFirstSeen: CloneConfirmDelay}
		if verdicts := [2]Relation{Decide(a, b, f), Decide(b, a, f)}; verdicts != [2]Relation{OtherIsOriginal, OtherIsClone} &&
			verdicts != [2]Relation{OtherIsClone, OtherIsOriginal} {
			t.Errorf("%+v and %+v: %s", a.UptimeEpoch, b.UptimeEpoch, verdicts)
		}
	})
}

// Both clusters have the same information and have waited long enough, so one of them stops. The only exception is a
// cluster recovered from a copy that already has other members, which keeps running alongside its source.
func TestDecide_AfterRecovery_BothSidesAgree(t *testing.T) {
	before, after := peer.Identity{ClusterID: "a"}, peer.Identity{ClusterID: "b", ReplacedClusterIDs: []string{"a"}}
	for i := range 8 {
		copied, led, alone := i&1 > 0, i&2 > 0, i&4 > 0
		t.Run(fmt.Sprintf("copied %v, led %v, alone %v", copied, led, alone), func(t *testing.T) {
			old := Decide(before, after, Observations{HasLeader: led, OtherHasLeader: true, SinceLastLeader: UnresponsiveGracePeriod, RecoverySourceNodeProbed: true, RecoverySourceNodeAlive: copied,
				SinceRecoverySourceContact: UnresponsiveGracePeriod + 1})
			recovered := Decide(after, before, Observations{HasLeader: true, OtherHasLeader: led, IsSoleMember: alone, RecoverySourceNodeProbed: true, RecoverySourceNodeAlive: copied})
			want := [2]Relation{OtherIsReplacement, Unrelated}
			switch {
			case copied && led && alone:
				want = [2]Relation{RecoveredFromCopy, NeedlessRecovery}
			case copied && led:
				want = [2]Relation{RecoveredFromCopy, Unrelated}
			}
			if got := [2]Relation{old, recovered}; got != want {
				t.Errorf("relations of the old and the recovered cluster: got %s, want %s", got, want)
			}
		})
	}
}

// By the time the first node advertises a new epoch, every node that knew the previous epoch considers its leader
// lost.
func TestAdvertisedEpoch_NewEpoch_NeverTwoWithLeader(t *testing.T) {
	old, next := peer.UptimeEpoch{ID: "old"}, peer.UptimeEpoch{ID: "new"}
	for since := time.Duration(0); since < 20*time.Second; since += 100 * time.Millisecond {
		former, now := AdvertisedUptimeEpoch(old, time.Hour, since), AdvertisedUptimeEpoch(next, since, 0)
		if former.HasLeader && now.HasLeader {
			t.Errorf("both epochs are advertised with a leader after %v", since)
		}
		if wanted := since >= uptimeEpochAnnounceDelay; now.HasLeader != wanted || (former.ID == "") != (since > leaderlessUptimeEpochTTL) {
			t.Errorf("after %v: %+v and %+v", since, former, now)
		}
	}
}

// Two leaders of one cluster follow each other. Either epoch may be the older one, and either node may still believe
// that it has a leader.
func TestDecide_SuccessiveLeaders_NeitherIsClone(t *testing.T) {
	testenv.ConfigureRapid(t, 2000)
	rapid.Check(t, func(t *rapid.T) {
		seconds := func(label string, limit time.Duration) time.Duration {
			return time.Duration(rapid.Int64Range(0, int64(limit/time.Second)).Draw(t, label)) * time.Second
		}
		failover := seconds("since the failover", 20*time.Second)
		own := peer.Tenure{SinceElection: time.Hour, SinceQuorumContact: failover}
		other := peer.Tenure{SinceElection: failover, SinceQuorumContact: seconds("since quorum contact", failover)}
		if rapid.Bool().Draw(t, "this node follows the new leader") {
			own, other = other, own
		}
		age := seconds("age of the hello", other.SinceQuorumContact)
		other.SinceElection -= age
		other.SinceQuorumContact -= age
		identity := func(id string, tenure peer.Tenure) peer.Identity {
			epoch := peer.UptimeEpoch{ID: id, StartedAt: rapid.Int64Range(0, 1).Draw(t, id), HasLeader: true, Tenure: tenure}
			return peer.Identity{ClusterID: "own", UptimeEpoch: epoch}
		}
		obs := Observations{SinceOtherFirstSeen: time.Hour, OtherHelloAge: age}
		if got := Decide(identity("a", own), identity("b", other), obs); got != Undecided {
			t.Errorf("tenures %+v and %+v: got %s, want %s", own, other, got, Undecided)
		}
	})
}
