//go:build e2e

package e2e_test

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi/service"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// application is a lock holder that runs as real processes. It is started by a shell and prints the frames of its
// stream.
type application struct {
	t     *testing.T
	cmd   *exec.Cmd
	lines chan testcluster.Frame
}

// startApplication runs a shell command in its own process group. The command must print one frame per line.
func startApplication(t *testing.T, command string) *application {
	t.Helper()
	a := &application{t: t, cmd: exec.Command("sh", "-c", command), lines: make(chan testcluster.Frame, 1000)}
	a.cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir()}
	a.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := a.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := a.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		a.read(out)
	}()
	t.Cleanup(func() {
		a.signal(syscall.SIGKILL)
		<-read
		_ = a.cmd.Wait() // it was killed
	})
	return a
}

func (a *application) read(out io.Reader) {
	defer close(a.lines)
	for scanner := bufio.NewScanner(out); scanner.Scan(); {
		f := testcluster.Frame{ReceivedAt: time.Now(), Raw: scanner.Text()}
		if err := json.Unmarshal(scanner.Bytes(), &f); err != nil {
			a.t.Errorf("the application printed %q: %v", f.Raw, err)
		}
		a.lines <- f
	}
}

// signal sends s to every process of the application. It is not an error if they have already exited.
func (a *application) signal(s syscall.Signal) { _ = syscall.Kill(-a.cmd.Process.Pid, s) }

// await returns the next frame of one of the given kinds.
func (a *application) await(events ...string) testcluster.Frame {
	a.t.Helper()
	for timeout := time.After(testenv.Timeout); ; {
		select {
		case f, ok := <-a.lines:
			if !ok {
				a.t.Fatalf("the application exited before it printed %s", events)
			}
			if slices.Contains(events, f.Event) {
				return f
			}
		case <-timeout:
			a.t.Fatalf("the application printed no %s", events)
		}
	}
}

// want returns the next frame of the given kind. It fails t if the application reports the loss of its lock first.
func (a *application) want(t testing.TB, event string) testcluster.Frame {
	t.Helper()
	f := a.await(event, "lost")
	if f.Event != event {
		t.Fatalf("the application printed %s, want %s", f, event)
	}
	return f
}

// curlHoldCommand returns a curl command line that holds a resource through n. It uses a Unix socket, because a
// process that is killed with unread data would reset a TCP connection, which does not release the hold.
func curlHoldCommand(n *testcluster.Node, path string, pairs ...string) string {
	words := []string{"curl", "-sN", "-H", "'Sidelock-Socket: direct'", "-X", "POST",
		"--unix-socket", "'" + filepath.Join(n.Dir, "admin.sock") + "'"}
	for i := 0; i+1 < len(pairs); i += 2 {
		words = append(words, "-d", pairs[i]+"="+pairs[i+1])
	}
	return strings.Join(append(words, "http://localhost"+path+"/hold"), " ")
}

// wantPrompt checks with -timing that at most one second passed between from and at. If the Raft term has changed, a
// longer delay is only logged.
func wantPrompt(t *testing.T, g *testcluster.Cluster, term uint64, from, at time.Time, what string) {
	t.Helper()
	if highestTerm(g) != term {
		t.Logf("%s took %s, with a change of Raft leader in between", what, at.Sub(from))
		return
	}
	testenv.CheckDuration(t, what, at.Sub(from), time.Second)
}

// highestTerm returns the highest Raft term reported by any running node.
func highestTerm(g *testcluster.Cluster) (highest uint64) {
	for _, n := range g.Nodes {
		if n.RunningUnpaused() {
			highest = max(highest, n.Get("/v1/cluster").Body.Term)
		}
	}
	return highest
}

// TestHold_HolderKilled_GrantsNextWaiterImmediately kills real processes that hold a lock with a one-hour TTL. The
// next waiter, on another sidecar, must be granted the lock without waiting for that TTL.
func TestHold_HolderKilled_GrantsNextWaiterImmediately(t *testing.T) {
	testenv.Require(t, "curl")
	parallel(t)
	g := testcluster.Start(t, 3)
	path := "/v1/locks/job"
	for i, n := range g.Nodes {
		other, third := g.Nodes[(i+1)%3], g.Nodes[(i+2)%3]
		for _, how := range []struct{ what, command string }{
			{"curl", "exec " + curlHoldCommand(n, path, "ttl", "1h", "owner", "curl")},
			// All of the script's processes die together, as in a container.
			{"a script fed by curl", curlHoldCommand(n, path, "ttl", "1h", "owner", "script") + " | while read -r line; do echo \"$line\"; done"},
		} {
			app := startApplication(t, how.command)
			held := app.await("held")
			waiting := other.Hold(path, "ttl", "1h", "owner", "next").WantStarted(t)
			waiting.Await(testenv.Timeout, "queued")
			plain := make(chan testcluster.Response, 1)
			go func() { plain <- third.Post(path, "ttl", "1h", "owner", "last", "wait", "1h") }()
			awaitQueue(t, n, "job", "next", "last")

			term, killed := highestTerm(g), time.Now()
			app.signal(syscall.SIGKILL)
			next := waiting.Await(testenv.Timeout, "held")
			wantPrompt(t, g, term, killed, next.ReceivedAt, "the next waiter's grant after "+how.what+" was killed")
			term, closed := highestTerm(g), time.Now()
			waiting.Close()
			last := (<-plain).Want(t, 201)
			wantPrompt(t, g, term, closed, last.ReceivedAt, "a waiting request's grant after a stream was closed")
			wantIncreasing(t, held.Token, next.Token, last.Body.Token)
			n.Delete(path, "lease", last.Body.Lease).Want(t, 200)
		}
	}
	past := g.Nodes[0].Get(path+"/history").Want(t, 200).Body
	ends := map[string]int{}
	for _, p := range past.AbnormalEvents {
		if p.Event == "disconnected" {
			ends[p.Owner]++
		}
	}
	if ends["curl"] != 3 || ends["script"] != 3 || ends["next"] != 6 || len(past.AbnormalEvents) != 12 {
		t.Errorf("release counts in history = %v, want each recorded as disconnected: %+v", ends, past.AbnormalEvents)
	}
}

