// Package health summarizes the health of a cluster in one sentence and reports whether this node can grant locks.
// The summary is shown by `sidelock status`, `sidelock doctor`, /readyz, /v1/cluster and the web UI.
//
// The entry point, [Evaluate], is a pure function.
package health

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// State is the severity of a report.
type State string

// The health states.
const (
	Healthy      State = "healthy"     // no action is needed
	Degraded     State = "degraded"    // available, but cannot tolerate another failure or needs an operator
	LimitReached State = "full"        // new locks are rejected; held locks can be renewed
	Unavailable  State = "unavailable" // this node can neither grant nor renew locks
)

// Input is a node's view of its cluster.
type Input struct {
	NotJoinedReason      string        // why this node has no cluster yet; empty once it has one
	Draining             bool          // this node is shutting down
	JustStarted          bool          // this node just started, so peers may not have responded yet
	RejectionReason      string        // why the cluster rejects this node
	LeaderInitError      string        // why this node cannot serve as the elected Raft leader
	OldestUncommittedAge time.Duration // on the Raft leader, age of the oldest uncommitted entry
	LeaderName           string        // name of the Raft leader; empty if none is known
	IsLeader             bool          // LeaderName is this node
	LeaderReachable      bool          // this node is the Raft leader or has a route to it
	ViewOutdated         bool          // Members comes from an earlier Raft leader
	HasEverCaughtUp      bool          // this node has caught up at least once since it started
	TargetVoters         int           // target number of voters
	BootstrapExpect      int           // the value of --bootstrap-expect on this node
	DataDir              string        // this node's data directory; empty on a proxy, whose own says nothing about the voters'
	SinceBootstrap       time.Duration // time since this process bootstrapped the cluster unattended; 0 if it did not
	LimitReached         string        // the limit that blocks new leases; empty if none
	UpgradeBlocker       string        // what the next feature level is waiting for; empty if none
	Members              []MemberStatus
	OmittedProxies       int // proxies that Members does not list
}

// MemberStatus is the status of one node in the cluster, as seen by this node.
type MemberStatus struct {
	clusterview.Node
	peer.DialStatus                  // result of this node's last failed dial
	Healthy            bool          // according to the Raft leader or, if there is none, to probes
	HealthUnknown      bool          // Healthy is false only because this node has no way to tell
	LastContact        time.Duration // negative if never contacted or unknown
	ConnectedToLeader  bool          // connected to the Raft leader
	ReachableByAnyNode bool          // this node or another one is in contact with it
}

// Report is the health of a cluster as seen by one node.
type Report struct {
	State     State
	Message   string   // the state and what it means for locks
	Available bool     // this node can grant locks now
	Problems  []string // problems and their remedies, most severe first
	Notes     []string // informational messages

	// QuorumAtRisk is true if the cluster is meant to tolerate a voter failure, but cannot. In the state Unavailable, this
	// node cannot tell, and the field is false.
	QuorumAtRisk bool
}

