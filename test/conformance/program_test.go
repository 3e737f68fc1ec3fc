//go:build e2e

package conformance

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const eventTimeout = 30 * time.Second // for a program's output on a busy machine

// startupTimeout is the additional time allowed for a program's first event, while its runtime starts.
const startupTimeout = time.Minute

var customProgram = flag.String("program", "", "test only this program; a command, such as 'ruby program.rb'")

// onlyLanguage is the value of -language. An unknown name is rejected, because the suite would pass without testing
// any client.
var onlyLanguage string

func init() {
	flag.Func("language", "test only this client: go, python, javascript or java", func(name string) error {
		switch name {
		case "go", "python", "javascript", "java":
			onlyLanguage = name
			return nil
		}
		return fmt.Errorf("unknown language %q", name)
	})
}

func TestLanguageFlag_UnknownName_IsRejected(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"js", "Python", ""} {
		// A rejected name is not stored, so this does not affect the other tests.
		if err := flag.Set("language", name); err == nil {
			t.Errorf("-language=%q is accepted", name)
		}
	}
}

// isSelected reports whether the flags select the client for the named language.
func isSelected(name string) bool {
	return *customProgram == "" && (onlyLanguage == "" || onlyLanguage == name)
}

// requireLanguage skips a test that is specific to one language unless that language is selected, and then requires
// the given executable.
func requireLanguage(t *testing.T, name, executable string) {
	t.Helper()
	if !isSelected(name) {
		t.Skipf("the %s client is not selected", name) //nolint:forbidigo // only -language deselects a client
	}
	testenv.Require(t, executable)
}

// language describes how to run the conformance program for one client.
type language struct {
	name    string
	command []string
}

func languages(t *testing.T) []language {
	t.Helper()
	if *customProgram != "" {
		return []language{{"other", strings.Fields(*customProgram)}}
	}
	var result []language
	for _, l := range []language{
		{"go", []string{os.Args[0]}},
		{"python", []string{"python3", "program.py"}},
		{"javascript", []string{"node", "program.mjs"}},
		{"java", []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", javaClassDir, "Program"}},
	} {
		if !isSelected(l.name) {
			continue
		}
		if _, err := exec.LookPath(l.command[0]); err == nil {
			result = append(result, l)
		} else {
			t.Run(l.name, func(t *testing.T) { testenv.Require(t, l.command[0]) })
		}
	}
	if len(result) == 0 {
		t.Fatalf("no client is available for -language=%s", onlyLanguage)
	}
	return result
}

// program is a running conformance program. Its lock names include its own name, so that programs do not contend with
// each other.
type program struct {
	t     *testing.T
	name  string
	cmd   *exec.Cmd
	input io.WriteCloser

	mu    sync.Mutex
	lines []outputLine
}

// outputLine is a line that a program has printed.
type outputLine struct {
	task, event, arg string
	at               time.Time
}

func (l outputLine) String() string { return fmt.Sprintf("(%s %s %.200s)", l.task, l.event, l.arg) }

// startAll starts the program of every language against the given sidecar, with the additional environment variables
// in env.
func startAll(t *testing.T, sidecar string, env ...string) []*program {
	t.Helper()
	var result []*program
	for _, l := range languages(t) {
		result = append(result, start(t, l, append(env, "SIDELOCK_SERVER="+sidecar)))
	}
	return result
}

func start(t *testing.T, l language, env []string) *program {
	t.Helper()
	p := &program{t: t, name: l.name, cmd: exec.Command(l.command[0], l.command[1:]...)}
	p.cmd.Env = append(append(os.Environ(), goProgramEnv+"=yes"), env...)
	p.cmd.Stderr = os.Stderr
	var err error
	if p.input, err = p.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	output, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		p.read(output)
	}()
	t.Cleanup(func() {
		p.kill()
		<-read
		_ = p.cmd.Wait() // it was killed
	})
	return p
}

func (p *program) read(output io.Reader) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		task, event, _ := strings.Cut(lines.Text(), " ")
		event, arg, _ := strings.Cut(event, " ")
		p.mu.Lock()
		p.lines = append(p.lines, outputLine{task, event, arg, time.Now()})
		p.mu.Unlock()
	}
}

