package health

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/sidelock/sidelock/raftnode/internal/peers"
)

// memberSummary counts and classifies the members of a cluster by their condition.
type memberSummary struct {
	members            []MemberStatus
	voters             int
	healthyVoters      int
	laggingVoters      int // voters that respond but lag behind the log
	quorum             int
	tolerance          int // voters that may fail; negative without a quorum
	healthyNonVoters   int
	expectedNonVoters  int // non-voters that were not stopped gracefully
	hasAlarm           bool
	rejectingVoters    int      // running voters that reject this node or are rejected by it
	foreignVoters      []string // voters whose node now runs in another cluster
	votersWithLostData []string // voters that have permanently lost their data
	votersWithData     []string
	foreignAddrs       []string // addresses of nodes in another cluster
}

func summarizeMembers(members []MemberStatus) (s memberSummary) {
	s.members = slices.SortedStableFunc(slices.Values(members), func(a, b MemberStatus) int { return cmp.Compare(a.Name, b.Name) })
	for _, m := range s.members {
		s.hasAlarm = s.hasAlarm || m.hasAlarm()
		if m.Role != peers.Voter {
			if m.Healthy && m.Role != peers.Proxy {
				s.healthyNonVoters++
			}
			if !m.Stopped && m.Role != peers.Proxy {
				s.expectedNonVoters++
			}
			continue
		}
		s.voters++
		if m.Healthy {
			s.healthyVoters++
		} else if m.Health == peers.Lagging {
			s.laggingVoters++
		} else if m.Rejection != "" {
			s.rejectingVoters++
			if m.OtherCluster {
				s.foreignVoters = append(s.foreignVoters, m.Name)
			}
		}
		if m.DataLost && !m.Healthy {
			s.votersWithLostData = append(s.votersWithLostData, m.Name)
		} else {
			s.votersWithData = append(s.votersWithData, m.Name)
		}
	}
	s.quorum = s.voters/2 + 1
	s.tolerance = s.healthyVoters - s.quorum
	return s
}

// isDegraded reports whether losing one voter would stop a cluster that is expected to tolerate it.
func (s *memberSummary) isDegraded(in Input) bool {
	return s.tolerance == 0 && (s.voters > 2 || s.voters < min(in.MaxVoters, in.BootstrapExpect) || s.promotionPending(in))
}

// promotionPending reports whether the cluster is about to promote a non-voter.
func (s *memberSummary) promotionPending(in Input) bool {
	return s.healthyNonVoters > 0 && s.healthyVoters < in.MaxVoters && s.healthyVoters+s.healthyNonVoters > 2
}

// missingVoterAdvice describes how a cluster at risk can get another voter.
func (s *memberSummary) missingVoterAdvice(in Input) []string {
	switch {
	case s.promotionPending(in):
		return []string{"a non-voter will be promoted to voter in a few seconds; no action is needed"}
	case s.voters < min(in.MaxVoters, in.BootstrapExpect):
		return []string{fmt.Sprintf("the cluster has %s, down from %d; start the missing nodes or add new ones, which are "+
			"promoted to voter after a few seconds", plural(s.voters, "voter"), min(in.MaxVoters, in.BootstrapExpect))}
	}
	return nil
}

// causes describes the problems of individual members. If this node has just started and has no leader or quorum yet,
// unreachable members are omitted, because they may not have had time to respond.
func (s *memberSummary) causes(leader string, justStarted bool) []string {
	causes := []string{}
	if s.tolerance >= 0 {
		causes = append(causes, s.splitBrainCauses()...)
	}
	for _, m := range s.members {
		if m.Via != "" {
			causes = append(causes, fmt.Sprintf("%s reaches the Raft leader only through %s; fix the network between %s and %s", m.Name,
				m.Via, m.Name, cmp.Or(leader, "the leader")))
		}
	}
	for _, m := range s.members {
		if m.Flaps > 0 && leader != "" {
			causes = append(causes, fmt.Sprintf("%s was lost %d times in the last 15 minutes; fix the network between %s and %s, "+
				"or give its machine more CPU time", m.Name, m.Flaps, m.Name, leader))
		}
	}
	if len(s.votersWithLostData) > 0 && s.tolerance >= 0 {
		causes = append(causes, namesHave(s.votersWithLostData)+" lost "+possessive(s.votersWithLostData)+
			" data; the cluster will replace the old voter. Start the node if it is not running")
	}
	if len(s.foreignVoters) > 0 && len(s.foreignAddrs) == 0 {
		causes = append(causes, namesRun(s.foreignVoters)+" in another cluster; "+s.rejoinAdvice())
	}
	if advice := s.credentialAdvice(); advice != "" {
		causes = append(causes, advice)
	}
	explained := func(m MemberStatus) bool {
		return slices.Contains(s.foreignVoters, m.Name) || slices.Contains(s.votersWithLostData, m.Name) || slices.Contains(s.foreignAddrs, m.Address)
	}
	for _, m := range s.members {
		if cause := m.outageCause(leader); cause != "" && !explained(m) {
			causes = append(causes, cause)
		}
	}
	unreachable := s.names(func(m MemberStatus) bool {
		return !m.Healthy && !m.Stopped && m.Via == "" && m.outageCause(leader) == "" && !explained(m)
	})
	if justStarted && (leader == "" || s.tolerance < 0) {
		return causes
	}
	if len(unreachable) == 1 {
		causes = append(causes, unreachable[0]+" is unreachable; check that it is running and the peer ports are open")
	} else if len(unreachable) > 1 {
		causes = append(causes, joinNames(unreachable)+" are unreachable; check that they are running and the peer ports are open")
	}
	return causes
}

