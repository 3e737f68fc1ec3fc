package raftnode

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/membership"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// scenario is a short, partly random script of events. Random faults would rarely produce these events in the right
// order.
type scenario struct {
	name          string
	needsNonVoter bool
	run           func(s *simulation)
}

// scenarios lists the scripts with transient faults. Each simulation picks a few scripts and repeats them.
var scenarios = []scenario{
	{"a node vanishes while another is replaced", true, (*simulation).lossDuringReplacementScenario},
	{"a member is removed right after another died", false, (*simulation).removalAfterCrashScenario},
	{"a voter returns after a replacement, without the leader", true, (*simulation).staleVoterScenario},
	{"a machine is reverted while another node is cut off", false, (*simulation).rollbackDuringPartitionScenario},
	{"a non-voter returns to an idle cluster, and a voter dies", true, (*simulation).idleCrashScenario},
	{"a waiter's sidecar dies, and the caller gives up elsewhere", false, (*simulation).abandonedWaitScenario},
	{"a leader has not noticed its successor", false, (*simulation).unnoticedSuccessorScenario},
	{"clients close free locks early", false, (*simulation).halfCloseScenario},
}

// pickScenarios chooses the scenarios for one simulation.
func (s *simulation) pickScenarios() (chosen []scenario) {
	all := slices.Concat(scenarios, persistentFaultScenarios)
	for _, k := range s.rng.Perm(len(all)) {
		if strings.Contains(all[k].name, *simScenarioFlag) && (s.nonVoters > 0 || !all[k].needsNonVoter) {
			chosen = append(chosen, all[k])
		}
	}
	return chosen[:min(len(chosen), 1+s.rng.IntN(2))]
}

// runScenario waits for a stable cluster, runs a scenario, and checks that the cluster serves afterward.
func (s *simulation) runScenario(sc scenario) {
	s.restartAllExcept(nil)
	if !s.mustServe("before a scene", 30*time.Second) || !s.waitForStableCluster(20*time.Second) {
		return
	}
	if sc.needsNonVoter && len(s.committedConfig().Servers) == simVoters {
		return // after a recovery, too few nodes may be running
	}
	s.tracef("scene: %s", sc.name)
	s.stats.add("scene: "+sc.name, 1)
	defer s.startReaders(500 * time.Millisecond)()
	sc.run(s)
	s.reapFailedHosts()
	if !s.cluster.t.Failed() && s.mustServe("after a scene", 30*time.Second) {
		s.restartAllExcept(nil)
	}
}

// waitForStableCluster waits until all members are running and the cluster has the desired numbers of voters and
// non-voters. It returns false on timeout.
func (s *simulation) waitForStableCluster(limit time.Duration) bool {
	for begin := time.Now(); time.Since(begin) < limit; time.Sleep(50 * time.Millisecond) {
		s.reapFailedHosts()
		c, alive := s.committedConfig(), s.intactAndReachable()
		stable := replica.CountVoters(c) == simVoters && len(c.Servers) >= min(simVoters+s.nonVoters, len(alive)) &&
			s.cluster.leader() != nil
		for _, server := range c.Servers {
			stable = stable && alive[server.ID]
		}
		if stable {
			time.Sleep(2 * membership.PromotionStablePeriod) // otherwise a non-voter does not count as caught up
			return true
		}
	}
	return false
}

// membersByRole returns the leader, the other voters and the non-voters. Both lists are in random order.
func (s *simulation) membersByRole() (leader *simHost, others, nonVoters []*simHost) {
	c, l := s.committedConfig(), s.cluster.leader()
	for _, k := range s.rng.Perm(len(s.hosts)) {
		switch b := s.hosts[k]; {
		case b.testHost == l:
			leader = b
		case replica.IsVoter(c, b.id):
			others = append(others, b)
		case replica.ContainsServer(c, b.id):
			nonVoters = append(nonVoters, b)
		}
	}
	return leader, others, nonVoters
}

// makeUnreachable either crashes or partitions a host. Neither closes its connections.
func (s *simulation) makeUnreachable(b *simHost) {
	if s.rng.IntN(2) == 0 {
		b.powerCut()
		return
	}
	s.tracef("%s is cut off", b.name)
	s.partition(b)
}

// randomBetween returns a random duration between from and to, in whole milliseconds.
func (s *simulation) randomBetween(from, to time.Duration) time.Duration {
	return from + time.Duration(s.rng.Int64N(int64((to-from)/time.Millisecond)))*time.Millisecond
}

