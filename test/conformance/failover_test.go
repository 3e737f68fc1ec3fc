//go:build e2e

package conformance

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

var long = flag.Bool("long", false, "also run the failover cases that wait for a long poll or a stream to time out")

// nodeFault is a column of the failover table.
type nodeFault string

const (
	nodeKilled nodeFault = "killed"
	nodeFrozen nodeFault = "frozen"
	nodeCutOff nodeFault = "cut off" // from its peers, but not from its clients
)

// failoverRequests has the rows of the failover table.
var failoverRequests = []struct {
	name         string
	library, cli func(*cell) // nil if that client has no such request
	slowWith     []nodeFault // these cells run only with -long
}{
	{name: "acquire", library: (*cell).testAcquire, cli: (*cell).testAcquire},
	{name: "release", library: (*cell).testRelease, cli: (*cell).testRelease},
	{name: "round", library: (*cell).testRoundResult, cli: (*cell).testRoundResult},
	{name: "read", library: (*cell).testRead, cli: (*cell).testReadCommands},
	{name: "watch", library: (*cell).testObserve, cli: (*cell).testWatchCommand,
		slowWith: []nodeFault{nodeFrozen, nodeCutOff}},
	{name: "watch-as-holder", library: (*cell).testObserveAsHolder,
		slowWith: []nodeFault{nodeKilled, nodeFrozen, nodeCutOff}},
}

// cliClient stands for the sidelock command among the languages.
var cliClient = language{name: "cli"}

// Each cell has its own process, because a request that moves a client's connection would do so for the others too.
// All cells of a fault share a cluster. They prepare one after another, and continue together once the node has failed.
func TestFailover_NodeInUseFails_RequestSucceedsThroughAnotherEntry(t *testing.T) {
	t.Parallel()
	faults := []nodeFault{nodeKilled, nodeFrozen, nodeCutOff}
	testcluster.RunConcurrentSubtests(t, faults, func(f nodeFault) string { return string(f) }, testFailoverColumn)
}

// testFailoverColumn runs the cells of a fault, and then repeats the late ones from their start, on a new cluster.
func testFailoverColumn(t *testing.T, fault nodeFault) {
	specs := failoverCells(t, fault)
	for attempt := 1; len(specs) > 0; attempt++ {
		col := &column{fault: fault, attempt: attempt, injected: make(chan struct{})}
		t.Run(fmt.Sprint("attempt ", attempt), func(t *testing.T) { col.run(t, specs) })
		specs = col.late
	}
}

// cellSpec describes a cell of the failover table.
type cellSpec struct {
	request  string
	language language
	test     func(*cell)
}

func failoverCells(t *testing.T, fault nodeFault) (specs []cellSpec) {
	clients := languages(t)
	if isSelected("go") { // the command uses the Go client
		clients = append(clients, cliClient)
	}
	for _, request := range failoverRequests {
		if slices.Contains(request.slowWith, fault) && !*long {
			continue
		}
		for _, l := range clients {
			test := request.library
			if l.name == cliClient.name {
				test = request.cli
			}
			if test != nil {
				specs = append(specs, cellSpec{request.name, l, test})
			}
		}
	}
	return specs
}

// run prepares the cells, injects the fault, and returns when all have finished.
func (col *column) run(t *testing.T, specs []cellSpec) {
	cluster := testcluster.StartWithLinks(t, 3, testcluster.StableLeaderFlag)
	leader := cluster.Leader()
	followers := cluster.NodesExcept(leader)
	col.failing, col.spare = followers[0], followers[1]

	var cells sync.WaitGroup
	defer cells.Wait()
	defer close(col.injected)
	for _, spec := range specs {
		prepared := make(chan struct{})
		signalPrepared := sync.OnceFunc(func() { close(prepared) })
		cells.Go(func() {
			defer signalPrepared() // the cell may fail early, or be excluded by -run
			t.Run(spec.request+"/"+spec.language.name, func(t *testing.T) {
				c := &cell{fixture: newFixture(t, nil, "", "http://"+leader.API), column: col, cellSpec: spec,
					name: spec.request + "-" + spec.language.name, signalPrepared: signalPrepared}
				c.list = c.newList()
				spec.test(c)
			})
		})
		<-prepared
	}
	switch col.fault {
	case nodeKilled:
		col.failing.Kill()
	case nodeFrozen:
		(&realSidecar{t, col.failing}).hang()
	case nodeCutOff:
		cluster.Links.Isolate(col.failing.Name)
	}
}