// Evaluate returns the health of a cluster. Conditions that affect only this node take precedence over those that
// affect the whole cluster.
func Evaluate(in Input) Report {
	s := summarizeMembers(in.Members)
	r := Report{
		State:    Unavailable,
		Problems: s.describeProblems(in.LeaderName, in.JustStarted),
		Notes:    s.informationalNotes(s.lacksExpectedTolerance(in)),
	}
	if in.UpgradeBlocker != "" {
		r.Notes = append(r.Notes, in.UpgradeBlocker)
	}
	switch {
	case in.NotJoinedReason != "":
		r.Message = "starting: " + in.NotJoinedReason
	case in.Draining:
		r.Message = "stopping: this node is shutting down"
	case in.LeaderInitError != "":
		r.Message = "unavailable: this node was elected Raft leader but cannot serve: " + in.LeaderInitError
	case in.RejectionReason != "":
		r.Message = "unavailable: the cluster rejects this node: " + in.RejectionReason
	case s.voters == 0: // a proxy learns the voters from the Raft leader
		r.Message = "starting: this node has discovered its cluster and is waiting for a Raft leader"
		r.Problems = append(r.Problems, "if this persists, run `sidelock status` on a voter")
	case s.failureTolerance < 0:
		r.describeNoQuorum(in, &s)
	case in.LeaderName == "", in.IsLeader && !in.LeaderReachable: // an elected node prepares its term first
		r.Message = "interrupted: the cluster has no Raft leader"
		r.Problems = append(r.Problems, "an election takes a second or two; retry shortly")
	case !in.LeaderReachable:
		r.Message = fmt.Sprintf("interrupted: this node cannot reach the Raft leader, %s", in.LeaderName)
		r.Problems = append(r.Problems, "check the network between the two nodes and that their peer ports are open")
	case in.OldestUncommittedAge > slowCommitThreshold:
		r.Message = "interrupted: this node is the Raft leader but cannot commit log entries"
		r.Problems = append(r.Problems, fmt.Sprintf(
			"an entry has been uncommitted for %s; check the voters' disks and the network "+
				"between them, especially its MTU", in.OldestUncommittedAge.Round(time.Second)))
	case in.ViewOutdated:
		r.Message = fmt.Sprintf("interrupted: the new Raft leader, %s, has not reported the cluster's health yet", in.LeaderName)
		r.Problems = append(r.Problems, "retry shortly; if this persists, run `sidelock status` on that node")
	case !in.HasEverCaughtUp:
		r.Message = "starting: this node has not caught up with the cluster yet"
	case in.LimitReached != "":
		r.State = LimitReached
		r.Message = "full: new locks are rejected; held locks can still be renewed"
		r.Problems = slices.Insert(r.Problems, 0, "the cluster has reached its limit of "+in.LimitReached+"; `sidelock locks` shows "+
			"who holds the most. Release unused locks (`sidelock force-release --help`) or raise the limit "+
			"(`sidelock limits --help`)")
	default:
		r.describeAvailable(in, &s)
	}
	if r.State != Unavailable && s.lacksExpectedTolerance(in) {
		r.QuorumAtRisk = true
		if r.Message != quorumAtRiskMessage { // a more severe problem has taken the message
			r.Problems = append(r.Problems, quorumAtRiskProblem)
		}
		r.Problems = append(r.Problems, s.missingVoterAdvice(in)...)
	}
	return r
}

const (
	quorumAtRiskProblem = "one more voter failure will cause quorum loss"
	quorumAtRiskMessage = "degraded: " + quorumAtRiskProblem
)

// describeNoQuorum completes the report of a node that cannot reach a quorum of healthy voters.
func (r *Report) describeNoQuorum(in Input, s *memberSummary) {
	switch {
	case s.healthyVoters+len(s.votersInOtherCluster) >= s.quorum:
		r.Message = fmt.Sprintf("unavailable: %s in another cluster", namesAreRunningPhrase(s.votersInOtherCluster))
	case s.healthyVoters+s.votersWithHandshakeRejection >= s.quorum:
		r.Message = "unavailable: the other voters are running but reject this node"
	case in.JustStarted:
		r.Message = fmt.Sprintf("starting: %d of %s reachable so far", s.healthyVoters, formatCount(s.voters, "voter"))
	case s.voters-len(s.votersWithLostData) < s.quorum:
		r.Message = fmt.Sprintf("unavailable: %s lost %s data, so quorum is lost", namesHavePhrase(s.votersWithLostData),
			possessivePronoun(s.votersWithLostData))
		r.Problems = slices.Insert(r.Problems, 0, remountAdvice(s.votersWithLostData),
			recoveryAdvice(s.votersWithData, cmp.Or(in.DataDir, "DIR")))
	case s.healthyVoters+s.laggingVoters >= s.quorum:
		r.Message = fmt.Sprintf("unavailable: the log is replicated to %d of %s; quorum requires %d", s.healthyVoters,
			formatCount(s.voters, "voter"), s.quorum)
	default:
		r.Message = fmt.Sprintf("unavailable: %d of %s reachable; quorum requires %d", s.healthyVoters,
			formatCount(s.voters, "voter"), s.quorum)
		r.Problems = append(r.Problems, s.quorumLossAdvice())
	}
}

