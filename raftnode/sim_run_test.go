package raftnode

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/simnet"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// simulation is one randomized run of a cluster under faults, determined by a seed.
type simulation struct {
	cluster            *testCluster
	seed               uint64
	rng                *rand.Rand // for the main goroutine
	stats              *simStats
	history            *clientHistory // since the last recovery
	hosts              []*simHost
	recoveredClusterID string      // set by the last recovery
	needsRecovery      bool        // a disk was lost while the cluster shrank to voters that are all needed
	nonVoters          int         // desired number
	jobs               chan func() // faults for the main goroutine, one at a time
	startedAt          time.Time
	done               chan struct{}  // closed when the simulation finishes
	adminOps           sync.WaitGroup // in-flight RemoveMember and Leave calls

	mu             sync.Mutex
	pendingFaults  []*scheduledFault
	trace          []string
	abandoned      []lease.Command               // acquires whose clients never received a grant
	configOrigins  map[string]configOrigin       // keyed by the formatted configuration
	committed      raft.Configuration            // the latest committed configuration
	committedIndex uint64                        // its index
	latestConfigs  map[string]raft.Configuration // the last configuration in each host's log
	wipedAt        map[raft.ServerID]time.Time   // when each wiped node went down
}

// simHost is a host in a simulation.
type simHost struct {
	*testHost
	sim              *simulation
	id               raft.ServerID // of its last node; sim.mu guards this, the two times, rolledBack and obsolete
	hasLog           bool          // its disk has a log
	appliedLog       *appliedLog   // of its last node's cluster
	downSince        time.Time     // zero while it is up
	everStarted      bool
	rolledBack       bool      // its disk was rolled back and has not been wiped since
	obsolete         bool      // it belongs to a replaced cluster
	partitionedSince time.Time // zero while it is connected
	stallNextWrite   atomic.Bool
	backup           *diskBackup // a copy of its disk
}

// configOrigin records when a configuration was created and which nodes were alive then.
type configOrigin struct {
	at    time.Time
	alive map[raft.ServerID]bool
}

const (
	simVoters     = 3
	simExtraHosts = 4 // hosts that start later, if at all
)

func newSimulation(t *testing.T, root string, seed uint64, sum *simStats) *simulation {
	rng := rand.New(rand.NewPCG(seed, 1))
	tc := &testCluster{t: t, net: simnet.New(), root: root, timing: []Timing{FastTiming, LANTiming}[rng.IntN(2)], appliedLog: newAppliedLog(t)}
	nonVoters := []int{0, 1, 1}[rng.IntN(3)]
	if *simScenarioFlag != "" {
		nonVoters = 0 // a non-voter would replace the member that some scenarios need
		if slices.ContainsFunc(slices.Concat(scenarios, persistentFaultScenarios), func(sc scenario) bool {
			return sc.needsNonVoter && strings.Contains(sc.name, *simScenarioFlag)
		}) {
			nonVoters = 1
		}
	}
	threshold, trailing := []uint64{1, 8, 32}[rng.IntN(3)], []uint64{1, 16}[rng.IntN(2)]
	tc.tune = func(c *raft.Config) {
		c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Second, threshold, trailing
	}
	s := &simulation{cluster: tc, seed: seed, rng: rng, stats: sum, history: newHistory(), nonVoters: nonVoters, jobs: make(chan func(), 1000),
		startedAt: time.Now(), done: make(chan struct{}),
		configOrigins: map[string]configOrigin{}, latestConfigs: map[string]raft.Configuration{}, wipedAt: map[raft.ServerID]time.Time{}}
	size := simVoters + nonVoters + rng.IntN(2)
	diskSeed := seed
	for i := range size + simExtraHosts {
		diskSeed = testenv.NextSeed(diskSeed)
		name := fmt.Sprintf("n%d", i+1)
		b := &simHost{sim: s, appliedLog: tc.appliedLog, downSince: time.Now()}
		b.testHost = &testHost{cluster: tc, name: name, clock: newSkewedClock(1 + 0.001*float64(i%3-1)), dir: filepath.Join(root, name),
			fatalErrs: make(chan error, 8)}
		b.configure = func(c *Config) {
			c.BootstrapExpect, c.MaxVoters, c.NonVoters = simVoters, simVoters, nonVoters
			if c.JoinOnly = s.isBootstrapped(); !c.JoinOnly {
				c.JoinAddrs = peerAddresses(tc.hosts[:size])
			}
			if b.backup != nil && b.backup.sameProcess {
				c.instanceID = b.backup.instance
			}
		}
		b.configureDeps, b.serve, b.disk = b.installHooks, b.serveAPI, newSimDisk(diskSeed)
		tc.hosts = append(tc.hosts, b.testHost)
		s.hosts = append(s.hosts, b)
	}
	s.tracef("%d sidecars, %d non-voters wanted, timing %s, snapshots after %d entries, %d kept", size, nonVoters, tc.timing.Name,
		threshold, trailing)
	s.heal()
	for _, b := range s.hosts[:size] {
		b.ensureRunning()
	}
	return s
}