// lossDuringReplacementScenario loses a voter, and then loses another member at about the time that the cluster
// replaces the first.
func (s *simulation) lossDuringReplacementScenario() {
	leader, others, nonVoters := s.membersByRole()
	if leader == nil || len(others) < 2 || len(nonVoters) == 0 {
		return
	}
	s.makeUnreachable(others[0])
	time.Sleep(s.randomBetween(4*time.Second, 5500*time.Millisecond))
	if s.rng.IntN(4) == 0 {
		time.Sleep(s.randomBetween(0, 3*time.Second))
	}
	s.makeUnreachable(nonVoters[0])
	time.Sleep(s.randomBetween(time.Second, 10*time.Second))
}

// removalAfterCrashScenario loses a voter, and then has an administrator remove another voter that is running.
func (s *simulation) removalAfterCrashScenario() {
	leader, others, _ := s.membersByRole()
	if leader == nil || len(others) < 2 {
		return
	}
	s.makeUnreachable(others[0])
	time.Sleep(s.randomBetween(0, 2*time.Second))
	err := leader.testHost.runningNode().RemoveMember(timeoutCtx(20*time.Second), string(others[1].id))
	s.tracef("remove %s: %v", others[1].name, err)
	time.Sleep(s.randomBetween(0, 5*time.Second))
}

// staleVoterScenario replaces a voter while another one is unreachable. Then the leader crashes, and the unreachable
// voter returns with an old configuration.
func (s *simulation) staleVoterScenario() {
	leader, others, nonVoters := s.membersByRole()
	if leader == nil || len(others) < 2 || len(nonVoters) == 0 {
		return
	}
	s.makeUnreachable(others[0])
	err := others[1].testHost.runningNode().Leave(timeoutCtx(15 * time.Second))
	s.tracef("%s has left: %v", others[1].name, err)
	others[1].shutDown()
	time.Sleep(s.randomBetween(0, 10*time.Second))
	if c := s.committedConfig(); !replica.IsVoter(c, others[0].id) || !replica.IsVoter(c, nonVoters[0].id) {
		return
	}
	leader.powerCut()
	s.heal()
	others[0].ensureRunning()
}

// rollbackDuringPartitionScenario commits entries on only two voters and then reverts one of them to a VM snapshot
// that predates those entries. The other one crashes, and the third voter returns.
func (s *simulation) rollbackDuringPartitionScenario() {
	b := s.backUpVoterDisk()
	leader, others, _ := s.membersByRole()
	if b == nil || leader == nil || leader == b || len(others) < 2 {
		return
	}
	third := others[0]
	if third == b {
		third = others[1]
	}
	s.partition(third)
	s.writeEntries(leader, 1+s.rng.IntN(5))
	time.Sleep(s.randomBetween(0, 2*time.Second))
	if !s.mayLoseDisk(b) {
		return
	}
	b.powerCut()
	leader.powerCut()
	s.heal()
	b.rollBackDisk(s.rng.IntN(4) > 0)
	time.Sleep(s.randomBetween(time.Second, 8*time.Second))
	s.reapFailedHosts()
	leader.ensureRunning()
}

// idleCrashScenario makes a non-voter miss a leadership transfer and the entries after it. The non-voter returns to
// an idle cluster, and then a voter crashes.
func (s *simulation) idleCrashScenario() {
	_, _, nonVoters := s.membersByRole()
	if len(nonVoters) == 0 {
		return
	}
	s.partition(nonVoters[0])
	if l := s.cluster.leader(); l != nil {
		l.runningNode().replica.Instance().Raft.LeadershipTransfer()
	}
	for range 1 + s.rng.IntN(5) {
		time.Sleep(1500 * time.Millisecond)
		if leader, _, _ := s.membersByRole(); leader != nil {
			s.writeEntries(leader, 10+s.rng.IntN(20))
		}
	}
	time.Sleep(s.randomBetween(0, 5*time.Second))
	s.heal()
	time.Sleep(s.randomBetween(0, 10*time.Second))
	s.mustReplaceVoter()
}