// describeAvailable completes the report of a node that can grant locks.
func (r *Report) describeAvailable(in Input, s *memberSummary) {
	r.State = Degraded
	r.Available = true
	switch {
	case len(s.otherClusterAddrs) > 0:
		r.Message = "degraded: split brain: another cluster grants the same locks"
	case s.lacksExpectedTolerance(in):
		r.Message = quorumAtRiskMessage
	case s.hasAlarm(alarm.Type.IsClusterWide):
		r.Message = "degraded: locks are available, but a storage limit has been reached"
	case s.hasAlarm(alarmDegradesNode):
		r.Message = "degraded: locks are available, but a node needs attention"
	default:
		r.State = Healthy
		r.Message = "healthy: " + s.describeTolerance(in.OmittedProxies)
		// The note is omitted if there is a problem, because it would distract from it.
		if in.SinceBootstrap > 0 && in.SinceBootstrap < newClusterWarningPeriod && len(r.Problems) == 0 {
			r.Notes = append(r.Notes, fmt.Sprintf("this cluster was bootstrapped %s ago and has no earlier locks. If it replaced "+
				"a previous cluster, check that the data disks are mounted, because the old locks may still be in use",
				in.SinceBootstrap.Round(time.Second)))
		}
	}
}

const (
	slowCommitThreshold     = 5 * time.Second // longer than a commit takes even on slow disks
	newClusterWarningPeriod = time.Hour       // after bootstrap, holders of older locks may still be running
)

// quorumLossAdvice returns the advice for a cluster in which too many voters are down or unreachable.
func (s *memberSummary) quorumLossAdvice() string {
	if slices.ContainsFunc(s.members, func(m MemberStatus) bool { return m.Role == clusterview.Voter && !m.Ephemeral }) {
		return "bring the missing voters back first; the cluster then resumes with all of its data. Only if their data is " +
			"permanently lost, follow " + quorumLossGuideURL
	}
	return "the cluster resumes if the missing voters return, but they are ephemeral and cannot once they are deleted. In that " +
		"case, first confirm that any failed machine is off, and force-delete its pods. Then replace the remaining nodes, " +
		"which loses all locks; follow " + recoveryGuideURL
}

const (
	quorumLossGuideURL = "https://github.com/sidelock/sidelock/blob/main/docs/operations/quorum-loss.md"
	recoveryGuideURL   = "https://github.com/sidelock/sidelock/blob/main/docs/operations/recovery.md"
)

// remountAdvice returns advice for members that seem to have lost their data. Their data directory may be empty only
// because its disk is not mounted.
func remountAdvice(lost []string) string {
	return "is the data disk mounted on " + joinNames(lost) + "? If not, stop the node, mount the disk, and restart the " +
		"node; no data will be lost"
}

// recoveryAdvice lists the steps to recover the cluster from the data of the voters named in sources. dir is this
// node's data directory, which is usually the same path on all nodes.
func recoveryAdvice(sources []string, dir string) string {
	if len(sources) == 0 { // the procedure depends on whether a non-voter or a backup is left
		return "only if the disks are permanently lost, follow " + recoveryGuideURL
	}
	return "only if the disks are permanently lost, use `sidelock recover` with the data of " + joinNames(sources) +
		": (1) stop all nodes; (2) compare the remaining data using `sidelock recover --show --data-dir " + dir + "`; " +
		"(3) on the machine with the highest term, then index, run `sidelock recover --data-dir " + dir + "` and start that " +
		"node; (4) once `sidelock status` shows that it has a quorum, move the data directories of all other nodes away and " +
		"start them. See " + recoveryGuideURL
}

// Text returns the message followed by the causes.
func (r *Report) Text() string { return strings.Join(append([]string{r.Message}, r.Problems...), "; ") }