// column is what the cells of one fault share. The fault is permanent, so only the spare node can serve a request.
type column struct {
	fault          nodeFault
	attempt        int // counts from 1
	failing, spare *testcluster.Node
	injected       chan struct{} // closed once the node has failed

	mu   sync.Mutex
	late []cellSpec // see [cell.awaitInTime]
}

// cell tests one request of one client with one fault. Its competitor uses a third node.
type cell struct {
	*fixture
	*column
	cellSpec
	name           string // of its lock or election
	list           *orderedList
	signalPrepared func()
}

func (c *cell) isCLI() bool { return c.language.name == cliClient.name }

func (c *cell) newList() *orderedList { return startOrderedList(c.t, c.failing, c.spare) }

// awaitFault completes the cell's preparation. When it returns, the node has failed, and the client can reach the spare.
func (c *cell) awaitFault() {
	c.signalPrepared()
	<-c.injected
	c.list.allowFailover()
}

// awaitInTime is like [program.awaitUnlessOutage], and has the cell repeated after an outage. The failed node can take
// most of a client's timeout for outages, and a busy machine can delay the spare beyond the rest. Such a cell is late,
// which fails the test only in the last attempt.
func (c *cell) awaitInTime(p *program, task, event string) bool {
	c.t.Helper()
	if p.awaitUnlessOutage(c.attempt, task, event) {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.late = append(c.late, c.cellSpec)
	return false
}

func (c *cell) startProgram() *program { return start(c.t, c.language, c.list.env()) }

// startHolder starts a client whose task "holder" acquires the cell's lock. Each option is KEY=VALUE, as in the command
// lock. The TTL is long, so that no renewal moves the client, and no expiry frees the lock.
func (c *cell) startHolder(options ...string) *program {
	var p *program
	if c.isCLI() {
		flags := []string{fmt.Sprintf("--ttl=%ds", longTTL)}
		for _, option := range options {
			flags = append(flags, "--"+strings.ReplaceAll(option, "_", "-"))
		}
		p = startRunCommand(c.t, c.list, c.name, flags...)
	} else {
		p = c.startProgram()
		p.send("lock", "holder", c.name, "-", longTTL, strings.Join(options, " "))
	}
	p.await("holder", "acquired")
	return p
}

func (c *cell) testAcquire() {
	var p *program
	if c.isCLI() {
		c.awaitFault()
		p = c.startHolder()
	} else {
		p = c.startProgram()
		p.acquire("connect", c.name, longTTL)
		p.finish("connect")
		c.awaitFault()
		p.send("lock", "holder", c.name, "-", longTTL)
		if !c.awaitInTime(p, "holder", "acquired") {
			return
		}
	}
	c.startCompetitor(p, "holder", c.name, false)
	if s := c.lockState(c.name); len(s.Holders) != 1 || s.Holders[0].Token != p.token("holder") || len(s.Queue) != 1 {
		c.t.Errorf("the lock is %+v, want only the token %d and the competitor", s, p.token("holder"))
	}
	p.finish("holder")
	p.wantStoppedBeforeNextGrant("holder")
}

// A node that is cut off still responds to keepalives, so only the release itself shows that the client must move.
func (c *cell) testRelease() {
	p := c.startHolder()
	c.startCompetitor(p, "holder", c.name, false)
	c.awaitFault()
	p.send("finish", "holder")
	p.await("holder", "stopped")
	inTime := c.awaitInTime(p, "holder", "done") && c.awaitInTime(p, "holder", competitorGranted)
	if inTime || p.count("holder", competitorGranted) > 0 { // being late does not excuse an overlap
		p.wantStoppedBeforeNextGrant("holder")
	}
}

// The round has an attempt left, so a second machine would run it again if the result of the first were lost.
func (c *cell) testRoundResult() {
	p := c.startHolder("round=monday", "job=report", "max_attempts=2")
	second := make(chan error, 1)
	go func() {
		round := client.RoundOptions{Name: "monday", Job: "report", MaxAttempts: 2}
		_, err := c.competitor.Lock(c.t.Context(), c.name, client.LockOptions{TTL: longTTL * time.Second, Round: round})
		second <- err
	}()
	c.awaitQueueLength(c.name, 1)
	c.awaitFault()
	p.finish("holder")
	c.awaitQueueLength(c.name, 0)
	if err := <-second; !errors.Is(err, client.ErrRoundDone) {
		c.t.Errorf("the second machine's acquire returned %v, want %v", err, client.ErrRoundDone)
	}
	if r := c.lockState(c.name).Round; r == nil || r.State != "done" {
		c.t.Errorf("the round is %+v, want it to be done", r)
	}
	p.wantCount("holder", "acquired", 1)
}

// These are the owners and values of the leaders of a cell's election. The failed node never learns of the second.
func (c *cell) oldLeader() string { return "old-" + c.name }
func (c *cell) newLeader() string { return "new-" + c.name }

// electOldLeader returns a function that replaces that leader with the new one.
func (c *cell) electOldLeader() (replace func()) {
	elect := func(name string) (lease string) {
		var grant api.LeaseGrant
		c.do(http.MethodPost, "/v1/leases", url.Values{"ttl": {"1h"}, "owner": {name}}, &grant)
		c.do(http.MethodPost, "/v1/elections/"+c.name, url.Values{"lease": {grant.Lease}, "value": {name}}, new(any))
		return grant.Lease
	}
	old := elect(c.oldLeader())
	return func() {
		c.do(http.MethodDelete, "/v1/leases/"+old, nil, new(any))
		elect(c.newLeader())
	}
}

func (c *cell) testRead() {
	replaceLeader := c.electOldLeader()
	p := c.startProgram()
	p.send("leader", "before", c.name)
	p.wantArg("before", "leader", c.oldLeader())
	c.awaitFault()
	replaceLeader()
	p.send("leader", "after", c.name)
	if c.awaitInTime(p, "after", "leader") {
		p.wantArg("after", "leader", c.newLeader())
	}
}

// The commands run again once the node knows that it is cut off, because they could then show its last known state.
func (c *cell) testReadCommands() {
	replaceLeader := c.electOldLeader()
	c.awaitFault()
	replaceLeader()
	var commands sync.WaitGroup
	defer commands.Wait()
	startCommands := func() {
		for _, command := range []string{"leader " + c.name, "show " + c.name, "elections", "elections --output json"} {
			commands.Go(func() { c.wantNewLeaderInOutput(command) })
		}
	}
	startCommands()
	if c.fault != nodeCutOff {
		return
	}
	node := newFixture(c.t, nil, "", "http://"+c.failing.API)
	testenv.Eventually(c.t, "the node to notice that it is cut off", func() bool {
		var cluster api.Cluster
		node.do(http.MethodGet, "/v1/cluster", nil, &cluster)
		return cluster.Health.State == "unavailable"
	})
	startCommands()
}

// wantNewLeaderInOutput runs a one-shot command. These have short timeouts, which a busy machine can exceed, so it
// repeats a command that fails. Each attempt starts on the failed node again.
func (c *cell) wantNewLeaderInOutput(command string) {
	for attempt := 1; ; attempt++ {
		list := c.newList()
		list.allowFailover()
		cmd := exec.CommandContext(c.t.Context(), testcluster.Binary(), strings.Fields(command)...)
		cmd.Env = list.env()
		out, err := cmd.CombinedOutput()
		if err == nil && strings.Contains(string(out), c.newLeader()) {
			return
		}
		if isLastAttempt(attempt) {
			c.t.Errorf("sidelock %s does not show the leader %s (error: %v):\n%s", command, c.newLeader(), err, out)
			return
		}
		c.t.Logf("trying sidelock %s again, because the machine may be busy (error: %v):\n%s", command, err, out)
	}
}

// watchTimeout includes the time for which a long poll or a stream may be silent.
const watchTimeout = testenv.Timeout + 40*time.Second

func (c *cell) testObserve() { c.wantObserverToMove(c.startProgram()) }

// The lock moves the client while a long poll is pending. The next poll must not reuse the old connection.
func (c *cell) testObserveAsHolder() {
	p := c.startProgram()
	p.acquire("holder", c.name, 2*ttl)
	c.wantObserverToMove(p)
}

func (c *cell) wantObserverToMove(p *program) {
	replaceLeader := c.electOldLeader()
	p.send("observe", "observer", c.name)
	p.wantArg("observer", "leader", c.oldLeader())
	c.awaitFault()
	replaceLeader()
	testcluster.Eventually(c.t, watchTimeout, "the new leader", func() error {
		if l, _ := p.find("observer", "leader"); l.arg != c.newLeader() {
			return fmt.Errorf("the observer has last reported %v", l)
		}
		return nil
	})
	// A dying process may accept one more connection, which costs the client no time.
	if n := c.list.failedReads.Load(); n > 1 && c.fault != nodeKilled {
		c.t.Errorf("the observer moved after %d failed requests, want 1", n)
	}
}

func (c *cell) testWatchCommand() {
	replaceLeader := c.electOldLeader()
	p := startCommand(c.t, c.list, "watcher", "watch", "--prefix", c.name, "--output", "json")
	awaitOutput := func(text string) {
		testcluster.Eventually(c.t, watchTimeout, "an event with "+text, func() error {
			p.mu.Lock()
			defer p.mu.Unlock()
			hasText := func(l outputLine) bool { return strings.Contains(l.task+l.event+l.arg, text) }
			if !slices.ContainsFunc(p.lines, hasText) {
				return fmt.Errorf("the output is %v", p.lines)
			}
			return nil
		})
	}
	awaitOutput(c.oldLeader())
	c.awaitFault()
	replaceLeader()
	awaitOutput(c.newLeader())
	// A node that is cut off ends the stream, and gives its reason only in the response to the next request.
	if n := c.list.failedReads.Load(); n > 0 && c.fault == nodeFrozen {
		c.t.Errorf("after its stream had timed out, the command sent %d more requests to the same node", n)
	}
}

// startCommand runs sidelock as a program. When it exits, the task reports "done", or "exited" with the exit code.
func startCommand(t *testing.T, list *orderedList, task string, args ...string) *program {
	p := start(t, language{cliClient.name, append([]string{testcluster.Binary()}, args...)}, list.env())
	go func() {
		switch state, err := p.cmd.Process.Wait(); {
		case err != nil: // the test has finished, and its cleanup has waited for the process
		case state.Success():
			_, _ = fmt.Fprintln(p.output, task, "done")
		default:
			_, _ = fmt.Fprintln(p.output, task, "exited", state.ExitCode())
		}
	}()
	return p
}

// startRunCommand starts `sidelock run` with a job that behaves like the task "holder" of a conformance program.
func startRunCommand(t *testing.T, list *orderedList, lock string, flags ...string) *program {
	const job = `trap 'echo holder stopped' EXIT; trap 'exit 1' TERM; echo holder acquired $FENCING_TOKEN; read -r _`
	args := slices.Concat([]string{"run", lock}, flags, []string{"--", "sh", "-c", job})
	return startCommand(t, list, "holder", args...)
}

// Five voters tolerate the loss of two, such as those of one zone. The job starts on one of the two, and tries the
// other next. The first attempt has the TTL that docs/concepts/failures.md recommends, and later ones allow for a busy
// machine.
func TestFailover_TwoOfFiveVotersCutOff_RunKeepsLock(t *testing.T) {
	t.Parallel()
	requireLanguage(t, "go", "sh") // the command uses the Go client
	const recommendedTTL = 30 * time.Second
	for attempt, lost := 1, true; lost && !t.Failed(); attempt++ {
		lost = false
		t.Run(fmt.Sprint("attempt ", attempt), func(t *testing.T) {
			lost = !runJobDuringZoneOutage(t, time.Duration(attempt)*recommendedTTL)
			if lost && isLastAttempt(attempt) {
				t.Error("the job lost its lock, although its list has a healthy entry")
			} else if lost {
				t.Log("trying again, because the machine may be busy: the job lost its lock")
			}
		})
	}
}

// runJobDuringZoneOutage reports whether the job kept its lock. It fails the test if the job overlaps with the next
// holder.
func runJobDuringZoneOutage(t *testing.T, jobTTL time.Duration) (kept bool) {
	cluster := testcluster.StartWithLinks(t, 5, "--voters", "5")
	leader := cluster.Leader()
	zone := cluster.NodesExcept(leader)[:2]
	f := newFixture(t, nil, "", "http://"+leader.API)
	list := startOrderedList(t, zone[0], zone[1], leader)
	p := startRunCommand(t, list, "job", "--ttl", jobTTL.String())
	token := p.token("holder")
	f.startCompetitor(p, "holder", "job", false)

	for _, n := range zone {
		cluster.Links.Isolate(n.Name)
	}
	list.allowFailover()
	testcluster.Eventually(t, testenv.Timeout+jobTTL, "the job to move or to stop", func() error {
		var connected api.ClientList
		f.do(http.MethodGet, "/v1/clients", nil, &connected)
		isJob := func(c api.ConnectedClient) bool { return c.Token != nil && *c.Token == token }
		if !slices.ContainsFunc(connected.Clients, isJob) && p.count("holder", "stopped") == 0 {
			return fmt.Errorf("the clients of the healthy node are %+v", connected.Clients)
		}
		return nil
	})
	_, _ = fmt.Fprintln(p.input, "finish") // the job may have been terminated
	testenv.Eventually(t, "the command to exit", func() bool {
		return p.count("holder", "done")+p.count("holder", "exited") > 0
	})
	if kept = p.count("holder", "done") > 0; !kept {
		p.wantArg("holder", "exited", "76")
	}
	p.wantStoppedBeforeNextGrant("holder")
	return kept
}
