//go:build e2e

package chaos_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const (
	electorTTL    = 4 * time.Second
	electorPoll   = electorTTL / 2         // by default
	electorAnswer = 500 * time.Millisecond // in which an elector answers
	electorTurn   = time.Minute            // for another leader, on a busy machine
)

// elector is `sidelock kubernetes-elector` beside a sidecar, with an application that asks it
// all the time.
type elector struct {
	t    *testing.T
	id   string
	http string
	node *chaos.Node
	cmd  *exec.Cmd
}

// answers are what all applications were told.
type answers struct {
	mu  sync.Mutex
	all []answer
}

// answer is a name that an application relies on from the moment of the answer to its next poll.
type answer struct {
	by, name string
	at       time.Time
}

// start runs the program with the arguments of a manifest.
func (e *elector) start() {
	e.t.Helper()
	args := []string{"kubernetes-elector", "--id=" + e.id, "--election=example", "--http=" + e.http, "--ttl=" + electorTTL.String()}
	e.cmd = exec.Command(chaos.Binary(), args...)
	e.cmd.Env = []string{"SIDELOCK_SERVER=http://" + e.node.API}
	if err := e.cmd.Start(); err != nil {
		e.t.Fatal(err)
	}
	e.t.Cleanup(e.kill)
}

func (e *elector) kill() {
	_ = e.cmd.Process.Kill() // it may have ended
	_ = e.cmd.Wait()
}

func (e *elector) signal(s syscall.Signal) {
	e.t.Helper()
	if err := e.cmd.Process.Signal(s); err != nil {
		e.t.Fatal(err)
	}
}

// forceOut has an administrator end the lead.
func (e *elector) forceOut() {
	e.t.Helper()
	const path = "/v1/elections/default.example"
	force(e.node, path, e.node.Get(path).Want(e.t, 200).Body.Leader.Token).Want(e.t, 200)
}

// ask returns the name in an answer; "" also if there is none in time.
func (e *elector) ask() string {
	client := &http.Client{Timeout: electorAnswer, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + e.http + "/")
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return ""
	}
	name, ok := strings.CutPrefix(string(body), `{"name":"`)
	name, ok2 := strings.CutSuffix(name, `"}`)
	if response.StatusCode != 200 || !ok || !ok2 {
		e.t.Errorf("%s answers %d, %q", e.id, response.StatusCode, body)
	}
	return name
}

// poll asks until stop is closed.
func (e *elector) poll(to *answers, stop <-chan struct{}) {
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		if name := e.ask(); name != "" {
			to.mu.Lock()
			to.all = append(to.all, answer{e.id, name, time.Now()})
			to.mu.Unlock()
		}
		select {
		case <-stop:
			return
		case <-ticker.C:
		}
	}
}

// named returns the candidate that was last told, after since, that it leads; nil if none was.
func (a *answers) named(all []*elector, since time.Time) (leader *elector) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, told := range a.all {
		for _, e := range all {
			if told.at.After(since) && told.by == e.id && told.name == e.id {
				leader = e
			}
		}
	}
	return leader
}

// check fails if two names were relied on at the same time, by whichever applications.
func (a *answers) check(t *testing.T) {
	t.Helper()
	last := map[string]answer{} // by name
	for _, told := range a.all {
		for name, before := range last {
			if name != told.name && told.at.Sub(before.at) < electorPoll {
				t.Fatalf("%s was told that %s leads, %s after %s was told that %s does",
					told.by, told.name, told.at.Sub(before.at), before.by, name)
			}
		}
		last[told.name] = told
	}
}

// electors starts a group of three with an elector beside each sidecar.
func electors(t *testing.T) []*elector {
	t.Helper()
	var all []*elector
	for i, n := range chaos.Start(t, 3).Nodes {
		host, _, err := net.SplitHostPort(n.API)
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("tcp", host+":0")
		if err != nil {
			t.Fatal(err)
		}
		e := &elector{t: t, id: fmt.Sprintf("web-%d", i), http: l.Addr().String(), node: n}
		l.Close()
		e.start()
		all = append(all, e)
	}
	return all
}

// TestElector_LeaderFails_OneNameAtATime ends leaders in every way. No two names may be relied on
// at the same time, whichever application was told them, for a polling interval from each answer.
func TestElector_LeaderFails_OneNameAtATime(t *testing.T) {
	t.Parallel()
	all := electors(t)
	told, stop := &answers{}, make(chan struct{})
	var polls sync.WaitGroup
	for _, e := range all {
		polls.Go(func() { e.poll(told, stop) })
	}
	leader := func(but *elector) (e *elector) {
		t.Helper()
		since := time.Now()
		chaos.Until(t, electorTurn, "a leader", func() error {
			if e = told.named(all, since); e == nil || e == but {
				return fmt.Errorf("the leader is %v", e)
			}
			return nil
		})
		return e
	}
	for _, fault := range []struct {
		name       string
		begin, end func(*elector)
	}{
		{"elector killed", (*elector).kill, (*elector).start},
		{"sidecar killed", func(e *elector) { e.node.Kill() }, func(e *elector) { e.node.Start() }},
		{"elector paused", func(e *elector) { e.signal(syscall.SIGSTOP) }, func(e *elector) { e.signal(syscall.SIGCONT) }},
		{"lead ended by force", (*elector).forceOut, func(*elector) {}},
		{"elector terminated", func(e *elector) { e.signal(syscall.SIGTERM) }, func(e *elector) { _ = e.cmd.Wait(); e.start() }},
	} {
		old := leader(nil)
		began := time.Now()
		fault.begin(old)
		next := leader(old)
		t.Logf("%s: %s leads %s after %s", fault.name, next.id, time.Since(began).Round(time.Millisecond), old.id)
		fault.end(old)
	}
	leader(nil)
	close(stop)
	polls.Wait()
	told.check(t)
}

// TestElector_ReadinessProbe_FindsLeader runs the probe that manifests have.
func TestElector_ReadinessProbe_FindsLeader(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "curl", "grep")
	all := electors(t)
	ready := func(e *elector) bool {
		line := "curl -v --silent http://" + e.http + "/ 2>&1 | grep $HOSTNAME"
		probe := exec.Command("sh", "-c", line)
		probe.Env = append(probe.Environ(), "HOSTNAME="+e.id)
		return probe.Run() == nil
	}
	chaos.UntilSeldom(t, electorTurn, "one of them to be ready", func() error {
		for i, e := range all {
			if name := e.ask(); name == e.id && ready(e) {
				if other := all[(i+1)%3]; other.ask() == e.id && ready(other) {
					t.Errorf("%s is ready, and %s leads", other.id, e.id)
				}
				return nil
			}
		}
		return fmt.Errorf("none is")
	})
}

func TestElector_NoMajority_NamesNobody(t *testing.T) {
	t.Parallel()
	all := electors(t)
	everybody := func(what string, says func(name string) bool) {
		t.Helper()
		chaos.Until(t, electorTurn, what, func() error {
			for _, e := range all {
				if name := e.ask(); !says(name) {
					return fmt.Errorf("%s says %q", e.id, name)
				}
			}
			return nil
		})
	}
	everybody("a leader", func(name string) bool { return name != "" })
	all[0].node.Kill()
	all[1].node.Kill()
	everybody("no leader", func(name string) bool { return name == "" })
}
