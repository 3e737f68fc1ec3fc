// Package health says in one sentence how a group is and whether it grants locks. `sidelock status`,
// `sidelock doctor`, /readyz, /v1/cluster and the web page all show this sentence.
//
// [Of] is a pure function.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
)

// State says how urgent a report is.
type State string

// The states.
const (
	Healthy State = "healthy" // nothing to do
	AtRisk  State = "at_risk" // locks are granted; the next failure can end that, or a sidecar needs an operator
	Full    State = "full"    // new locks are refused, and held ones can be renewed
	Stopped State = "stopped" // the sidecar that says so grants and renews nothing now
)

// Group is what a sidecar knows of its group.
type Group struct {
	Waiting  string        // why this sidecar has no group yet; empty once it has one
	Draining bool          // this sidecar is stopping
	Fresh    bool          // it has just started: silence of the others means nothing yet
	Refusal  string        // why the group refuses this sidecar
	Unfit    string        // why this sidecar, the Raft leader, cannot serve
	Waits    time.Duration // age of the oldest log entry that this sidecar, the Raft leader, has not committed
	Leader   string        // name of the Raft leader; empty if none is known
	Reached  bool          // this sidecar leads, or has a way to the Raft leader
	CaughtUp bool          // it has had all committed entries since its start
	Voters   int           // how many the group should have at most
	Founders int           // how many sidecars founded it, by the flags of this one
	DataDir  string        // of this sidecar
	Age      time.Duration // since this process founded the group with others; 0 if it did not
	Full     string        // the limit at which the group refuses new leases; empty if there is room
	Upgrade  string        // what the next feature level of the group waits for; empty if there is none
	Members  []Member
}

// Member is one sidecar of the group, as this one sees it.
type Member struct {
	peers.Sidecar
	peer.Fault                // what was wrong when this sidecar last dialed it
	Healthy     bool          // it does its work, as the Raft leader judges; without a leader: it answers
	LastContact time.Duration // negative: never, or not known here
	Connected   bool          // it is connected to the Raft leader
	Heard       bool          // other sidecars hear it, or this one does
}

// Report is the health of a group as one sidecar sees it.
type Report struct {
	State  State
	Says   string   // the state, and what it means for locks
	Grants bool     // this sidecar can grant locks now
	Causes []string // what is wrong and what to do, worst first
	Notes  []string // what is worth knowing and is no fault
}