func peerAddresses(hosts []*testHost) (all []string) {
	for _, h := range hosts {
		all = append(all, h.addr())
	}
	return all
}

func (s *simulation) isBootstrapped() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.committed.Servers) > 0
}

// run executes the simulation. It plays scenarios and phases of fault injection, each of the latter followed by a
// heal phase in which the cluster must serve.
func (s *simulation) run() {
	go s.watchConfigurations()
	s.mustServe("at the start", 30*time.Second)
	nemesisPhase := func() { s.runNemesisPhase(time.Duration(6+s.rng.IntN(12)) * time.Second) }
	chosen := s.pickScenarios()
	scenarioPhase := func() { s.runScenario(chosen[s.rng.IntN(len(chosen))]) }
	for range 2 + s.rng.IntN(2) {
		phases, kind := []func(){nemesisPhase, s.runHealPhase}, s.rng.IntN(8)
		if *simScenarioFlag != "" {
			kind = 2
		}
		switch kind {
		case 0:
			phases = []func(){func() { s.backUpVoterDisk() }, nemesisPhase, s.runHealPhase}
		case 1:
			phases = []func(){s.recoverCluster, nemesisPhase, s.runHealPhase}
		case 2, 3, 4, 5:
			phases = []func(){scenarioPhase, scenarioPhase, scenarioPhase}
		}
		for _, phase := range phases {
			if phase(); s.cluster.t.Failed() || s.needsRecovery {
				return
			}
		}
	}
	s.restartOldMembers()
	s.checkHistory()
	s.stats.add("histories", 1)
	s.stats.add("snapshots loaded", s.cluster.restores)
}

// checkHistory checks the responses that clients received against the log.
func (s *simulation) checkHistory() {
	s.stats.add("leadership transfers", s.history.check(s.cluster.t, s.cluster.appliedLog).transfers)
	s.stats.add("calls", len(s.history.calls))
	for _, e := range s.cluster.appliedLog.replay(nil).events {
		if e.Type == lease.EventClientSilent {
			s.stats.add("silent holders replaced", 1)
		}
	}
}

// runNemesisPhase runs clients while it injects random faults.
func (s *simulation) runNemesisPhase(length time.Duration) {
	until := time.Now().Add(length)
	s.scheduleFaults(length)
	defer s.startReaders(100 * time.Millisecond)()
	var clients sync.WaitGroup
	for i := range 5 {
		c := s.newClient(fmt.Sprint("c", i))
		clients.Go(func() { s.runClient(c, until) })
	}
	finish := s.startPrograms(until)
	for timer := time.After(length); timer != nil; {
		select {
		case job := <-s.jobs:
			job()
		case <-timer:
			timer = nil
		}
	}
	s.cancelFaults()
	s.reapFailedHosts()
	s.restartAllExcept(s.pickHostsToCrash())
	s.mustServe("after a storm", 30*time.Second)
	clients.Wait()
	finish()
	s.adminOps.Wait()
	s.restartHostsThatLeft()
}

