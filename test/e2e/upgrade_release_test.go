//go:build e2e && long

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/store"
	"github.com/sidelock/sidelock/test/support/recording"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// release is a released commit, and the highest feature level that it supports.
type release struct {
	commit string
	level  lease.FeatureLevel
}

// forEachRelease runs a subtest for each release from which a cluster can be upgraded.
func forEachRelease(t *testing.T, test func(*testing.T, release)) {
	for _, r := range []release{{"10db2b50", 1}, {"160a1127", 2}} {
		t.Run(r.commit, func(t *testing.T) { test(t, r) })
	}
}

// buildForUpgrade builds a release that takes snapshots often, and that reads the delay before a new feature level from
// TEST_RAISE_AFTER. It borrows the two files that do this for the simulated next release.
func buildForUpgrade(t *testing.T, source testcluster.Source) string {
	t.Helper()
	files := map[string]string{}
	for _, name := range []string{"autopilot", "replica"} { // releases keep them in different directories
		paths, err := fs.Glob(os.DirFS(string(source)), "raftnode/*/"+name+"/nextrelease.go")
		if err != nil || len(paths) != 1 {
			t.Fatalf("got %v and error %v, want one nextrelease.go in package %s", paths, err, name)
		}
		content := string(recording.Read(t, filepath.Join(string(source), paths[0])))
		files[filepath.Dir(paths[0])+"/overlay.go"] = strings.TrimPrefix(content, "//go:build nextrelease")
	}
	return source.Build(t, files)
}

// rollingUpgrade is a cluster of three voters and a proxy, each of which runs one of two releases.
type rollingUpgrade struct {
	t          *testing.T
	g          *testcluster.Cluster
	from       release
	old, next  string // the programs
	kept       keptState
	replicated *replicaChecker
	steps      int
}

// TestPreviousRelease_RollingUpgradeAndRollback_KeepsEverything upgrades a cluster under load, rolls it back, upgrades
// it again and lets its feature level rise, if there is a newer one.
func TestPreviousRelease_RollingUpgradeAndRollback_KeepsEverything(t *testing.T) {
	forEachRelease(t, testRollingUpgrade)
}

func testRollingUpgrade(t *testing.T, from release) {
	u := startRelease(t, from)
	levelRises := from.level < lease.NewestLevel()
	g := u.g
	stopWatchers := u.startWatchers()
	tr := startTraffic(t, g.Nodes...)
	for _, n := range g.Nodes {
		tr.addStreamHolder(n)
	}
	tr.addRenewingHolder()

	u.restartAll(u.next, g.Nodes...)
	u.useOldCLI()
	u.restartAll(u.old, g.Nodes...)
	for _, n := range g.Nodes {
		n.Env = append(n.Env, "TEST_RAISE_AFTER=1s")
	}
	proxy := g.Nodes[3]
	u.restartAll(u.next, g.NodesExcept(proxy)...) // the old proxy keeps the level from rising
	stopWatchers()
	oldEventID := currentEventID(t, g.Nodes[0])

	restartWithRelease(t, g, proxy, u.next)
	u.awaitLevel(int(lease.NewestLevel()))
	u.checkAllNodes(int(lease.NewestLevel()))
	u.useOldCLI()
	if levelRises {
		if f := firstFrameAfter(t, g.Nodes[0], oldEventID, keptName); f.Event != "state" {
			t.Errorf("a watcher that resumes after an ID of level %d got %s, want the state", from.level, f)
		}
	}
	tr.collectedEntries = u.replicated.entries // a long run compacts the logs
	tr.finish(g, "an upgrade, a rollback, the upgrade again and the next feature level")
	u.replicated.check()
	if levelRises {
		u.checkOldReleaseIsRefused()
	}
}

func startRelease(t *testing.T, from release) *rollingUpgrade {
	u := &rollingUpgrade{
		t:          t,
		from:       from,
		old:        buildForUpgrade(t, testcluster.Checkout(t, from.commit)),
		next:       buildForUpgrade(t, testcluster.WorkingTree(t)),
		g:          testcluster.NewUnstarted(t, 3, "--drain-timeout", "200ms"),
		replicated: newReplicaChecker(t),
	}
	u.g.AddNode("proxy", append(testcluster.JoinArgs(u.g.Nodes...), "--role", "proxy", "--drain-timeout", "200ms")...)
	for _, n := range u.g.Nodes {
		n.Program = u.old
		n.Start()
	}
	u.g.AwaitReady()
	u.kept = createKeptState(t, u.g.Nodes[0])
	return u
}

// restartAll restarts the nodes one by one with a program, and checks the cluster after each.
func (u *rollingUpgrade) restartAll(program string, nodes ...*testcluster.Node) {
	u.t.Helper()
	for _, n := range nodes {
		u.replicated.stopAndCollect(u.g, n)
		startWithRelease(u.t, u.g, n, program)
		u.checkAllNodes(int(u.from.level))
	}
}

func (u *rollingUpgrade) awaitLevel(level int) {
	u.t.Helper()
	for _, n := range u.g.Nodes {
		testcluster.Eventually(u.t, testenv.Timeout, fmt.Sprint("feature level ", level), func() error {
			if a := n.Get("/v1/cluster"); a.Body.FeatureLevel != level {
				return fmt.Errorf("%s", a)
			}
			return nil
		})
	}
}

