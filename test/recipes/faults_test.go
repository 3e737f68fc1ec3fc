//go:build e2e

package recipes_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// These are commands for the scripts to run. Each writes its process ID to the file pid, and termIgnoringJob also
// ignores SIGTERM.
const (
	job             = `sh -c 'echo $$ >pid; echo working; exec sleep 600'`
	termIgnoringJob = `sh -c 'trap "" TERM; echo $$ >pid; echo working; while :; do sleep 0.1; done'`
	// wrappedJob ignores SIGTERM, but runs under a shell that does not.
	wrappedJob = `sh -c "sh -c 'trap \"\" TERM; echo \$\$ >pid; echo working; while :; do sleep 0.1; done'; true"`
	// escapedJob ignores SIGTERM, and timeout(1) moves it to another process group.
	escapedJob = `sh -c 'env -i timeout 600 "$@"; true' sh ` + termIgnoringJob
)

// jobRunning reports whether the terminal's job is running. A zombie process does not count.
func (term *terminal) jobRunning() bool {
	term.t.Helper()
	pid, err := os.ReadFile(filepath.Join(term.dir, "pid"))
	if err != nil {
		term.t.Fatal(err)
	}
	stat, err := os.ReadFile(filepath.Join("/proc", strings.TrimSpace(string(pid)), "stat"))
	switch {
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH):
		return false
	case err != nil:
		term.t.Fatal(err)
	}
	_, state, _ := strings.Cut(string(stat), ") ")
	return !strings.HasPrefix(state, "Z") && !strings.HasPrefix(state, "X")
}

// do runs a command and expects the given output.
func (term *terminal) do(command string, want ...string) {
	term.t.Helper()
	term.run(step{at: "here", command: command, want: want})
}

// The sidecar hangs, so the scripts receive no notification and must detect the loss on their own.
func TestHoldScript_SidecarHangs_StopsBeforeNextGrant(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, 3)
	scripts := []struct {
		command string
		suspend bool // the script receives the stop signals of job control
		on      *terminal
		granted <-chan testcluster.Response // response to the competing client
	}{
		{command: `./hold.sh held ttl=15s -- ` + job},
		{command: `./hold.sh held-stubbornly ttl=15s -- ` + termIgnoringJob},
		{command: `./hold.sh held-by-a-script ttl=15s -- ` + wrappedJob},
		{command: `./hold.sh held-escaped ttl=15s -- ` + escapedJob},
		// The command fills the pipe to which the script writes its messages.
		{command: `./hold.sh held-blocked ttl=15s -- sh -c 'echo $$ >pid; echo working; exec yes >&2' 2> >(sleep 600)`},
		{command: `./hold.sh held-suspended ttl=15s -- ` + job, suspend: true},
		{command: `./hold.sh held-suspended-script ttl=15s -- ` + wrappedJob, suspend: true},
	}
	for i := range scripts {
		s := &scripts[i]
		s.on = openTerminal(t, cluster)
		s.on.do(s.command+" &", "working")
		if s.suspend {
			s.on.do("kill -TSTP $!; kill -TTIN $!; kill -TTOU $!")
		}
		s.granted = acquireAsync(cluster.Nodes[1], "/v1/locks/"+strings.Fields(s.command)[1])
	}
	cluster.Nodes[0].Pause()
	for _, s := range scripts {
		if a := <-s.granted; !isGrant(a) {
			t.Errorf("queued contender was not granted the lock while this runs: %s: %s", s.command, a)
		} else if s.on.jobRunning() {
			t.Errorf("the command is still running after another client acquired the lock: %s", s.command)
		}
	}
	cluster.Nodes[0].Resume()
}

// await waits for output from background jobs.
func (term *terminal) await(want ...string) {
	term.t.Helper()
	term.expect(step{at: "here"}, want, false)
}

// acquireAsync has a competing client queue for a lock, and returns a channel for the final response. params are
// additional parameters. It retries with the same lease if the request fails during a Raft election.
func acquireAsync(n *testcluster.Node, path string, params ...string) <-chan testcluster.Response {
	resp := make(chan testcluster.Response, 1)
	params = append(params, "wait", "3m", "owner", "another", "lease", rand.Text())
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
		defer cancel()
		a := n.Do(ctx, "POST", path, params...)
		for a.Status >= 500 {
			<-time.After(100 * time.Millisecond)
			a = n.Do(ctx, "POST", path, params...)
		}
		resp <- a
	}()
	return resp
}

// isGrant reports whether a response from [acquireAsync] grants the lock. The status is 200 if a retry finds the grant.
func isGrant(a testcluster.Response) bool { return a.Status/100 == 2 && a.Body.State == "held" }

