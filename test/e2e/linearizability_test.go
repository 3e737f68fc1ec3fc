//go:build e2e

package e2e_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/history"
	"github.com/sidelock/sidelock/test/support/linearizability"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const linearizabilityTimeout = time.Minute // for checking the history of one name

// TestLinearizability_RandomFaults_HistoryMatchesModel runs clients that use locks, semaphores and values while sidecars
// are killed, paused, stopped and partitioned, and checks the history of each name with Porcupine. The flag
// -chaos sets the duration.
func TestLinearizability_RandomFaults_HistoryMatchesModel(t *testing.T) {
	parallel(t)
	seed := testenv.Seed(t)
	cluster := testcluster.StartWithLinks(t, 3, "--drain-timeout", "1s")
	log := newOperationLog()
	firstTerm := leaderTerm(t, cluster)

	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	const lockClientCount = 9
	const clientCount = lockClientCount + semaphoreClientCount
	for id := range clientCount {
		c := &modelClient{t: t, id: id, node: cluster.Nodes[id%len(cluster.Nodes)], log: log,
			rng: mathrand.New(mathrand.NewPCG(seed, uint64(id))), readOnly: id < len(cluster.Nodes)}
		if id < lockClientCount {
			clients.Go(func() { c.run(ctx) })
		} else {
			clients.Go(func() { c.runSemaphore(ctx) })
		}
	}
	for i, node := range cluster.Nodes {
		r := &holderReader{t: t, firstID: clientCount + 1 + i*readersPerClient, node: node, log: log, seed: seed}
		clients.Go(func() { r.run(ctx) })
	}
	f := &nemesis{t: t, cluster: cluster, rng: mathrand.New(mathrand.NewPCG(seed, 1<<32)), counts: map[string]int{}}
	injectRequiredFaults(ctx, f)
	f.injectUntil(ctx, log.start.Add(*chaosDuration), func() error {
		a := log.activity()
		a["faults"] = progress{f.total(), int(chaosDuration.Seconds()) / 10}
		a["elections"] = progress{int(leaderTerm(t, cluster) - firstTerm), 2}
		return a.check()
	})
	cancel()
	clients.Wait()
	// A final read of every name detects writes that were lost after the clients had moved on to other names.
	reader := &modelClient{t: t, id: clientCount, node: cluster.Leader(), log: log}
	for _, name := range slices.Sorted(maps.Keys(log.byName)) {
		reader.mustRead(name)
	}

	elections := leaderTerm(t, cluster) - firstTerm
	t.Logf("operations: %v", log.counts)
	t.Logf("%d faults, %d elections: %v", f.total(), elections, f.counts)
	checkLinearizable(t, log)
	checkOrderAcrossNames(t, log)
}

// requiredFaults are injected in every run, however short it is.
var requiredFaults = []string{
	"kill the Raft leader", "kill all", "pause the Raft leader for long", "stop any in order", "isolate the Raft leader",
}

func injectRequiredFaults(ctx context.Context, f *nemesis) {
	for _, i := range f.rng.Perm(len(requiredFaults)) {
		sleep(ctx, f.randomDuration(500*time.Millisecond, time.Second))
		name, available := requiredFaults[i], append(f.processFaults(ctx), f.networkFaults(ctx)...)
		at := slices.IndexFunc(available, func(k faultKind) bool { return k.name == name })
		if at < 0 {
			f.t.Fatalf("there is no fault named %q", name)
		}
		available[at].inject()
		f.counts[name]++
		f.cluster.AwaitReady()
	}
}

// maxReportedHistories limits the output and the duration of a run in which most histories fail.
const maxReportedHistories = 3

// checkLinearizable fails the test if a history is not linearizable or cannot be decided. It logs the operations of
// such a history, because the failure may be too rare to reproduce.
func checkLinearizable(t *testing.T, log *operationLog) {
	t.Helper()
	start, total, failed := time.Now(), 0, 0
	for _, name := range slices.Sorted(maps.Keys(log.byName)) {
		ops := log.byName[name]
		if err := linearizability.Check(ops, linearizabilityTimeout); err != nil {
			page := filepath.Join(t.ArtifactDir(), name+".html")
			t.Errorf("%s (%d operations): %v; run with -artifacts to keep %s", name, len(ops), err, page)
			for _, op := range ops {
				t.Logf("%v to %v, client %d: %s", op.Sent, op.Received, op.Client, &op)
			}
			if err := linearizability.Visualize(ops, linearizabilityTimeout, page); err != nil {
				t.Error(err)
			}
			if failed++; failed == maxReportedHistories {
				t.Error("the remaining histories were not checked")
				return
			}
			continue
		}
		total += len(ops)
	}
	t.Logf("%d histories with %d operations are linearizable; the check took %v", len(log.byName)-failed, total,
		time.Since(start).Round(time.Millisecond))
}