// credentialAdvice describes which node has the wrong secret or CA, as far as this node can determine. It returns ""
// if no member has an unknown issuer. Nodes with the same issuer accept each other.
func (s *memberSummary) credentialAdvice() string {
	var untrusted []string
	byIssuer := map[string][]string{} // voters by issuer
	for _, m := range s.members {
		if m.Issuer == "" || m.Healthy {
			continue
		}
		untrusted = append(untrusted, m.Name)
		if m.Role == peers.Voter {
			byIssuer[m.Issuer] = append(byIssuer[m.Issuer], m.Name)
		}
	}
	switch {
	case len(untrusted) == 0:
		return ""
	case s.tolerance >= 0:
		return "most voters use the same secret or CA as this node; copy it from here to " + joinNames(untrusted)
	}
	for _, names := range byIssuer {
		if len(names) >= s.quorum {
			return joinNames(names) + " share a secret or CA that differs from this node's; copy it from there to this machine"
		}
	}
	return "cannot determine which node has the wrong secret or CA; copy it from one node to all the others"
}

// rejoinAdvice describes how to bring the nodes of two clusters back into one.
func (s *memberSummary) rejoinAdvice() string {
	const join = "to join %s cluster, stop %s node, move its data directory away, and restart it"
	if s.tolerance >= 0 {
		return fmt.Sprintf(join, "this", "that")
	}
	return fmt.Sprintf(join, "that", "this") + ". Do not run `sidelock recover`: two clusters would grant the same locks"
}

// splitBrainCauses describes how to resolve a split brain, in which another cluster grants the same locks. Both
// clusters recommend abandoning the same one. It also records the foreign addresses, so that other causes do not
// mention those members.
func (s *memberSummary) splitBrainCauses() (causes []string) {
	members, known := s.names(func(m MemberStatus) bool { return m.Role != peers.Proxy }), map[string]bool{"": true}
	for _, m := range s.members {
		r := m.Conflict
		if known[r.Cluster] {
			continue
		}
		known[r.Cluster] = true
		s.foreignAddrs = append(s.foreignAddrs, r.Address)
		toAbandon, join := "the smaller cluster, which contains "+r.Name, "pointing to this cluster"
		if r.Size > len(members) {
			toAbandon, join = "the smaller cluster, which contains "+joinNames(members), r.Address
		} else if r.Size == len(members) {
			toAbandon, join = "the cluster with fewer locks (`sidelock locks`)", "pointing to the other cluster"
		}
		causes = append(causes, fmt.Sprintf("%s at %s is in another cluster. Abandon %s: stop its nodes, move their data "+
			"directories away, and restart them with --join %s. If both clusters are intended, give each its own --cluster-name",
			r.Name, r.Address, toAbandon, join))
	}
	return causes
}

// hasAlarm reports whether a running member has reported a problem that needs an operator.
func (m MemberStatus) hasAlarm() bool { return m.Alarm != "" && (m.Healthy || m.Connected) }

