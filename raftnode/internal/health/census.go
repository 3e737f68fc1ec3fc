package health

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/sidelock/sidelock/raftnode/internal/peers"
)

// census is the members of a group, counted and sorted by what is wrong with them.
type census struct {
	all       []Member
	voters    int
	alive     int // healthy voters
	behind    int // voters that answer, and whose log lacks entries
	needed    int // voters for a majority
	tolerance int // voters that may fail; negative without a majority
	spares    int // healthy ones
	planned   int // spares that were not stopped in order
	troubled  bool
	refusing  int      // voters that run, and do not accept this sidecar, or it them
	strangers []string // voters whose sidecar runs in another group
	lost      []string // voters whose data is gone for good
	keep      []string // voters that have theirs
	elsewhere []string // addresses of sidecars that are in another group
}

func count(all []Member) (v census) {
	v.all = slices.SortedStableFunc(slices.Values(all), func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	for _, m := range v.all {
		v.troubled = v.troubled || m.isTroubled()
		if m.Role != peers.Voter {
			if m.Healthy && m.Role != peers.Agent {
				v.spares++
			}
			if !m.Ended && m.Role != peers.Agent {
				v.planned++
			}
			continue
		}
		v.voters++
		if m.Healthy {
			v.alive++
		} else if m.Verdict == peers.Behind {
			v.behind++
		} else if m.Refusal != "" {
			v.refusing++
			if m.OtherGroup {
				v.strangers = append(v.strangers, m.Name)
			}
		}
		if m.DataLost && !m.Healthy {
			v.lost = append(v.lost, m.Name)
		} else {
			v.keep = append(v.keep, m.Name)
		}
	}
	v.needed = v.voters/2 + 1
	v.tolerance = v.alive - v.needed
	return v
}

// isRisky reports whether the loss of one voter stops a group that should survive it.
func (v *census) isRisky(g Group) bool {
	return v.tolerance == 0 && (v.voters > 2 || v.voters < min(g.Voters, g.Founders) || v.isGrowing(g))
}

// isGrowing reports whether the group makes a spare a voter soon.
func (v *census) isGrowing(g Group) bool {
	return v.spares > 0 && v.alive < g.Voters && v.alive+v.spares > 2
}

// missing returns how a group at risk gets another voter.
func (v *census) missing(g Group) []string {
	switch {
	case v.isGrowing(g):
		return []string{"a spare becomes a voter in a few seconds: wait"}
	case v.voters < min(g.Voters, g.Founders):
		return []string{fmt.Sprintf("the group has %s, and had %d: start the missing sidecars, or add others. Each votes "+
			"after a few seconds", plural(v.voters, "voter"), min(g.Voters, g.Founders))}
	}
	return nil
}

// causes returns what is wrong with single members. Soon after the start of this sidecar, those that
// are silent may not have had the time to answer.
func (v *census) causes(leader string, fresh bool) []string {
	all := []string{}
	if v.tolerance >= 0 {
		all = append(all, v.meet()...)
	}
	for _, m := range v.all {
		if m.Via != "" {
			all = append(all, fmt.Sprintf("%s reaches the Raft leader only through %s: mend the network between %s and %s", m.Name,
				m.Via, m.Name, cmp.Or(leader, "the leader")))
		}
	}
	for _, m := range v.all {
		if m.Losses > 0 && leader != "" {
			all = append(all, fmt.Sprintf("%s was lost %d times within 15 minutes: mend the network between %s and %s, or give "+
				"its machine more CPU time", m.Name, m.Losses, m.Name, leader))
		}
	}
	if len(v.lost) > 0 && v.tolerance >= 0 {
		all = append(all, have(v.lost)+" lost "+their(v.lost)+
			" data: the group replaces the old vote. If the sidecar does not run, start it")
	}
	if len(v.strangers) > 0 && len(v.elsewhere) == 0 {
		all = append(all, run(v.strangers)+" in another group: "+v.reunion())
	}
	if odd := v.distrust(); odd != "" {
		all = append(all, odd)
	}
	explained := func(m Member) bool {
		return slices.Contains(v.strangers, m.Name) || slices.Contains(v.lost, m.Name) || slices.Contains(v.elsewhere, m.Address)
	}
	for _, m := range v.all {
		if why := m.outage(leader); why != "" && !explained(m) {
			all = append(all, why)
		}
	}
	away := v.names(func(m Member) bool {
		return !m.Healthy && !m.Ended && m.Via == "" && m.outage(leader) == "" && !explained(m)
	})
	if fresh && (leader == "" || v.tolerance < 0) {
		return all
	}
	if len(away) == 1 {
		all = append(all, away[0]+" is unreachable: check whether it runs and the peer ports are open")
	} else if len(away) > 1 {
		all = append(all, list(away)+" are unreachable: check whether they run and the peer ports are open")
	}
	return all
}

// distrust returns which sidecar has the wrong secret or CA, as far as that is known here; empty if this
// sidecar knows those of all. Sidecars with one issuer accept each other.
func (v *census) distrust() string {
	var strange []string
	same := map[string][]string{} // voters by issuer
	for _, m := range v.all {
		if m.Issuer == "" || m.Healthy {
			continue
		}
		strange = append(strange, m.Name)
		if m.Role == peers.Voter {
			same[m.Issuer] = append(same[m.Issuer], m.Name)
		}
	}
	switch {
	case len(strange) == 0:
		return ""
	case v.tolerance >= 0:
		return "most voters have the secret or CA of this sidecar: copy it from here to " + list(strange)
	}
	for _, names := range same {
		if len(names) >= v.needed {
			return list(names) + " have the same secret or CA, and this sidecar another: copy it from there to this machine"
		}
	}
	return "not known here: which sidecar has the wrong secret or CA. Give all the same, from one of them"
}

// reunion returns how the sidecars of two groups become one group.
func (v *census) reunion() string {
	const join = "to join %s one, stop %s sidecar, move its data directory away and start it again"
	if v.tolerance >= 0 {
		return fmt.Sprintf(join, "this", "that")
	}
	return fmt.Sprintf(join, "that", "this") + ". Do not run `sidelock recover`: two groups would grant the same locks"
}

// meet returns what to do about other groups that grant the same locks. Both groups name the same one to give up. No
// other cause mentions a member that runs there.
func (v *census) meet() (causes []string) {
	members, known := v.names(func(m Member) bool { return m.Role != peers.Agent }), map[string]bool{"": true}
	for _, m := range v.all {
		r := m.Rival
		if known[r.Cluster] {
			continue
		}
		known[r.Cluster] = true
		v.elsewhere = append(v.elsewhere, r.Address)
		one, join := "the smaller one, that of "+r.Name, "to this group"
		if r.Size > len(members) {
			one, join = "the smaller one, that of "+list(members), r.Address
		} else if r.Size == len(members) {
			one, join = "the one with fewer locks (`sidelock locks`)", "to the other"
		}
		causes = append(causes, fmt.Sprintf("%s at %s is in another group. Give up %s: stop its sidecars, move their data "+
			"directories away, and start them again with --join %s. If both are meant to be, give each its own --cluster-name",
			r.Name, r.Address, one, join))
	}
	return causes
}

// isTroubled reports whether a member runs, and says that it needs an operator.
func (m Member) isTroubled() bool { return m.Trouble != "" && (m.Healthy || m.Connected) }

// outage returns why a member does not do its work, or soon will not, and what to do; empty if that is not known.
func (m Member) outage(leader string) string {
	switch {
	case m.isTroubled():
		return m.Name + ": " + m.Trouble
	case m.Healthy || m.Via != "":
		return ""
	case m.Verdict == peers.Behind:
		return fmt.Sprintf("%[1]s responds but lags behind the log: wait if it has just started. Otherwise check its CPU, and the "+
			"network between %[1]s and %[2]s, which may be too slow or lose large packets", m.Name, cmp.Or(leader, "the leader"))
	case m.Hangs && m.Heard:
		return m.Name + " answers others, and not this sidecar: mend the network between the two"
	case m.Hangs && !m.Connected:
		return m.Name + " takes connections and does not answer: it is paused (`kill -CONT PID`) or hangs (restart it)"
	case m.Refusal != "":
		return m.Name + " runs, and it and this sidecar refuse each other: " + m.Refusal
	case m.Failure != "":
		return m.Name + " had to stop: " + m.Failure
	case m.Connected && m.Role != peers.Agent:
		return m.Name + " runs, and the Raft leader gets no answer at its peer port: wait if it has just started. Otherwise open " +
			"the port in the firewall, correct --peer-advertise there, or restart it if it has a new address"
	}
	return ""
}

// notes returns what is no fault. risky is the result of isRisky.
func (v *census) notes(risky bool) []string {
	all := []string{}
	for _, name := range v.names(func(m Member) bool {
		return !m.Healthy && m.Ended && !m.DataLost && m.outage("") == ""
	}) {
		all = append(all, name+" was stopped in order: start it again, or `sidelock remove "+name+"` if it has gone for good")
	}
	for _, m := range v.all {
		if m.Notice != "" && m.Healthy {
			all = append(all, m.Name+": "+m.Notice)
		}
	}
	for _, m := range v.all {
		if from := v.blockedAt(m); len(from) > 0 {
			_, port, _ := net.SplitHostPort(m.Address)
			all = append(all, fmt.Sprintf("%s takes no new connections from %s: open port %s in its firewall, correct "+
				"--peer-advertise there, or restart it if it has a new address", m.Name, list(from), port))
		}
	}
	if v.voters == 2 && v.tolerance == 0 && !risky {
		all = append(all, "if one of the two voters is lost, the group stops: with a third one it would go on")
	}
	return all
}

// blockedAt returns the members that cannot open connections to m, although it is alive. A link that is broken in
// both directions is a cause already.
func (v *census) blockedAt(m Member) []string {
	return v.names(func(from Member) bool {
		return m.Healthy && from.Healthy && m.Via == "" && from.Via == "" &&
			slices.Contains(strings.Fields(from.Blocked), m.Address)
	})
}

func (v *census) names(which func(Member) bool) (names []string) {
	for _, m := range v.all {
		if which(m) {
			names = append(names, m.Name)
		}
	}
	return names
}

// survives counts the roles, and says how many voters may be lost.
func (v *census) survives() string {
	if len(v.all) == 1 {
		return "a group of one, which shares locks with no other sidecar and survives no loss"
	}
	agents := len(v.names(func(m Member) bool { return m.Role == peers.Agent }))
	says := plural(v.voters, "voter")
	if v.alive < v.voters {
		says = fmt.Sprintf("%d of %s", v.alive, says)
	}
	if v.spares < v.planned {
		says += fmt.Sprintf(", %d of %s", v.spares, plural(v.planned, "spare"))
	} else if v.spares > 0 {
		says += ", " + plural(v.spares, "spare")
	}
	if agents > 0 {
		says += ", " + plural(agents, "agent")
	}
	if v.tolerance == 0 {
		return says + "; survives no loss"
	}
	return says + "; survives the loss of " + plural(v.tolerance, "voter")
}

func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func run(names []string) string {
	if len(names) == 1 {
		return names[0] + " runs"
	}
	return list(names) + " run"
}

func have(names []string) string {
	if len(names) == 1 {
		return names[0] + " has"
	}
	return list(names) + " have"
}

func their(names []string) string {
	if len(names) == 1 {
		return "its"
	}
	return "their"
}

// list joins names: a, b and c.
func list(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}