// checkOrderAcrossNames checks that tokens and versions are unique and increase in real time across all
// names. The model cannot check that, because it sees one name at a time.
func checkOrderAcrossNames(t *testing.T, log *operationLog) {
	t.Helper()
	for _, kind := range []linearizability.Kind{linearizability.Acquire, linearizability.Put} {
		var issued []history.Interval
		for name, ops := range log.byName {
			for _, op := range ops {
				if op.Request.Kind == kind && op.Response.Outcome() == "ok" {
					issued = append(issued, history.Interval{Name: name, Holder: fmt.Sprint("client-", op.Client),
						Token:       cmp.Or(op.Response.Version, op.Response.Token),
						RequestedAt: log.start.Add(op.Sent), Start: log.start.Add(op.Received)})
				}
			}
		}
		if found := append(history.CheckUniqueTokens(issued), history.CheckTokenOrder(issued)...); len(found) > 0 {
			t.Errorf("the responses to %s have %d violations; the first is: %v", kind, len(found), found[0])
		}
	}
}

// operationLog collects the operations of all clients. Its methods are safe for concurrent use.
type operationLog struct {
	start time.Time

	mu     sync.Mutex
	byName map[string][]linearizability.Operation
	counts map[string]int  // by the keys of minimumCounts, among others
	queued map[string]bool // the leases that a read has seen in a queue
}

func newOperationLog() *operationLog {
	return &operationLog{
		start:  time.Now(),
		byName: map[string][]linearizability.Operation{},
		counts: map[string]int{},
		queued: map[string]bool{},
	}
}

func (l *operationLog) elapsed() time.Duration { return time.Since(l.start) }

// currentName returns the name of the lock that the clients use at present and release.
func (l *operationLog) currentName() string {
	return fmt.Sprintf("lock-%04d", l.elapsed()/nameRotationInterval)
}

func (l *operationLog) add(name string, op linearizability.Operation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byName[name] = append(l.byName[name], op)
	if isSemaphore(name) {
		l.countSemaphoreLocked(&op.Request, &op.Response)
		return
	}
	kind, outcome := string(op.Request.Kind), op.Response.Outcome()
	if op.Response.OutcomeUnknown {
		l.counts[outcome]++
		return
	}
	l.counts[kind+"/"+outcome]++
	if outcome != "ok" {
		return
	}
	if op.Request.Token != 0 && op.Request.Kind != linearizability.ForceRelease {
		l.counts[kind+"/ok/token"]++
	}
	if op.Request.IfVersion != nil {
		l.counts[kind+"/ok/version"]++
	}
	if op.Request.Kind == linearizability.Acquire && isNeverReleased(name) && slices.ContainsFunc(l.byName[name],
		func(other linearizability.Operation) bool {
			return other.Request.Kind == linearizability.Acquire && other.Response.Outcome() == "ok" &&
				other.Response.Token != op.Response.Token
		}) {
		l.counts["acquire/ok/expiry"]++
	}
}

func (l *operationLog) count(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts[key]++
}

// minimumCounts is the number of operations of each kind and outcome that a run needs for every 20 s of
// -chaos. Without them, a cluster that rejects every request would pass the check.
var minimumCounts = map[string]int{
	"acquire/ok": 20, "acquire/ok/expiry": 2, "acquire/lock_held": 20,
	"renew/ok": 5, "renew/lease_ended": 5,
	"release/ok":       20,
	"force-release/ok": 3, "force-release/stale_token": 3,
	"get-holder/client/held": 100, "get-holder/client/free": 100,
	"get/ok": 100, "get/no_value": 20,
	"put/ok": 50, "put/ok/token": 20, "put/ok/version": 10, "put/stale_token": 20, "put/version_mismatch": 20,
	"delete/ok": 20, "delete/ok/token": 5, "delete/ok/version": 3, "delete/stale_token": 5, "delete/version_mismatch": 5,
	"semaphore/acquire/ok/queued": 10, "semaphore/acquire/lock_held/full": 5, "semaphore/acquire/wait_timeout": 5,
	"semaphore/release/ok": 20, "semaphore/list-holders/ok": 20,
	"unknown": 1,
}

// activity compares the counts with minimumCounts.
func (l *operationLog) activity() activity {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := activity{}
	for key, minimum := range minimumCounts {
		a[key] = progress{l.counts[key], minimum * max(1, int(*chaosDuration/(20*time.Second)))}
	}
	return a
}
