//go:build e2e

package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// job is a command of a script, which shows its process ID and, if it is stubborn, does not end
// when it is asked to.
const (
	job         = `sh -c 'echo $$ >pid; echo working; exec sleep 600'`
	stubbornJob = `sh -c 'trap "" TERM; echo $$ >pid; echo working; while :; do sleep 0.1; done'`
	// wrappedJob is a stubborn one, of a script that is not.
	wrappedJob = `sh -c "sh -c 'trap \"\" TERM; echo \$\$ >pid; echo working; while :; do sleep 0.1; done'; true"`
)

// alive tells whether the terminal's job runs. What has ended and whose end nobody has looked at
// yet does not.
func (x *terminal) alive() bool {
	x.t.Helper()
	pid, err := os.ReadFile(filepath.Join(x.dir, "pid"))
	if err != nil {
		x.t.Fatal(err)
	}
	stat, err := os.ReadFile(filepath.Join("/proc", strings.TrimSpace(string(pid)), "stat"))
	switch {
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH):
		return false
	case err != nil:
		x.t.Fatal(err)
	}
	_, state, _ := strings.Cut(string(stat), ") ")
	return !strings.HasPrefix(state, "Z") && !strings.HasPrefix(state, "X")
}

// do runs a command that shows these lines.
func (x *terminal) do(command string, want ...string) {
	x.t.Helper()
	x.run(step{at: "here", command: command, want: want})
}

// TestNothingRunsOnWhenAnotherHasTheLock: the sidecar of every script hangs, so that nobody can
// tell it anything.
func TestNothingRunsOnWhenAnotherHasTheLock(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	scripts := []struct {
		command string
		on      *terminal
		granted <-chan chaos.Answer // to another
	}{
		{command: `./hold.sh held ttl=15s -- ` + job},
		{command: `./hold.sh held-stubbornly ttl=15s -- ` + stubbornJob},
		{command: `./with-lock.sh locked 0 ttl=15s -- ` + job},
		{command: `./with-lock.sh locked-stubbornly 0 ttl=15s -- ` + stubbornJob},
		{command: `./with-lock.sh locked-by-a-script 0 ttl=15s -- ` + wrappedJob},
	}
	for i := range scripts {
		s := &scripts[i]
		s.on = open(t, g)
		s.on.do(s.command+" &", "working")
		s.granted = later(g.Nodes[1], "/v1/locks/"+strings.Fields(s.command)[1])
	}
	g.Nodes[0].Pause()
	for _, s := range scripts {
		if a := <-s.granted; a.Status != 201 {
			t.Errorf("another, in line for it while this runs: %s: %s", s.command, a)
		} else if s.on.alive() {
			t.Errorf("still runs when another has it: %s", s.command)
		}
	}
	g.Nodes[0].Resume()
}

// await waits for lines of what runs behind.
func (x *terminal) await(want ...string) {
	x.t.Helper()
	x.expect(step{at: "here"}, want, false)
}

// later has another stand in line for a lock.
func later(n *chaos.Node, path string) <-chan chaos.Answer {
	answer := make(chan chaos.Answer, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
		defer cancel()
		answer <- n.Ask(ctx, "POST", path, "wait", "3m", "owner", "another")
	}()
	return answer
}

// TestHoldScriptGoesOnThroughARestartOfItsSidecar: it comes back with the same lease, and the
// command does not notice.
func TestHoldScriptGoesOnThroughARestartOfItsSidecar(t *testing.T) {
	t.Parallel()
	const ttl = 15 * time.Second
	g := chaos.Start(t, 3)
	x := open(t, g)
	x.do(fmt.Sprintf("./hold.sh restarted ttl=%s -- %s 2>/dev/null &", ttl, job), "working")
	before := g.Nodes[1].Get("/v1/locks/restarted").Want(t, 200).Body.Holders
	killed := time.Now()
	g.Nodes[0].Kill()
	g.Nodes[0].Start()
	chaos.Until(t, 30*time.Second, "the first lease to have ended, had it not been renewed", func() error {
		after := g.Nodes[1].Get("/v1/locks/restarted").Want(t, 200).Body.Holders
		if len(after) != 1 || after[0].Token != before[0].Token || !x.alive() {
			t.Fatalf("%s after the kill: held by %v, as before by %v; the command runs: %v", time.Since(killed), after, before,
				x.alive())
		}
		if time.Since(killed) < ttl+2*time.Second {
			return errors.New("not yet")
		}
		return nil
	})
	x.do("kill %1")
	x.do("wait")
	if x.alive() {
		t.Error("the command outlives the script")
	}
	if a := g.Nodes[1].Get("/v1/locks/restarted").Want(t, 200); a.Body.State != "free" {
		t.Errorf("not released: %s", a)
	}
}

// Otherwise the leader waits behind its own old lease, for the whole TTL.
func TestComposeApp_SidecarRestarts_LeadsOn(t *testing.T) {
	t.Parallel()
	app, err := filepath.Abs("../../deploy/compose/app.sh")
	if err != nil {
		t.Fatal(err)
	}
	g := chaos.Start(t, 3)
	x := open(t, g, "NAME=web-0", "APP="+app)
	const leads = `web-0 is in charge: …"token":1763846400000041,…`
	x.do(`sh "$APP" &`, leads)
	x.do(`NAME=web-1 SIDELOCK_SERVER=http://localhost:5635 sh "$APP" &`)
	g.Nodes[0].Kill()
	g.Nodes[0].Start()
	x.await("web-0 is connected to no sidecar, and not in charge", leads)
}

// TestCommandOfAKilledHoldScriptEnds: a script that is killed can stop nothing any more.
func TestCommandOfAKilledHoldScriptEnds(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 1)
	x := open(t, g)
	x.do("./hold.sh killed -- "+job+" &", "working")
	granted := later(g.Nodes[0], "/v1/locks/killed")
	x.do("kill -9 $!")
	if a := <-granted; a.Status != 201 {
		t.Fatalf("%s", a)
	}
	chaos.Until(t, 10*time.Second, "the command to end", func() error {
		if x.alive() {
			return errors.New("still there")
		}
		return nil
	})
}

// TestHoldScript_LinesHeldBack_StopsBeforeNextGrant has the network deliver the last lines of a
// sidecar seconds after it has died.
func TestHoldScript_LinesHeldBack_StopsBeforeNextGrant(t *testing.T) {
	t.Parallel()
	const ttl = 10 * time.Second
	g := chaos.Start(t, 3)
	link := g.Nodes[0].LinkAPI()
	x := open(t, g, "SIDELOCK_SERVER=http://"+link.Addr)
	x.do(fmt.Sprintf("./hold.sh late ttl=%s -- %s 2>/dev/null &", ttl, job), "working")
	link.Cut()
	<-time.After(ttl / 2) // in which the sidecar renews, and says so
	g.Nodes[0].Kill()
	granted := later(g.Nodes[1], "/v1/locks/late")
	<-time.After(ttl / 5) // while the command still runs
	link.Heal()
	if a := <-granted; a.Status != 201 {
		t.Errorf("another, in line for it: %s", a)
	} else if x.alive() {
		t.Error("the command still runs when another has the lock")
	}
}
