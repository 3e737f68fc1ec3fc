package splitbrain

import (
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"pgregory.net/rapid"
)

// own is this node's identity. Its cluster has replaced the cluster "former" through a recovery.
var own = peer.Identity{ClusterName: "web", ClusterID: "own", Ancestors: []string{"former"}, Epoch: peer.Epoch{ID: "r", StartedAt: 5}}

// others are the identities of other nodes.
var others = map[string]peer.Identity{
	"nobody":     {},
	"starting":   {ClusterID: "own"},
	"colleague":  {ClusterID: "own", Epoch: peer.Epoch{ID: "r", StartedAt: 5, HasLeader: true}},
	"younger":    {ClusterID: "own", Epoch: peer.Epoch{ID: "s", StartedAt: 6, HasLeader: true}},
	"older":      {ClusterID: "own", Epoch: peer.Epoch{ID: "q", StartedAt: 4, HasLeader: true}},
	"leaderless": {ClusterID: "own", Epoch: peer.Epoch{ID: "q", StartedAt: 4}},
	"former":     {ClusterID: "former", ClusterName: "web"},
	"heir":       {ClusterID: "heir", ClusterName: "web", Ancestors: []string{"between", "own", "former"}},
	"namesake":   {ClusterID: "other", ClusterName: "web"},
	"stranger":   {ClusterID: "other", ClusterName: "mail"},
	"nameless":   {ClusterID: "other"},
}

// observationSetters maps each keyword in the test table to the observations that it sets.
var observationSetters = map[string]func(*Observations){
	"-": func(*Observations) {},

	// this node
	"member":    func(*Observations) {},
	"alone":     func(f *Observations) { f.SoleMember = true },
	"recovered": func(f *Observations) { f.Recovered = true },
	"proxy":     func(f *Observations) { f.IsProxy = true },
	"bound":     func(f *Observations) { f.IsProxy, f.HasState = true, true },

	// its cluster
	"led":      func(f *Observations) { f.HasLeader, f.SinceLeader, f.SinceContact = true, time.Hour, time.Hour },
	"electing": func(f *Observations) { f.SinceLeader, f.SinceContact = GracePeriod-1, GracePeriod-1 },
	"stuck":    func(f *Observations) { f.SinceLeader, f.SinceContact = GracePeriod, 0 },
	"silent":   func(f *Observations) { f.SinceLeader, f.SinceContact = GracePeriod, GracePeriod },
	"lost": func(f *Observations) {
		f.SinceLeader, f.SinceContact, f.Ephemeral = EphemeralTimeout, EphemeralTimeout, true
	},
	"away": func(f *Observations) { f.SinceLeader, f.SinceContact = time.Hour, time.Hour }, // its disks are persistent

	// the other cluster
	"leads": func(f *Observations) { f.OtherHasLeader = true },
	"again": func(f *Observations) { f.OtherHasLeader, f.SinceFirstSeen = true, CloneConfirmDelay },
	"idle":  func(*Observations) {},
	"third": func(f *Observations) { f.OtherHasLeader, f.NoThirdCluster = true, false },
	"known": func(f *Observations) { f.OtherHasLeader, f.Previous = true, RecoveredFromCopy },

	// the recovery source
	"alive": func(f *Observations) { f.SourceProbed, f.SourceAlive = true, true },
	"down":      func(f *Observations) { f.SourceProbed, f.SinceSourceContact = true, GracePeriod },
	"gone":      func(f *Observations) { f.SourceProbed, f.SinceSourceContact = true, GracePeriod+1 },
	"restored":  func(f *Observations) { f.SourceProbed, f.SourceAlive, f.SinceSourceContact = true, true, GracePeriod+1 },
}

