package splitbrain

import (
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"pgregory.net/rapid"
)

// own is the identity of this node. Its group has replaced another one, "former", by a recovery.
var own = peer.Identity{ClusterName: "web", ClusterID: "own", Ancestors: []string{"former"}, Run: peer.Run{ID: "r", Began: 5}}

// others are the identities of other nodes.
var others = map[string]peer.Identity{
	"nobody":     {},
	"starting":   {ClusterID: "own"},
	"colleague":  {ClusterID: "own", Run: peer.Run{ID: "r", Began: 5, Led: true}},
	"younger":    {ClusterID: "own", Run: peer.Run{ID: "s", Began: 6, Led: true}},
	"older":      {ClusterID: "own", Run: peer.Run{ID: "q", Began: 4, Led: true}},
	"leaderless": {ClusterID: "own", Run: peer.Run{ID: "q", Began: 4}},
	"former":     {ClusterID: "former", ClusterName: "web"},
	"heir":       {ClusterID: "heir", ClusterName: "web", Ancestors: []string{"between", "own", "former"}},
	"namesake":   {ClusterID: "other", ClusterName: "web"},
	"stranger":   {ClusterID: "other", ClusterName: "mail"},
	"nameless":   {ClusterID: "other"},
}

// A word changes one fact.
var words = map[string]func(*Facts){
	"-": func(*Facts) {},

	// this node
	"member":    func(*Facts) {},
	"alone":     func(f *Facts) { f.Alone = true },
	"recovered": func(f *Facts) { f.Recovered = true },
	"agent":     func(f *Facts) { f.Agent = true },
	"bound":     func(f *Facts) { f.Agent, f.Bound = true, true },

	// its group
	"led":      func(f *Facts) { f.Led, f.Leaderless, f.Silent = true, time.Hour, time.Hour },
	"electing": func(f *Facts) { f.Leaderless, f.Silent = Patience-1, Patience-1 },
	"stuck":    func(f *Facts) { f.Leaderless, f.Silent = Patience, 0 },
	"silent":   func(f *Facts) { f.Leaderless, f.Silent = Patience, Patience },
	"lost":     func(f *Facts) { f.Leaderless, f.Silent, f.Ephemeral = EphemeralAfter, EphemeralAfter, true },
	"away":     func(f *Facts) { f.Leaderless, f.Silent = time.Hour, time.Hour }, // its disks remain

	// the other group
	"leads": func(f *Facts) { f.OtherLed = true },
	"again": func(f *Facts) { f.OtherLed, f.Met = true, CopyConfirmed },
	"idle":  func(*Facts) {},
	"third": func(f *Facts) { f.OtherLed, f.Only = true, false },
	"known": func(f *Facts) { f.OtherLed, f.Last = true, Stray },

	// the node whose directory was recovered
	"alive":    func(f *Facts) { f.Asked, f.Survivor = true, true },
	"down":     func(f *Facts) { f.Asked, f.SurvivorSilent = true, Patience },
	"gone":     func(f *Facts) { f.Asked, f.SurvivorSilent = true, Patience+1 },
	"restored": func(f *Facts) { f.Asked, f.Survivor, f.SurvivorSilent = true, true, Patience+1 },
}