// memberSummary counts and classifies the members of a cluster by their condition.
type memberSummary struct {
	members                      []MemberStatus
	voters                       int
	healthyVoters                int
	laggingVoters                int // voters that respond but lag behind the log
	quorum                       int
	failureTolerance             int // voters that may fail; negative without a quorum
	healthyNonVoters             int
	nonVotersExpectedUp          int      // non-voters that were not stopped gracefully
	votersWithHandshakeRejection int      // running voters that reject this node or are rejected by it
	votersInOtherCluster         []string // voters whose node now runs in another cluster
	votersWithLostData           []string // voters that have permanently lost their data
	votersWithData               []string
	otherClusterAddrs            []string // addresses of nodes in another cluster
}

func summarizeMembers(members []MemberStatus) (s memberSummary) {
	s.members = slices.SortedStableFunc(slices.Values(members), func(a, b MemberStatus) int {
		return cmp.Compare(a.Name, b.Name)
	})
	for _, m := range s.members {
		if m.Role != clusterview.Voter {
			if m.Healthy && m.Role != clusterview.Proxy {
				s.healthyNonVoters++
			}
			if !m.StoppedGracefully && m.Role != clusterview.Proxy {
				s.nonVotersExpectedUp++
			}
			continue
		}
		s.voters++
		if m.Healthy {
			s.healthyVoters++
		} else if m.Health == clusterview.Lagging {
			s.laggingVoters++
		} else if m.RejectionMessage != "" {
			s.votersWithHandshakeRejection++
			if m.InOtherCluster {
				s.votersInOtherCluster = append(s.votersInOtherCluster, m.Name)
			}
		}
		if m.DataDirDeleted && !m.Healthy {
			s.votersWithLostData = append(s.votersWithLostData, m.Name)
		} else {
			s.votersWithData = append(s.votersWithData, m.Name)
		}
	}
	s.quorum = s.voters/2 + 1
	s.failureTolerance = s.healthyVoters - s.quorum
	return s
}

// lacksExpectedTolerance reports whether one more voter failure would cause quorum loss in a cluster that is meant to
// tolerate a failure. It returns false for a cluster that was deliberately set up with only one or two voters.
func (s *memberSummary) lacksExpectedTolerance(in Input) bool {
	return s.failureTolerance == 0 && (s.voters > 2 || s.voters < expectedVoters(in) || s.promotionPending(in))
}

// expectedVoters returns the number of voters that the cluster regains once all of its initial nodes are replaced. The
// Raft leader promotes non-voters only to reach an odd number.
func expectedVoters(in Input) int {
	n := min(in.TargetVoters, in.BootstrapExpect)
	if n%2 == 0 {
		n--
	}
	return max(n, 1)
}

// promotionPending reports whether the cluster is about to promote a non-voter.
func (s *memberSummary) promotionPending(in Input) bool {
	return s.healthyNonVoters > 0 && s.healthyVoters < in.TargetVoters && s.healthyVoters+s.healthyNonVoters > 2
}

// missingVoterAdvice describes how a degraded cluster can get another voter.
func (s *memberSummary) missingVoterAdvice(in Input) []string {
	switch {
	case s.promotionPending(in):
		return []string{"a non-voter will be promoted to voter in a few seconds; no action is needed"}
	case s.voters < expectedVoters(in):
		remedy := "start the missing nodes"
		if slices.ContainsFunc(s.members, hasLeft) {
			remedy = "restart the nodes that have left"
		}
		return []string{fmt.Sprintf("the cluster has %s, down from %d; %s or add new ones, which are "+
			"promoted to voter after a few seconds", formatCount(s.voters, "voter"), expectedVoters(in), remedy)}
	}
	return nil
}

// hasLeft reports whether a node has given up its membership, but is still running.
func hasLeft(m MemberStatus) bool {
	return m.Leaving && m.Role == clusterview.Proxy && m.Healthy && !m.StoppedGracefully
}