// TestHold_ReaderScriptKilled_ReleasesAtNextFrame kills the script that reads curl's output, but not curl, which
// exits the next time it has a frame to print.
func TestHold_ReaderScriptKilled_ReleasesAtNextFrame(t *testing.T) {
	testenv.Require(t, "curl")
	parallel(t)
	g := testcluster.Start(t, 3)
	path := "/v1/locks/job"
	// The script reports its process ID in the position field of a fake frame.
	app := startApplication(t, curlHoldCommand(g.Nodes[0], path, "ttl", "1h", "owner", "script")+
		" | sh -c 'read -r line; echo \"$line\"; echo \"{\\\"event\\\":\\\"pid\\\",\\\"position\\\":$$}\"; while read -r line; do echo \"$line\"; done'")
	app.await("held")
	script := app.await("pid").Position
	waiting := g.Nodes[1].Hold(path, "ttl", "1h").WantStarted(t)
	waiting.Await(testenv.Timeout, "queued")
	term, killed := highestTerm(g), time.Now()
	if err := syscall.Kill(script, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	next := waiting.Await(testenv.Timeout, "held")
	nextFrameAt := killed.Add(service.HoldKeepAliveInterval)
	wantPrompt(t, g, term, nextFrameAt, next.ReceivedAt, "the grant after the frame that a dead script did not read")
}

// TestHold_ApplicationPaused_KeepsLock suspends a holder for several TTLs. A suspended process is not dead, so it
// must keep the lock.
func TestHold_ApplicationPaused_KeepsLock(t *testing.T) {
	testenv.Require(t, "curl")
	parallel(t)
	runAttempts(t, func(t *testing.T, try *attempt) {
		g := testcluster.Start(t, 3)
		ttl := try.scale(time.Second)
		n, other := g.Nodes[0], g.Nodes[1]
		app := startApplication(t, "exec "+curlHoldCommand(n, "/v1/locks/job", "ttl", ttl.String(), "owner", "curl"))
		held := app.want(try, "held")
		waiting := other.Hold("/v1/locks/job", "ttl", "1h").WantStarted(t)
		app.signal(syscall.SIGSTOP)
		wantQueuedFor(t, try, other, "job", waiting, 5*ttl)
		wantHolder(try, other, "job", "curl", held.Token)
		app.signal(syscall.SIGCONT)
		for end := time.Now().Add(ttl); app.want(try, "keepalive").ReceivedAt.Before(end); {
		}
		wantHolder(try, n, "job", "curl", held.Token)
		// Killing the suspended holder releases the lock as usual.
		app.signal(syscall.SIGSTOP)
		term, killed := highestTerm(g), time.Now()
		app.signal(syscall.SIGKILL)
		next := waiting.Await(testenv.Timeout, "held")
		wantDisconnected(try, other, "job")
		wantPrompt(t, g, term, killed, next.ReceivedAt, "the grant after a stopped holder was killed")
	})
}

// wantQueuedFor checks that a waiter stays in the queue of a lock for the given time. A busy machine can only make the
// holder expire, which ends the attempt. Any other reason fails the test.
func wantQueuedFor(t *testing.T, try *attempt, n *testcluster.Node, lock string, waiting *testcluster.Stream, d time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		f, err := waiting.Next(time.Until(end))
		if err == nil && f.Event != "queued" || err != nil && err != testcluster.ErrFrameTimeout {
			history := n.Get("/v1/locks/"+lock+"/history").Want(t, 200)
			if past := history.Body.AbnormalEvents; len(past) != 1 || past[0].Event != "expired" {
				t.Fatalf("the waiter has left the queue, although the holder is alive: %s %v\n%s", f, err, history)
			}
			try.Fatalf("the holder expired: %s", history)
		}
	}
}

// wantDisconnected checks that the only former holder of a lock gave it up by disconnecting, and did not expire.
func wantDisconnected(t testing.TB, n *testcluster.Node, lock string) {
	t.Helper()
	history := n.Get("/v1/locks/"+lock+"/history").Want(t, 200)
	if past := history.Body.AbnormalEvents; len(past) != 1 || past[0].Event != "disconnected" {
		t.Fatalf("want one holder that disconnected: %s", history)
	}
}