// restartHostsThatLeft closes the nodes whose Leave returned after fault injection had stopped, as the server would. A last
// voter that kept running would reject every other node, because it has dissolved the cluster.
func (s *simulation) restartHostsThatLeft() {
	for _, b := range s.hosts {
		if n := b.testHost.runningNode(); n != nil && n.self.Leaving.Load() {
			b.shutDown()
			b.ensureRunning()
		}
	}
}

// shutdown stops every node and prints the trace if the simulation failed.
func (s *simulation) shutdown() {
	close(s.done)
	s.cancelFaults()
	s.adminOps.Wait()
	if s.cluster.t.Failed() || *simOnceFlag {
		s.mu.Lock()
		s.cluster.t.Logf("trace:\n%s", strings.Join(s.trace, "\n"))
		s.mu.Unlock()
	}
	s.cluster.shutdown()
	time.Sleep(2 * time.Hour) // fake time stops when this goroutine exits, and clients retry releases for an hour
}

// tracef adds a line to the trace.
func (s *simulation) tracef(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trace = append(s.trace, fmt.Sprintf("%9.3f ", time.Since(s.startedAt).Seconds())+fmt.Sprintf(format, args...))
}

func (s *simulation) errorf(format string, args ...any) {
	s.tracef("FAILED: "+format, args...)
	s.cluster.t.Errorf(format, args...)
}

// mustServe checks that a free lock is granted within the limit. If the voters that are needed are unreachable, it
// restarts all hosts and checks again, unless the cluster needs a recovery.
func (s *simulation) mustServe(when string, limit time.Duration) bool {
	if s.waitForGrant(when, limit) || s.restartIfQuorumLossExcused() && s.waitForGrant(when, limit) {
		return true
	}
	if s.needsRecovery {
		s.tracef("given up: a disk was lost while the cluster shrank")
		s.stats.add("shrunk and lost", 1)
		return false
	}
	s.reapFailedHosts() // a node's fatal error is more informative
	s.errorf("STUCK: %s no lock is granted for %v\n%s\n%s", when, limit, s.describeHosts(), bubbleStacks())
	return false
}

// bubbleStacks returns the stacks of the goroutines in this simulation's bubble. It omits the others, because another
// simulation may be running in the same process.
func bubbleStacks() string {
	all := make([]byte, 64<<20)
	all = all[:runtime.Stack(all, true)]
	own, rest, _ := strings.Cut(string(all), "\n\n")
	_, bubble, _ := strings.Cut(strings.SplitN(own, "\n", 2)[0], "synctest ")
	stacks := []string{own}
	for stack := range strings.SplitSeq(rest, "\n\n") {
		if strings.Contains(strings.SplitN(stack, "\n", 2)[0], bubble) {
			stacks = append(stacks, stack)
		}
	}
	return strings.Join(stacks, "\n\n")
}

func (s *simulation) waitForGrant(when string, limit time.Duration) bool {
	begin := time.Now()
	for time.Since(begin) < limit {
		b := s.hosts[s.rng.IntN(len(s.hosts))]
		n := b.testHost.runningNode()
		if n == nil || b.obsolete {
			time.Sleep(time.Millisecond)
			continue
		}
		name := fmt.Sprintf("probe-%d", time.Now().UnixNano())
		out, err := n.Acquire(timeoutCtx(2*time.Second), lockCommand(name, name, time.Second, 1), 0)
		if err == nil && out.State == lease.ClaimHolding {
			s.tracef("serves %s, after %v", when, time.Since(begin))
			return true
		}
		time.Sleep(20 * time.Millisecond)
	}
	return false
}