// describeProblems describes the problems of individual members. If this node has just started and has no leader or
// quorum yet, unreachable members are omitted, because they may not have had time to respond.
func (s *memberSummary) describeProblems(leader string, justStarted bool) []string {
	causes := []string{}
	if s.failureTolerance >= 0 {
		causes = append(causes, s.describeSplitBrain()...)
	}
	for _, m := range s.members {
		if m.RelayName != "" && !m.RelayIsRecent {
			causes = append(causes, fmt.Sprintf(
				"%s reaches the Raft leader only through %s; fix the network between %s and %s",
				m.Name, m.RelayName, m.Name, cmp.Or(leader, "the leader")))
		}
	}
	for _, m := range s.members {
		if m.FlapCount > 0 && leader != "" {
			causes = append(causes, fmt.Sprintf(
				"%s became unreachable %d times in the last 15 minutes; fix the network between %s and %s, "+
					"or give its machine more CPU time", m.Name, m.FlapCount, m.Name, leader))
		}
	}
	if len(s.votersWithLostData) > 0 && s.failureTolerance >= 0 {
		causes = append(causes, namesHavePhrase(s.votersWithLostData)+" lost "+possessivePronoun(s.votersWithLostData)+
			" data; the cluster will replace the old voter. Start the node if it is not running")
	}
	if len(s.votersInOtherCluster) > 0 && len(s.otherClusterAddrs) == 0 {
		causes = append(causes, namesAreRunningPhrase(s.votersInOtherCluster)+" in another cluster; "+s.mergeClustersAdvice())
	}
	if advice := s.credentialAdvice(); advice != "" {
		causes = append(causes, advice)
	}
	explained := func(m MemberStatus) bool {
		return slices.Contains(s.votersInOtherCluster, m.Name) ||
			slices.Contains(s.votersWithLostData, m.Name) ||
			slices.Contains(s.otherClusterAddrs, m.Address)
	}
	for _, m := range s.members {
		if cause := m.outageCause(leader); cause != "" && !explained(m) {
			causes = append(causes, cause)
		}
	}
	causes = append(causes, s.describeAlarms(func(t alarm.Type) bool { return !t.IsAdvisory() && !alarmExplainsOutage(t) })...)
	unreachable := s.namesMatching(func(m MemberStatus) bool {
		return !m.Healthy && !m.HealthUnknown && !m.StoppedGracefully &&
			m.RelayName == "" && m.outageCause(leader) == "" && !explained(m)
	})
	if justStarted && (leader == "" || s.failureTolerance < 0) {
		return causes
	}
	if len(unreachable) == 1 {
		causes = append(causes, unreachable[0]+" is unreachable; check that it is running and the peer ports are open")
	} else if len(unreachable) > 1 {
		causes = append(causes,
			joinNames(unreachable)+" are unreachable; check that they are running, the peer ports are open, and each "+
				"node's --peer-advertise is correct")
	}
	return causes
}

// credentialAdvice tells the operator which nodes have the wrong peer secret or CA. If a quorum of voters shares the
// same secret or CA, it assumes that theirs is the right one. It returns "" if this node trusts all members.
func (s *memberSummary) credentialAdvice() string {
	var untrusted []string
	byIssuer := map[string][]string{} // voters by issuer
	for _, m := range s.members {
		if m.UntrustedIssuer == "" || m.Healthy {
			continue
		}
		untrusted = append(untrusted, m.Name)
		if m.Role == clusterview.Voter {
			byIssuer[m.UntrustedIssuer] = append(byIssuer[m.UntrustedIssuer], m.Name)
		}
	}
	switch {
	case len(untrusted) == 0:
		return ""
	case s.failureTolerance >= 0:
		return "most voters use the same secret or CA as this node; copy it from here to " + joinNames(untrusted)
	}
	for _, names := range byIssuer {
		if len(names) >= s.quorum {
			return joinNames(names) + " share a secret or CA that differs from this node's; copy it from there to this machine"
		}
	}
	return "cannot determine which node has the wrong secret or CA; copy it from one node to all the others"
}