// outageCause describes why a member is failing or about to fail, and what to do about it. It returns "" if the cause
// is unknown.
func (m MemberStatus) outageCause(leader string) string {
	switch {
	case m.hasAlarm():
		return m.Name + ": " + m.Alarm
	case m.Healthy || m.Via != "":
		return ""
	case m.Health == peers.Lagging:
		return fmt.Sprintf("%[1]s responds but lags behind the log: wait if it has just started. Otherwise check its CPU and the "+
			"network between %[1]s and %[2]s, which may be too slow or drop large packets", m.Name, cmp.Or(leader, "the leader"))
	case m.Unresponsive && m.SeenByAny:
		return m.Name + " responds to other nodes but not to this one; fix the network between the two"
	case m.Unresponsive && !m.Connected:
		return m.Name + " accepts connections but does not respond: it is paused (`kill -CONT PID`) or hung (restart it)"
	case m.Rejection != "":
		return m.Name + " is running, but the peer handshake with this node was rejected: " + m.Rejection
	case m.Failure != "":
		return m.Name + " stopped with a fatal error: " + m.Failure
	case m.Connected && m.Role != peers.Proxy:
		return m.Name + " is running, but the Raft leader gets no response on its peer port; wait if it has just started. " +
			"Otherwise open the port in the firewall, correct its --peer-advertise, or restart it if it has a new address"
	}
	return ""
}

// notes returns informational messages that do not indicate a fault. atRisk is the result of isDegraded.
func (s *memberSummary) notes(atRisk bool) []string {
	notes := []string{}
	for _, name := range s.names(func(m MemberStatus) bool {
		return !m.Healthy && m.Stopped && !m.DataLost && m.outageCause("") == ""
	}) {
		notes = append(notes, name+" was shut down gracefully; restart it, or run `sidelock remove "+name+
			"` to remove it permanently")
	}
	for _, m := range s.members {
		if m.Warning != "" && m.Healthy {
			notes = append(notes, m.Name+": "+m.Warning)
		}
	}
	for _, m := range s.members {
		if from := s.unableToDial(m); len(from) > 0 {
			_, port, _ := net.SplitHostPort(m.Address)
			notes = append(notes, fmt.Sprintf("%s is not accepting new connections from %s; open port %s in its firewall, correct "+
				"its --peer-advertise, or restart it if it has a new address", m.Name, joinNames(from), port))
		}
	}
	if s.voters == 2 && s.tolerance == 0 && !atRisk {
		notes = append(notes, "losing either of the two voters will cause quorum loss; add a third voter to tolerate a failure")
	}
	return notes
}

// unableToDial returns the members that cannot open connections to m even though it is healthy. A link that is broken
// in both directions is reported as a cause instead.
func (s *memberSummary) unableToDial(m MemberStatus) []string {
	return s.names(func(from MemberStatus) bool {
		return m.Healthy && from.Healthy && m.Via == "" && from.Via == "" &&
			slices.Contains(strings.Fields(from.Blocked), m.Address)
	})
}

func (s *memberSummary) names(match func(MemberStatus) bool) (names []string) {
	for _, m := range s.members {
		if match(m) {
			names = append(names, m.Name)
		}
	}
	return names
}

// describeTolerance describes the number of nodes in each role and how many voter failures the cluster tolerates.
func (s *memberSummary) describeTolerance() string {
	if len(s.members) == 1 {
		return "single-node cluster; shares locks with no other node and has no fault tolerance"
	}
	proxies := len(s.names(func(m MemberStatus) bool { return m.Role == peers.Proxy }))
	msg := plural(s.voters, "voter")
	if s.healthyVoters < s.voters {
		msg = fmt.Sprintf("%d of %s", s.healthyVoters, msg)
	}
	if s.healthyNonVoters < s.expectedNonVoters {
		msg += fmt.Sprintf(", %d of %s", s.healthyNonVoters, plural(s.expectedNonVoters, "non-voter"))
	} else if s.healthyNonVoters > 0 {
		msg += ", " + plural(s.healthyNonVoters, "non-voter")
	}
	if proxies > 0 {
		msg += ", " + plural(proxies, "proxy")
	}
	if s.tolerance == 0 {
		return msg + "; no fault tolerance"
	}
	return msg + "; survives the loss of " + plural(s.tolerance, "voter")
}

func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	if stem, ok := strings.CutSuffix(noun, "y"); ok {
		return fmt.Sprintf("%d %sies", n, stem)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func namesRun(names []string) string {
	if len(names) == 1 {
		return names[0] + " is running"
	}
	return joinNames(names) + " are running"
}

func namesHave(names []string) string {
	if len(names) == 1 {
		return names[0] + " has"
	}
	return joinNames(names) + " have"
}

func possessive(names []string) string {
	if len(names) == 1 {
		return "its"
	}
	return "their"
}

// joinNames formats names as "a, b and c".
func joinNames(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}