// checkAllNodes checks that each node serves the stored state, behaves as the feature level demands, and lets a watcher
// resume where another node has left off.
func (u *rollingUpgrade) checkAllNodes(level int) {
	u.t.Helper()
	u.awaitLevel(level)
	for i, n := range u.g.Nodes {
		u.steps++
		name := fmt.Sprint("step", u.steps)
		u.kept.check(u.t, n)
		checkLevel2Rules(u.t, n, name, level >= int(lease.Level2))
		checkWatcherResumes(u.t, n, u.g.Nodes[(i+1)%len(u.g.Nodes)], name)
	}
}

// startWatchers watches the locks for which the traffic contends. Some watchers stay with one node, and others keep moving.
// The returned function stops them, and checks that all have received the same events, without duplicates or gaps.
func (u *rollingUpgrade) startWatchers() (stop func()) {
	ctx, cancel := context.WithCancel(u.t.Context())
	var watchers []*watcher
	for i := range len(u.g.Nodes) + 2 {
		w := newWatcher(u.t, u.g, fmt.Sprint("watcher ", i), i, "kind", "lock", "prefix", "hot-")
		w.sticky = i < len(u.g.Nodes)
		watchers = append(watchers, w)
	}
	watched := startWatchers(ctx, u.t, watchers)
	u.t.Cleanup(watched)
	return func() {
		awaitMarkerEvent(u.t, u.g, watchers, "hot-last")
		cancel()
		watched()
		u.t.Logf("the watchers agree on %d events", len(compareWatchers(u.t, watchers).sorted))
	}
}

// useOldCLI runs the commands of the previous release against the upgraded cluster.
func (u *rollingUpgrade) useOldCLI() {
	t, n := u.t, u.g.Nodes[0]
	t.Helper()
	defer func(program string) { n.Program = program }(n.Program)
	n.Program = u.old
	name, dir := fmt.Sprint("cli", u.steps), t.TempDir()
	leaseFile, backup := filepath.Join(dir, "lease"), filepath.Join(dir, "backup")
	run := func(want string, args ...string) string {
		t.Helper()
		return strings.TrimSpace(runAgainst(t, n, args, 0, want))
	}
	job := []string{"run", name, "--round", "monday", "--verbose", "--", u.old, "value", "set", "--server", n.API, name, "saved by the job"}
	run("", job...)
	run("is done", job...)
	run("saved by the job", "value", "get", name)
	token := run("", "lock", "acquire", name, "--file", leaseFile, "--ttl", "1h")
	run("", "value", "set", name, "saved by a step", "--token", token)
	run("", "lock", "renew", name, "--file", leaseFile)
	run(token, "show", name)
	run(name, "locks", "--prefix", name)
	run("", "lock", "release", name, "--file", leaseFile)
	run("elected", "elect", name, "--", "echo", "elected")
	run("chief", "leader", keptName)
	run(keptName, "elections")
	run("batch", "leases", "--prefix", keptName)
	run("monday", "jobs", "--prefix", name)
	run("proxy", "member", "list")
	run("saved", "backup", backup)
	run("0 restored", "restore", backup, "--prefix", keptName)
	testcluster.EventuallyWithSlowPoll(t, testenv.Timeout, "a healthy status", func() error {
		if status := n.Run("status", "--server", n.API); status.ExitCode != 0 {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
}

// checkOldReleaseIsRefused rolls a voter and the proxy of the stopped cluster back, although the level has risen. Neither
// may serve, and both must work again with the new release.
func (u *rollingUpgrade) checkOldReleaseIsRefused() {
	t, voter, proxy := u.t, u.g.Nodes[0], u.g.Nodes[3]
	required := lease.NewestLevel().FirstRelease()
	before := readWholeLog(t, voter)
	voter.Program = u.old
	voter.Start()
	if code := voter.Wait(); code != 1 || !strings.Contains(voter.Log(), "this data needs "+required+" or a later release") {
		t.Errorf("the old release exited with code %d, want 1 and a log that names the required release", code)
	}
	if !reflect.DeepEqual(before, readWholeLog(t, voter)) {
		t.Error("the old release has changed the log's entries or the snapshot")
	}
	voter.Program, proxy.Program = u.next, u.old
	for _, n := range u.g.Nodes {
		n.Start()
	}
	testcluster.Eventually(t, testenv.Timeout, "the cluster to reject the old proxy", func() error {
		if !strings.Contains(proxy.Log(), "the cluster uses features of sidelock "+required) {
			return fmt.Errorf("%s", proxy.Get("/readyz"))
		}
		return nil
	})
	if proxy.Running() {
		proxy.Kill()
	}
	u.g.AwaitReady()
	startWithRelease(t, u.g, proxy, u.next)
	u.checkAllNodes(int(lease.NewestLevel()))
}

// readWholeLog returns the newest snapshot and all log entries of a stopped node. The files themselves cannot be
// compared, because each start adds a marker to the log.
func readWholeLog(t *testing.T, n *testcluster.Node) *diskLog {
	t.Helper()
	d, err := store.OpenOffline(n.Dir, store.Options{Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	_, _, log := d.RaftStores()
	last, err := log.LastIndex()
	if err := errors.Join(err, d.Close()); err != nil {
		t.Fatal(err)
	}
	return readDiskLog(t, n.Dir, last)
}