// mergeClustersAdvice describes how to bring the nodes of two clusters back into one.
func (s *memberSummary) mergeClustersAdvice() string {
	const join = "to join %s cluster, stop %s node, move its data directory away, and restart it. " +
		peer.QuorumCheckAdvice
	if s.failureTolerance >= 0 {
		return fmt.Sprintf(join, "this", "that")
	}
	return fmt.Sprintf(join, "that", "this") + ". Do not run `sidelock recover`: two clusters would grant the same locks"
}

// describeSplitBrain describes each other cluster that grants the same locks as this one, and how to resolve the
// split brain. The advice is to abandon the smaller cluster, so operators get the same advice on both sides.
//
// As a side effect, it records the other clusters' addresses in s.otherClusterAddrs, so that the nodes at those
// addresses are not reported a second time.
func (s *memberSummary) describeSplitBrain() (causes []string) {
	members := s.namesMatching(func(m MemberStatus) bool { return m.Role != clusterview.Proxy })
	known := map[string]bool{"": true}
	for _, m := range s.members {
		r := m.ConflictingCluster
		if known[r.ClusterID] {
			continue
		}
		known[r.ClusterID] = true
		s.otherClusterAddrs = append(s.otherClusterAddrs, r.Address)
		toAbandon, join := "the smaller cluster, which contains "+r.NodeName, "pointing to this cluster"
		if r.MemberCount > len(members) {
			toAbandon, join = "the smaller cluster, which contains "+joinNames(members), r.Address
		} else if r.MemberCount == len(members) {
			toAbandon, join = "the cluster with fewer locks (`sidelock locks`)", "pointing to the other cluster"
		}
		causes = append(causes, fmt.Sprintf("%s at %s is in another cluster. Abandon %s: stop its nodes, move their data "+
			"directories away, and restart them with --join %s. If both clusters are intended, give each its own --cluster-name. "+
			peer.QuorumCheckAdvice,
			r.NodeName, r.Address, toAbandon, join))
	}
	return causes
}

// outageCause describes why a member is failing or about to fail, and what to do about it. It returns "" if the cause
// is unknown.
func (m MemberStatus) outageCause(leader string) string {
	switch alarms := m.describeAlarms(alarmExplainsOutage); {
	case len(alarms) > 0:
		return strings.Join(alarms, "; ")
	case m.Healthy || m.RelayName != "":
		return ""
	case m.Health == clusterview.Lagging:
		return fmt.Sprintf(
			"%[1]s responds but lags behind the log: wait if it has just started. Otherwise check its CPU and the "+
				"network between %[1]s and %[2]s, which may be too slow or drop large packets",
			m.Name, cmp.Or(leader, "the leader"))
	case m.Unresponsive && m.ReachableByAnyNode:
		return m.Name + " responds to other nodes but not to this one; fix the network between the two"
	case m.Unresponsive && !m.ConnectedToLeader:
		return m.Name + " accepts connections but does not respond: it is paused (`kill -CONT PID`) or hung (restart it)"
	case m.RejectionMessage != "":
		return m.Name + " is running, but the peer handshake with this node was rejected: " + m.RejectionMessage
	case m.FatalError != "":
		return m.Name + " stopped with a fatal error: " + m.FatalError
	case m.ConnectedToLeader && m.Role != clusterview.Proxy:
		return m.Name + " is running, but the Raft leader gets no response on its peer port; wait if it has just started. " +
			"Otherwise open the port in the firewall, correct its --peer-advertise, or restart it if it has a new address"
	}
	return ""
}

