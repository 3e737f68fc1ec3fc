//go:build e2e

package schedulers

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

var minTicks = flag.Int("ticks", 100, "repeat the faults until each scheduler has run this many ticks")

const (
	periodMillis = 200
	outageTicks  = 20 // more than the number of rounds that the cluster retains
)

// application is a scheduler with one replica on each node.
type application struct {
	*workspace
	name     string
	args     []string
	nodes    []*testcluster.Node
	replicas [3]*process
	killed   []int // process IDs
	first    int64 // the first tick that all replicas saw; alone, APScheduler skips ticks while its job runs
}

func startApplication(w *workspace, nodes []*testcluster.Node, name string, args ...string) *application {
	w.env = append(w.env, fmt.Sprint("PERIOD_MS=", periodMillis))
	a := &application{workspace: w, name: name, args: args, nodes: nodes}
	for i := range a.replicas {
		a.restartReplica(i)
	}
	return a
}

func (a *application) restartReplica(i int) {
	if old := a.replicas[i]; old != nil {
		old.kill()
		a.killed = append(a.killed, old.cmd.Process.Pid)
	}
	a.replicas[i] = a.start(append(serverEnv(a.nodes[i]), fmt.Sprint("REPLICA=", i)), *python, a.args...)
}

// crashDuringTick kills and restarts the replica that runs the next tick.
func (a *application) crashDuringTick() {
	a.writeFile("crash", "")
	testenv.Eventually(a.t, "a replica crashes", func() bool {
		return slices.ContainsFunc(a.replicas[:], (*process).exited)
	})
	a.restartReplica(slices.IndexFunc(a.replicas[:], (*process).exited))
}

// journal summarizes the file that testdata/journal.py writes. Ticks are numbered from the Unix epoch.
type journal struct {
	ran         map[int64]bool
	ready       map[int]bool  // by process ID
	lastStarted map[int]int64 // by process ID
}

// readJournal fails the test if a tick has run twice.
func (a *application) readJournal() journal {
	j := journal{ran: map[int64]bool{}, ready: map[int]bool{}, lastStarted: map[int]int64{}}
	data, _ := os.ReadFile(filepath.Join(a.dir, "journal")) // it is missing until the first event
	for line := range strings.Lines(string(data)) {
		var event string
		var tick int64
		var pid int
		if _, err := fmt.Sscan(line, &event, &tick, &pid); err != nil {
			continue // the line is still being written
		}
		switch event {
		case "ready":
			j.ready[pid] = true
		case "starting":
			j.lastStarted[pid] = tick
		case "ran":
			if j.ran[tick] {
				a.t.Fatalf("%s: tick %d ran twice", a.name, tick)
			}
			j.ran[tick] = true
		}
	}
	return j
}

func (a *application) awaitRuns(count int) {
	testcluster.EventuallyWithSlowPoll(a.t, testenv.Timeout, a.name+" runs ticks", func() error {
		j := a.readJournal()
		starting := slices.ContainsFunc(a.replicas[:], func(p *process) bool { return !j.ready[p.cmd.Process.Pid] })
		if starting || len(j.ran) < count {
			return fmt.Errorf("%d of %d ticks have run; ready processes: %v", len(j.ran), count, j.ready)
		}
		return nil
	})
}

// awaitAllTicks waits until every tick up to now has run, except the last one that each killed replica started. It
// returns how many of those were lost.
func (a *application) awaitAllTicks() (lost int) {
	a.awaitRuns(1)
	last := time.Now().UnixMilli()/periodMillis + 1
	a.first = cmp.Or(a.first, last)
	testcluster.EventuallyWithSlowPoll(a.t, testenv.Timeout, a.name+" runs every tick", func() error {
		j := a.readJournal()
		lost = 0
		for tick := a.first; tick <= last; tick++ {
			if j.ran[tick] {
				continue
			}
			if !slices.ContainsFunc(a.killed, func(pid int) bool { return j.lastStarted[pid] == tick }) {
				return fmt.Errorf("tick %d has not run", tick)
			}
			lost++
		}
		return nil
	})
	return lost
}

// interruptQuorum stops a second node for longer than a client waits for its sidecar.
func interruptQuorum(t *testing.T, node *testcluster.Node) {
	node.Kill()
	end := time.Now().Add(8 * time.Second)
	testenv.Eventually(t, "the outage ends", func() bool { return time.Now().After(end) })
	node.Start()
}

func TestSchedulers_ReplicasAndRaftLeaderKilled_RunEachTickOnce(t *testing.T) {
	t.Parallel()
	rng := testenv.Rand(t)
	w := newWorkspace(t)
	w.startBroker()
	cluster := testcluster.Start(t, 3)
	apps := []*application{
		startApplication(w, cluster.Nodes, "Celery", "-m", "celery", "-A", "celery_replica", "beat"),
		startApplication(newWorkspace(t), cluster.Nodes, "APScheduler", "-m", "apscheduler_replica"),
	}
	w.start(nil, *python, celeryWorkerArgs("celery_replica")...)
	needsTicks := func(a *application) bool { return len(a.readJournal().ran)+outageTicks < *minTicks }

	failovers := 0
	for ; failovers < 2 || slices.ContainsFunc(apps, needsTicks); failovers++ {
		for _, a := range apps {
			a.awaitAllTicks()
			if failovers%2 == 0 {
				a.crashDuringTick()
			} else {
				a.restartReplica(rng.IntN(len(a.replicas)))
			}
		}
		// The leader is also the sidecar of a replica, which returns with a backlog of ticks that have run.
		leader := cluster.Leader()
		leader.Kill()
		if failovers%4 == 3 {
			interruptQuorum(t, cluster.NodesExcept(leader)[0])
		}
		for _, a := range apps {
			a.awaitRuns(len(a.readJournal().ran) + outageTicks)
		}
		leader.Start()
		cluster.AwaitReady()
	}
	for _, a := range apps {
		a.awaitRuns(len(a.readJournal().ran) + outageTicks)
		lost := a.awaitAllTicks()
		t.Logf("%s: %d ticks ran once and %d were lost, with %d replicas and %d Raft leaders killed",
			a.name, len(a.readJournal().ran), lost, len(a.killed), failovers)
	}
}