// Of returns the health of a group. Causes that keep this sidecar alone from its work come first,
// then those of the whole group.
func Of(g Group) Report {
	v := count(g.Members)
	risky := v.isRisky(g)
	r := Report{State: Stopped, Causes: v.causes(g.Leader, g.Fresh), Notes: v.notes(risky)}
	if g.Upgrade != "" {
		r.Notes = append(r.Notes, g.Upgrade)
	}
	switch {
	case g.Waiting != "":
		r.Says = "starting: " + g.Waiting
	case g.Draining:
		r.Says = "stopping: this sidecar takes no new requests"
	case g.Unfit != "":
		r.Says = "stopped: this sidecar was elected Raft leader and cannot serve: " + g.Unfit
	case g.Refusal != "":
		r.Says = "stopped: the group refuses this sidecar: " + g.Refusal
	case v.voters == 0: // an agent learns them from the Raft leader
		r.Says = "starting: this sidecar has found its group, and has not heard from a Raft leader yet"
		r.Causes = append(r.Causes, "if this lasts, run `sidelock status` on a voter")
	case v.tolerance < 0 && v.alive+len(v.strangers) >= v.needed:
		r.Says = fmt.Sprintf("stopped: %s in another group", run(v.strangers))
	case v.tolerance < 0 && v.alive+v.refusing >= v.needed:
		r.Says = "stopped: the other voters run, and refuse this sidecar"
	case v.tolerance < 0 && g.Fresh:
		r.Says = fmt.Sprintf("starting: %d of %s can be reached so far", v.alive, plural(v.voters, "voter"))
	case v.tolerance < 0 && v.voters-len(v.lost) < v.needed:
		r.Says = fmt.Sprintf("stopped: %s lost %s data, and with it the majority", have(v.lost), their(v.lost))
		r.Causes = slices.Insert(r.Causes, 0, remount(v.lost), recovery(cmp.Or(list(v.keep), "a spare"), cmp.Or(g.DataDir, "DIR")))
	case v.tolerance < 0 && v.alive+v.behind >= v.needed:
		r.Says = fmt.Sprintf("stopped: the log reaches %d of %s, and %d are needed", v.alive, plural(v.voters, "voter"), v.needed)
	case v.tolerance < 0:
		r.Says = fmt.Sprintf("stopped: %d of %s can be reached, and %d are needed", v.alive, plural(v.voters, "voter"), v.needed)
	case g.Leader == "":
		r.Says = "interrupted: the voters have no Raft leader"
		r.Causes = append(r.Causes, "an election takes a second or two: ask again")
	case !g.Reached:
		r.Says = fmt.Sprintf("interrupted: this sidecar does not reach the Raft leader, %s", g.Leader)
		r.Causes = append(r.Causes, "check the network between the two, and the peer ports")
	case g.Waits > longCommit:
		r.Says = "interrupted: this sidecar, the Raft leader, cannot write to the log of the group"
		r.Causes = append(r.Causes, fmt.Sprintf("an entry has waited for %s: check the network between the voters, above all its "+
			"MTU, and their disks", g.Waits.Round(time.Second)))
	case !g.CaughtUp:
		r.Says = "starting: this sidecar has not caught up with its group yet"
	case g.Full != "":
		r.State, r.Says = Full, "full: new locks are refused, and held ones can be renewed"
		r.Causes = slices.Insert(r.Causes, 0, "the group has its limit of "+g.Full+": `sidelock locks` shows who holds many. "+
			"Release those that nobody uses (`sidelock release --help`), or raise the limit (`sidelock limits --help`)")
	case len(v.elsewhere) > 0:
		r.State, r.Grants, r.Says = AtRisk, true, "at risk: another group grants the same locks"
	case risky:
		r.State, r.Grants, r.Says = AtRisk, true, "at risk: if one more voter is lost, the group stops"
		r.Causes = append(r.Causes, v.missing(g)...)
	case v.troubled:
		r.State, r.Grants, r.Says = AtRisk, true, "at risk: locks are granted, and a sidecar needs an operator"
	default:
		r.State, r.Grants, r.Says = Healthy, true, "healthy: "+v.survives()
		if g.Age > 0 && g.Age < newFor && g.Founders > 1 && len(r.Causes) == 0 { // beside a fault, it would distract
			r.Notes = append(r.Notes, fmt.Sprintf("this group was formed %s ago, and knows no older locks. If there was a group "+
				"before it, check that the data disks are mounted: its locks may still be in use", g.Age.Round(time.Second)))
		}
	}
	return r
}

const (
	longCommit = 5 * time.Second // longer than a log entry takes with slow disks
	newFor     = time.Hour       // after its founding: holders of older locks may still work
)

// remount returns how members get back data that is not lost: an empty directory may be the mount point of a
// disk that is not mounted.
func remount(lost []string) string {
	return "is the data disk mounted on " + list(lost) + "? If not: stop the sidecar there, mount the disk, and start the " +
		"sidecar again. Nothing is lost then"
}

// recovery returns the steps to continue with the data of the members keep. Usually, they all have it in the same place
// as this sidecar, dir.
func recovery(keep, dir string) string {
	return "only if the disks are destroyed: `sidelock recover` continues with the data of " + keep + ": (1) stop all " +
		"sidecars; (2) compare the data that is left with `sidelock recover --show --data-dir " + dir + "`; (3) on the machine with " +
		"the highest term, then index, run `sidelock recover --data-dir " + dir + "` and start its sidecar; (4) move the data " +
		"directories of all others away, and start them with --cluster-state existing"
}

// Text returns what the report says, and the causes.
func (r *Report) Text() string { return strings.Join(append([]string{r.Says}, r.Causes...), "; ") }