// informationalNotes returns informational messages that do not indicate a fault. atRisk is the result of
// lacksExpectedTolerance.
func (s *memberSummary) informationalNotes(atRisk bool) []string {
	notes := []string{}
	for _, name := range s.namesMatching(func(m MemberStatus) bool {
		return !m.Healthy && m.StoppedGracefully && !m.DataDirDeleted && m.outageCause("") == ""
	}) {
		notes = append(notes, name+" was shut down gracefully; restart it, or run `sidelock member remove "+name+
			"` to remove it permanently")
	}
	if names := s.namesMatching(hasLeft); len(names) > 0 {
		notes = append(notes, namesHavePhrase(names)+" left the cluster (`sidelock leave` or SIGTERM); such a node serves "+
			"its clients as a proxy, and must be restarted before it can vote")
	}
	for _, name := range s.namesMatching(func(m MemberStatus) bool { return m.Leaving && m.Role == clusterview.Voter && m.Healthy }) {
		notes = append(notes, name+" is leaving the cluster, and votes only until another node takes over")
	}
	notes = append(notes, s.describeAlarms(alarm.Type.IsAdvisory)...)
	unableToDial := s.dialFailuresByAddress()
	for _, m := range s.members {
		if from := unableToDial[m.Address]; len(from) > 0 && m.Healthy && m.RelayName == "" {
			_, port, _ := net.SplitHostPort(m.Address)
			notes = append(notes, fmt.Sprintf(
				"%s is not accepting new connections from %s; open port %s in its firewall, correct "+
					"its --peer-advertise, or restart it if it has a new address", m.Name, joinNames(from), port))
		}
	}
	if s.voters == 2 && s.failureTolerance == 0 && !atRisk {
		notes = append(notes, "losing either of the two voters will cause quorum loss; add a third voter to tolerate a failure")
	}
	return notes
}

// dialFailuresByAddress returns, for each address, the names of the healthy members that cannot open connections to it.
// It omits members that need a relay to reach the leader, because their broken link is already reported as a problem.
func (s *memberSummary) dialFailuresByAddress() map[string][]string {
	names := map[string][]string{}
	for _, from := range s.members {
		if from.Healthy && from.RelayName == "" {
			for _, address := range slices.Compact(strings.Fields(from.UndialableLiveAddresses)) {
				names[address] = append(names[address], from.Name)
			}
		}
	}
	return names
}

func (s *memberSummary) namesMatching(match func(MemberStatus) bool) (names []string) {
	for _, m := range s.members {
		if match(m) {
			names = append(names, m.Name)
		}
	}
	return names
}

// describeTolerance describes the number of nodes in each role and how many voter failures the cluster tolerates.
func (s *memberSummary) describeTolerance(omittedProxies int) string {
	if len(s.members)+omittedProxies == 1 {
		return "single-node cluster; shares locks with no other node and has no fault tolerance"
	}
	proxies := omittedProxies + len(s.namesMatching(func(m MemberStatus) bool { return m.Role == clusterview.Proxy }))
	msg := formatCount(s.voters, "voter")
	if s.healthyVoters < s.voters {
		msg = fmt.Sprintf("%d of %s", s.healthyVoters, msg)
	}
	if s.healthyNonVoters < s.nonVotersExpectedUp {
		msg += fmt.Sprintf(", %d of %s", s.healthyNonVoters, formatCount(s.nonVotersExpectedUp, "non-voter"))
	} else if s.healthyNonVoters > 0 {
		msg += ", " + formatCount(s.healthyNonVoters, "non-voter")
	}
	if proxies > 0 {
		msg += ", " + formatCount(proxies, "proxy")
	}
	if s.failureTolerance == 0 {
		return msg + "; no fault tolerance"
	}
	return msg + "; survives the loss of " + formatCount(s.failureTolerance, "voter")
}

// formatCount formats a count with its noun, such as "1 voter" or "2 proxies".
func formatCount(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	if stem, ok := strings.CutSuffix(noun, "y"); ok {
		return fmt.Sprintf("%d %sies", n, stem)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// namesAreRunningPhrase returns a phrase such as "node1 is running" or "node1 and node2 are running".
func namesAreRunningPhrase(names []string) string {
	if len(names) == 1 {
		return names[0] + " is running"
	}
	return joinNames(names) + " are running"
}

// namesHavePhrase returns a phrase such as "node1 has" or "node1 and node2 have".
func namesHavePhrase(names []string) string {
	if len(names) == 1 {
		return names[0] + " has"
	}
	return joinNames(names) + " have"
}

// possessivePronoun returns "its" for one name and "their" for several.
func possessivePronoun(names []string) string {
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