func TestDecide_EachCase_ReturnsRelation(t *testing.T) {
	for _, c := range []struct {
		other, node, group, theirs, survivor string
		want                                 Relation
	}{
		// The same cluster ID means one cluster, or a clone of all its disks.
		{"starting", "member", "led", "idle", "-", Same},
		{"colleague", "member", "led", "leads", "-", Same},
		{"colleague", "proxy", "silent", "leads", "-", Same},
		{"leaderless", "member", "led", "idle", "-", Undecided},
		{"younger", "member", "led", "leads", "-", Clone},
		{"younger", "member", "led", "again", "-", Clone},
		{"older", "member", "led", "leads", "-", Undecided},
		{"older", "member", "led", "again", "-", CloneSource},
		{"older", "proxy", "led", "again", "-", CloneSource},

		// A recovered directory starts for the first time.
		{"former", "recovered", "stuck", "idle", "-", Unrelated},
		{"former", "recovered", "stuck", "leads", "-", Conflicting},
		{"stranger", "recovered", "stuck", "idle", "-", Unrelated},
		{"stranger", "recovered", "stuck", "leads", "-", Conflicting},

		// This cluster was recovered and discovers its predecessor.
		{"former", "member", "led", "leads", "-", Unrelated},
		{"former", "alone", "led", "idle", "-", Unrelated},
		{"former", "alone", "led", "leads", "-", ProbeSource},
		{"former", "alone", "led", "leads", "gone", Unrelated},
		{"former", "alone", "led", "leads", "alive", Conflicting},

		// The other cluster was recovered and claims to replace this one.
		{"heir", "member", "led", "leads", "-", ProbeSource},
		{"heir", "member", "led", "leads", "alive", RecoveredFromCopy},
		{"heir", "member", "electing", "known", "-", RecoveredFromCopy},
		{"heir", "member", "electing", "leads", "alive", Undecided},
		{"heir", "member", "electing", "leads", "gone", Undecided},
		{"heir", "member", "led", "leads", "down", Undecided},
		{"heir", "member", "led", "leads", "gone", Replacement},
		{"heir", "member", "stuck", "leads", "gone", Replacement},
		{"heir", "member", "stuck", "leads", "restored", Replacement},
		{"heir", "proxy", "silent", "idle", "gone", Replacement},

		// Nothing is known about the other cluster.
		{"stranger", "member", "led", "leads", "-", Unrelated},
		{"namesake", "member", "silent", "leads", "-", Unrelated},
		{"namesake", "proxy", "led", "leads", "-", Unrelated},
		{"namesake", "proxy", "electing", "leads", "-", Unrelated},
		{"namesake", "proxy", "stuck", "leads", "-", Unrelated},
		{"namesake", "proxy", "silent", "third", "-", Unrelated},
		{"namesake", "proxy", "silent", "leads", "-", Replacement},
		{"stranger", "proxy", "silent", "leads", "-", PossibleReplacement},
		{"nameless", "proxy", "silent", "leads", "-", PossibleReplacement},

		{"nobody", "proxy", "lost", "idle", "-", ClusterLost},
		{"nobody", "proxy", "led", "idle", "-", Same},
		{"nobody", "proxy", "silent", "idle", "-", Same},
		{"nobody", "proxy", "away", "idle", "-", Same},
		{"nobody", "bound", "lost", "idle", "-", Same},
		{"nobody", "member", "lost", "idle", "-", Same},
	} {
		f := Observations{NoThirdCluster: true}
		for _, word := range []string{c.node, c.group, c.theirs, c.survivor} {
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
	if got := Decide(nameless, others["nameless"], Observations{IsProxy: true, NoThirdCluster: true, SinceContact: time.Hour}); got != PossibleReplacement {
		t.Error(got)
	}
}

func TestDecide_SplitBrainOfClones_ExactlyOneStops(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		run := func(id string) peer.Identity {
			return peer.Identity{ClusterID: "own", Epoch: peer.Epoch{ID: id, StartedAt: rapid.Int64Range(0, 3).Draw(t, id), HasLeader: true}}
		}
		a, b, f := run("a"), run("b"), Observations{SinceFirstSeen: CloneConfirmDelay}
		if verdicts := [2]Relation{Decide(a, b, f), Decide(b, a, f)}; verdicts != [2]Relation{CloneSource, Clone} &&
			verdicts != [2]Relation{Clone, CloneSource} {
			t.Errorf("%+v and %+v: %s", a.Epoch, b.Epoch, verdicts)
		}
	})
}

// Both clusters have the same information and have waited long enough, so one of them stops. The only exception is a
// cluster recovered from a copy that already has other members, which keeps running alongside its source.
func TestDecide_AfterRecovery_BothSidesAgree(t *testing.T) {
	before, after := peer.Identity{ClusterID: "a"}, peer.Identity{ClusterID: "b", Ancestors: []string{"a"}}
	for i := range 8 {
		copied, led, alone := i&1 > 0, i&2 > 0, i&4 > 0
		t.Run(fmt.Sprintf("copied %v, led %v, alone %v", copied, led, alone), func(t *testing.T) {
			old := Decide(before, after, Observations{HasLeader: led, OtherHasLeader: true, SinceLeader: GracePeriod, SourceProbed: true, SourceAlive: copied,
				SinceSourceContact: GracePeriod + 1})
			recovered := Decide(after, before, Observations{HasLeader: true, OtherHasLeader: led, SoleMember: alone, SourceProbed: true, SourceAlive: copied})
			want := [2]Relation{Replacement, Unrelated}
			switch {
			case copied && led && alone:
				want = [2]Relation{RecoveredFromCopy, Conflicting}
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
	old, next := peer.Epoch{ID: "old"}, peer.Epoch{ID: "new"}
	for since := time.Duration(0); since < 20*time.Second; since += 100 * time.Millisecond {
		former, now := AdvertisedEpoch(old, time.Hour, since), AdvertisedEpoch(next, since, 0)
		if former.HasLeader && now.HasLeader {
			t.Errorf("both are led after %v", since)
		}
		if wanted := since >= epochAnnounceDelay; now.HasLeader != wanted || (former.ID == "") != (since > leaderlessEpochTTL) {
			t.Errorf("after %v: %+v and %+v", since, former, now)
		}
	}
}

// The new Raft leader's clock may be behind, which makes its epoch appear older.
func TestDecide_PartitionedDuringNewEpoch_NodeStays(t *testing.T) {
	old, next := peer.Epoch{ID: "old", StartedAt: 2}, peer.Epoch{ID: "new", StartedAt: 1}
	const step = 100 * time.Millisecond
	for met := epochAnnounceDelay; met < 20*time.Second; met += step { // time since the partition
		for now := met; now < met+2*CloneConfirmDelay; now += step {
			own := peer.Identity{ClusterID: "own", Epoch: AdvertisedEpoch(old, time.Hour, now)}
			other := peer.Identity{ClusterID: "own", Epoch: AdvertisedEpoch(next, now, 0)}
			if got := Decide(own, other, Observations{SinceFirstSeen: now - met}); got != Same && got != Undecided {
				t.Fatalf("%v after the node was cut off, %v after it met the new run: %s", now, now-met, got)
			}
		}
	}
}