// kill kills the program and its child processes.
func (p *program) kill() {
	p.signal(syscall.SIGKILL)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lines {
		if pid, err := strconv.Atoi(l.arg); err == nil && l.event == "child" {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

func (p *program) signal(s syscall.Signal) {
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Error(err)
	}
}

// send writes a command to the program's standard input.
func (p *program) send(command string, words ...any) {
	p.t.Helper()
	if _, err := fmt.Fprintln(p.input, append([]any{command}, words...)...); err != nil {
		p.t.Fatalf("%s: %v", p.name, err)
	}
}

// acquire has a task acquire a lock, and waits until it is granted.
func (p *program) acquire(task, lock string, ttl int, options ...any) {
	p.t.Helper()
	p.send("lock", append([]any{task, lock, "-", ttl}, options...)...)
	p.await(task, "acquired")
}

// finish has a task return normally, and waits until it has released its lock.
func (p *program) finish(task string) {
	p.t.Helper()
	p.send("finish", task)
	p.await(task, "done")
}

// token returns the fencing token of the task's latest grant.
func (p *program) token(task string) uint64 {
	p.t.Helper()
	token, err := strconv.ParseUint(p.await(task, "acquired").arg, 10, 64)
	if err != nil {
		p.t.Fatal(err)
	}
	return token
}

// lockName returns the name of a lock that only this program uses.
func (p *program) lockName(name string) string { return name + "-" + p.name }

// find returns the last line that reports the given event for a task.
func (p *program) find(task, event string) (outputLine, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := len(p.lines) - 1; i >= 0; i-- {
		if l := p.lines[i]; l.task == task && l.event == event {
			return l, true
		}
	}
	return outputLine{}, false
}

// await waits for the given event of a task and returns its line.
func (p *program) await(task, event string) (found outputLine) {
	p.t.Helper()
	timeout := eventTimeout
	p.mu.Lock()
	if len(p.lines) == 0 {
		timeout += startupTimeout
	}
	p.mu.Unlock()
	chaos.Eventually(p.t, timeout, fmt.Sprintf("%s: %s %s", p.name, task, event), func() error {
		var ok bool
		if found, ok = p.find(task, event); ok {
			return nil
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		return fmt.Errorf("its latest output is %v", p.lines[max(0, len(p.lines)-20):])
	})
	return found
}

// count returns how often a task has reported the given event. An empty task matches all tasks.
func (p *program) count(task, event string) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lines {
		if (task == "" || l.task == task) && l.event == event {
			n++
		}
	}
	return n
}

// awaitCount waits until [program.count] returns want.
func (p *program) awaitCount(task, event string, want int) {
	p.t.Helper()
	chaos.Eventually(p.t, 2*eventTimeout, fmt.Sprintf("%s: %s %s", p.name, task, event), func() error {
		if n := p.count(task, event); n != want {
			return fmt.Errorf("reported %d times, want %d", n, want)
		}
		return nil
	})
}

// wantCount fails the test unless [program.count] returns want.
func (p *program) wantCount(task, event string, want int) {
	p.t.Helper()
	if n := p.count(task, event); n != want {
		p.t.Errorf("%s: %s %s was reported %d times, want %d", p.name, task, event, n, want)
	}
}

// awaitLoss waits for the loss callback of a task, and fails the test unless it reports one of the given reasons.
func (p *program) awaitLoss(task string, reasons ...string) {
	p.t.Helper()
	if got := p.await(task, "on-lost").arg; !slices.Contains(reasons, got) {
		p.t.Errorf("%s: task %s lost its grant with the reason %q, want one of %q", p.name, task, got, reasons)
	}
}

// wantHolding fails the test unless the task still holds its lock.
func (p *program) wantHolding(task string) {
	p.t.Helper()
	if l, ok := p.find(task, "stopped"); ok {
		p.t.Errorf("%s: task %s stopped at %s", p.name, task, l.at)
	}
}

// wantStoppedBefore fails the test unless the task stopped before its lock was granted to another client.
func (p *program) wantStoppedBefore(task string, granted time.Time) {
	p.t.Helper()
	if l, ok := p.find(task, "stopped"); !ok || l.at.After(granted) {
		p.t.Errorf("%s: task %s is still running while another client has the lock", p.name, task)
	}
}