func TestDecide_EachCase_HasItsVerdict(t *testing.T) {
	for _, c := range []struct {
		other, node, group, theirs, survivor string
		want                                 Verdict
	}{
		// the same cluster ID: one group, or a copy with all disks
		{"starting", "member", "led", "idle", "-", Same},
		{"colleague", "member", "led", "leads", "-", Same},
		{"colleague", "agent", "silent", "leads", "-", Same},
		{"leaderless", "member", "led", "idle", "-", Wait},
		{"younger", "member", "led", "leads", "-", Copy},
		{"younger", "member", "led", "again", "-", Copy},
		{"older", "member", "led", "leads", "-", Wait},
		{"older", "member", "led", "again", "-", Original},
		{"older", "agent", "led", "again", "-", Original},

		// the first start of a recovered directory
		{"former", "recovered", "stuck", "idle", "-", Unrelated},
		{"former", "recovered", "stuck", "leads", "-", Rival},
		{"stranger", "recovered", "stuck", "idle", "-", Unrelated},
		{"stranger", "recovered", "stuck", "leads", "-", Rival},

		// this group was recovered, and meets the one before
		{"former", "member", "led", "leads", "-", Unrelated},
		{"former", "alone", "led", "idle", "-", Unrelated},
		{"former", "alone", "led", "leads", "-", Ask},
		{"former", "alone", "led", "leads", "gone", Unrelated},
		{"former", "alone", "led", "leads", "alive", Rival},

		// the other group was recovered, and claims to replace this one
		{"heir", "member", "led", "leads", "-", Ask},
		{"heir", "member", "led", "leads", "alive", Stray},
		{"heir", "member", "electing", "known", "-", Stray},
		{"heir", "member", "electing", "leads", "alive", Wait},
		{"heir", "member", "electing", "leads", "gone", Wait},
		{"heir", "member", "led", "leads", "down", Wait},
		{"heir", "member", "led", "leads", "gone", Successor},
		{"heir", "member", "stuck", "leads", "gone", Successor},
		{"heir", "member", "stuck", "leads", "restored", Successor},
		{"heir", "agent", "silent", "idle", "gone", Successor},

		// another group, of which nothing is known
		{"stranger", "member", "led", "leads", "-", Unrelated},
		{"namesake", "member", "silent", "leads", "-", Unrelated},
		{"namesake", "agent", "led", "leads", "-", Unrelated},
		{"namesake", "agent", "electing", "leads", "-", Unrelated},
		{"namesake", "agent", "stuck", "leads", "-", Unrelated},
		{"namesake", "agent", "silent", "third", "-", Unrelated},
		{"namesake", "agent", "silent", "leads", "-", Successor},
		{"stranger", "agent", "silent", "leads", "-", Unnamed},
		{"nameless", "agent", "silent", "leads", "-", Unnamed},

		{"nobody", "agent", "lost", "idle", "-", Ended},
		{"nobody", "agent", "led", "idle", "-", Same},
		{"nobody", "agent", "silent", "idle", "-", Same},
		{"nobody", "agent", "away", "idle", "-", Same},
		{"nobody", "bound", "lost", "idle", "-", Same},
		{"nobody", "member", "lost", "idle", "-", Same},
	} {
		f := Facts{Only: true}
		for _, word := range []string{c.node, c.group, c.theirs, c.survivor} {
			words[word](&f)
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
	if got := Decide(nameless, others["nameless"], Facts{Agent: true, Only: true, Silent: time.Hour}); got != Unnamed {
		t.Error(got)
	}
}

func TestDecide_TwoCopiesMeet_ExactlyOneEnds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		run := func(id string) peer.Identity {
			return peer.Identity{ClusterID: "own", Run: peer.Run{ID: id, Began: rapid.Int64Range(0, 3).Draw(t, id), Led: true}}
		}
		a, b, f := run("a"), run("b"), Facts{Met: CopyConfirmed}
		if verdicts := [2]Verdict{Decide(a, b, f), Decide(b, a, f)}; verdicts != [2]Verdict{Original, Copy} &&
			verdicts != [2]Verdict{Copy, Original} {
			t.Errorf("%+v and %+v: %s", a.Run, b.Run, verdicts)
		}
	})
}

// Both groups know the same, and have waited long enough. One of them ends. Only a recovered copy that
// has other members continues beside the group that it was copied from.
func TestDecide_AfterRecovery_BothSidesAgree(t *testing.T) {
	before, after := peer.Identity{ClusterID: "a"}, peer.Identity{ClusterID: "b", Ancestors: []string{"a"}}
	for i := range 8 {
		copied, led, alone := i&1 > 0, i&2 > 0, i&4 > 0
		t.Run(fmt.Sprintf("copied %v, led %v, alone %v", copied, led, alone), func(t *testing.T) {
			old := Decide(before, after, Facts{Led: led, OtherLed: true, Leaderless: Patience, Asked: true, Survivor: copied,
				SurvivorSilent: Patience + 1})
			recovered := Decide(after, before, Facts{Led: true, OtherLed: led, Alone: alone, Asked: true, Survivor: copied})
			want := [2]Verdict{Successor, Unrelated}
			switch {
			case copied && led && alone:
				want = [2]Verdict{Stray, Rival}
			case copied && led:
				want = [2]Verdict{Stray, Unrelated}
			}
			if got := [2]Verdict{old, recovered}; got != want {
				t.Errorf("the old group, then the recovered one: %s, want %s", got, want)
			}
		})
	}
}

// All nodes that knew the run before have lost its leader when the first node tells a new run.
func TestTell_NewRunBegins_TwoAreNeverLed(t *testing.T) {
	old, next := peer.Run{ID: "old"}, peer.Run{ID: "new"}
	for since := time.Duration(0); since < 20*time.Second; since += 100 * time.Millisecond {
		former, now := Tell(old, time.Hour, since), Tell(next, since, 0)
		if former.Led && now.Led {
			t.Errorf("both are led after %v", since)
		}
		if wanted := since >= runSettles; now.Led != wanted || (former.ID == "") != (since > runKept) {
			t.Errorf("after %v: %+v and %+v", since, former, now)
		}
	}
}

// The clock of the new Raft leader can be behind, and its run then seems to be older.
func TestDecide_CutOffWhileRunBegins_NodeStays(t *testing.T) {
	old, next := peer.Run{ID: "old", Began: 2}, peer.Run{ID: "new", Began: 1}
	const step = 100 * time.Millisecond
	for met := runSettles; met < 20*time.Second; met += step { // since the node was cut off
		for now := met; now < met+2*CopyConfirmed; now += step {
			own := peer.Identity{ClusterID: "own", Run: Tell(old, time.Hour, now)}
			other := peer.Identity{ClusterID: "own", Run: Tell(next, now, 0)}
			if got := Decide(own, other, Facts{Met: now - met}); got != Same && got != Wait {
				t.Fatalf("%v after the node was cut off, %v after it met the new run: %s", now, now-met, got)
			}
		}
	}
}