// writeEntries appends log entries without leaving any lock held.
func (s *simulation) writeEntries(b *simHost, n int) {
	for range n {
		name := fmt.Sprintf("write-%d", time.Now().UnixNano())
		if out, err := b.testHost.runningNode().Acquire(timeoutCtx(5*time.Second), lockCommand("write", name, time.Hour, 1), 0); err != nil ||
			out.Code != lease.OK {
			return
		}
		if _, err := b.testHost.runningNode().Do(timeoutCtx(5*time.Second), lease.Command{Op: lease.OpRelease, Kind: lease.KindLock,
			Name: "write", Lease: lockCommand("write", name, 0, 1).Lease}); err != nil {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

func (s *simulation) newClient(name string) *testClient {
	return &testClient{cluster: s.cluster, history: s.history, name: fmt.Sprintf("%s-%d", name, time.Since(s.startedAt)/time.Millisecond),
		rng: rand.New(rand.NewPCG(s.rng.Uint64(), 1))}
}

// abandonedWaitScenario has a client wait on a sidecar that crashes. The client retries on other sidecars until it
// receives wait_timeout or gives up. Then the lock is released.
func (s *simulation) abandonedWaitScenario() {
	c := s.newClient("elsewhere")
	holder := lease.Command{Op: lease.OpAcquire, Kind: lease.KindLock, Name: c.name, Lease: c.newLeaseID(), TTL: time.Minute,
		HolderLimit: 1}
	if got := c.send(holder, 0, 0); got.err != nil {
		return
	}
	waiter := holder
	waiter.Lease, waiter.TTL = c.newLeaseID(), s.randomBetween(5*time.Second, 30*time.Second)
	if s.rng.IntN(2) == 0 {
		waiter.Round = &onlyRound
	}
	b := s.randomRunningHost()
	first := make(chan *clientOp, 1)
	go func() { first <- c.sendVia(b.testHost, b.testHost.runningNode(), waiter, 10*time.Second, 0) }()
	time.Sleep(s.randomBetween(time.Millisecond, 500*time.Millisecond))
	b.powerCut()
	<-first
	for range s.rng.IntN(5) {
		got := c.send(waiter, s.randomBetween(0, 2*time.Second), 0)
		if got.err == nil && got.out.State == lease.ClaimHolding {
			return
		}
		if got.code() == lease.WaitTimeout {
			s.mustBeDequeued(c, waiter, b.name)
		}
		if got.code() != CodeOutcomeUnknown {
			break
		}
	}
	s.recordAbandoned(waiter)
	if !s.mustServe("before the holder releases", 30*time.Second) {
		return
	}
	releasedAt := time.Now()
	for range 10 { // the Raft leader may have been lost
		if got := c.send(lease.Command{Op: lease.OpRelease, Kind: holder.Kind, Name: holder.Name, Lease: holder.Lease}, 0,
			0); got.err == nil {
			break
		}
	}
	if s.handedOffToCrashedHost(waiter.Lease, b.testHost.name, releasedAt.Add(-time.Second)) {
		time.Sleep(waiter.TTL) // guarantee 5 allows this
	}
	s.mustBeFree()
}

// mustBeDequeued checks, by requesting the held lock with another lease, that the queue is empty after its only
// waiter has received wait_timeout. The exception is a request through the crashed host that arrives even later.
func (s *simulation) mustBeDequeued(c *testClient, waiter lease.Command, crashedHost string) {
	other := waiter
	other.Lease, other.Round = c.newLeaseID(), nil
	got := c.send(other, 0, 0)
	if got.err != nil || got.out.State == lease.ClaimHolding || got.out.QueueLength == 0 {
		return
	}
	var timedOut, arrivedLate bool
	for _, e := range s.cluster.appliedLog.replay(nil).events {
		if e.Lease == waiter.Lease {
			arrivedLate = timedOut && e.Type == lease.EventQueued && e.ViaNode == crashedHost
			timedOut = e.EndReason == lease.ReasonWaitTimeout
		}
	}
	if !arrivedLate {
		s.errorf("STILL QUEUED: the wait for %s is over, and %d wait for it", waiter.Name, got.out.QueueLength)
	}
}

// halfCloseScenario has clients acquire free locks and half-close their connections, without any other fault.
func (s *simulation) halfCloseScenario() {
	for range 10 {
		s.acquireAndHalfClose(s.newClient("early"))
	}
}

// partition disconnects a host from all others until the network is healed.
func (s *simulation) partition(b *simHost) {
	s.mu.Lock()
	b.partitionedSince = time.Now()
	s.mu.Unlock()
	s.cluster.isolate(b.testHost)
}

// reconnect undoes partition.
func (s *simulation) reconnect(b *simHost) {
	s.mu.Lock()
	b.partitionedSince = time.Time{}
	s.mu.Unlock()
	for _, o := range s.cluster.otherHostNames(b.testHost) {
		s.cluster.net.Heal(b.name, o)
		s.cluster.net.Heal(o, b.name)
	}
}

// wasReachableWithin reports whether the host is up and connected, or was until less than window ago. The caller must
// hold h.sim.mu.
func (h *simHost) wasReachableWithin(window time.Duration) bool {
	return h.id != "" && (h.downSince.IsZero() || time.Since(h.downSince) < window) && (h.partitionedSince.IsZero() || time.Since(h.partitionedSince) < window)
}