// The script reconnects with the same lease, and its command keeps running.
func TestHoldScript_SidecarRestarts_KeepsLock(t *testing.T) {
	t.Parallel()
	const ttl = 15 * time.Second
	cluster := testcluster.Start(t, 3)
	term := openTerminal(t, cluster)
	term.do(fmt.Sprintf("./hold.sh restarted ttl=%s -- %s 2>/dev/null &", ttl, job), "working")
	before := cluster.Nodes[1].Get("/v1/locks/restarted").Want(t, 200).Body.Holders
	cluster.Nodes[0].Kill()
	cluster.Nodes[0].Start()
	<-time.After(ttl + 2*time.Second) // a lease that is no longer renewed has now expired
	after := cluster.Nodes[1].Get("/v1/locks/restarted").Want(t, 200).Body.Holders
	if len(after) != 1 || after[0].Token != before[0].Token || !term.jobRunning() {
		t.Fatalf("held by %v, and before the kill by %v; the command runs: %v", after, before, term.jobRunning())
	}
	term.do("kill %1")
	term.do("wait")
	if term.jobRunning() {
		t.Error("the command outlives the script")
	}
	if a := cluster.Nodes[1].Get("/v1/locks/restarted").Want(t, 200); a.Body.State != "free" {
		t.Errorf("not released: %s", a)
	}
}

func TestHoldScript_QuorumLostWhileQueued_KeepsWaiting(t *testing.T) {
	t.Parallel()
	cluster := testcluster.StartWithLinks(t, 3)
	blocker := cluster.Nodes[1].Post("/v1/locks/stalled", "ttl", "1h").Want(t, 201).Body
	term := openTerminal(t, cluster)
	term.do("./hold.sh stalled -- " + job + " &")
	testcluster.Eventually(t, testenv.Timeout, "the script to queue", func() error {
		if a := cluster.Nodes[0].Get("/v1/clients"); !strings.Contains(a.RawBody, `"queued"`) {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	cluster.Links.Isolate(cluster.Nodes[0].Name)
	cluster.Links.Isolate(cluster.Nodes[1].Name)
	term.await("sh: waiting through an outage (…)")
	cluster.Links.HealAll()
	testcluster.Eventually(t, testenv.Timeout, "the release", func() error {
		if a := cluster.Nodes[1].Do(t.Context(), "DELETE", "/v1/locks/stalled", "lease", blocker.Lease); a.Status != 200 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	term.await(anyLines, "working")
}

// The application must reuse its lease. Otherwise it would queue behind its old one for a full TTL.
func TestComposeApp_SidecarRestarts_KeepsLeadership(t *testing.T) {
	t.Parallel()
	app, err := filepath.Abs("../../deploy/compose/app.sh")
	if err != nil {
		t.Fatal(err)
	}
	cluster := testcluster.Start(t, 3)
	term := openTerminal(t, cluster, "NAME=web-0", "APP="+app)
	const leads = `web-0 is the leader: …"lease":"hidden","token":1763846400000041,…` // the lease ID is a secret
	term.do(`sh "$APP" &`, leads)
	term.do(`NAME=web-1 SIDELOCK_SERVER=http://localhost:5635 sh "$APP" &`)
	cluster.Nodes[0].Kill()
	cluster.Nodes[0].Start()
	// The application also prints the errors of a sidecar that is not ready yet. The token must be the same.
	term.await(anyLines, "web-0 is disconnected from the sidecar and is not leading", anyLines, leads)
}

// A script that receives SIGKILL cannot stop its command, but the command must still exit.
func TestHoldScript_Killed_CommandExits(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, 1)
	term := openTerminal(t, cluster)
	term.do("./hold.sh killed ttl=10s -- "+job+" &", "working")
	granted := acquireAsync(cluster.Nodes[0], "/v1/locks/killed")
	term.do("kill -9 $!")
	if a := <-granted; !isGrant(a) {
		t.Fatalf("%s", a)
	}
	testenv.Eventually(t, "the command to exit", func() bool { return !term.jobRunning() })
}

// TestHoldScript_DelayedKeepalives_StopsBeforeNextGrant has the network deliver a sidecar's last keepalives several
// seconds after it was killed.
func TestHoldScript_DelayedKeepalives_StopsBeforeNextGrant(t *testing.T) {
	t.Parallel()
	const ttl = 10 * time.Second
	cluster := testcluster.Start(t, 3)
	link := cluster.Nodes[0].StartAPILink()
	term := openTerminal(t, cluster, "SIDELOCK_SERVER=http://"+link.Addr)
	term.do(fmt.Sprintf("./hold.sh late ttl=%s -- %s 2>/dev/null &", ttl, job), "working")
	link.Cut()
	<-time.After(ttl / 2) // meanwhile, the sidecar renews and sends a keepalive
	cluster.Nodes[0].Kill()
	granted := acquireAsync(cluster.Nodes[1], "/v1/locks/late")
	<-time.After(ttl / 5) // while the command still runs
	link.Heal()
	if a := <-granted; !isGrant(a) {
		t.Errorf("queued contender was not granted the lock: %s", a)
	} else if term.jobRunning() {
		t.Error("the command still runs when another has the lock")
	}
}
