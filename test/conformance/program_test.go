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

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// These are the TTLs of the tests' locks, in seconds.
const (
	// longTTL never passes during a test, so a client cannot succeed by letting a lease expire instead of releasing it.
	longTTL = 600
	// ttl is for a lock that must be renewed at first, even on a busy machine, and then outlive its TTL or expire.
	ttl = 10
	// shortTTL is for a lock that is meant to expire, in a test that also passes if that happens early.
	shortTTL = 5
)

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

// javaProgram returns the Java program, with options for a JVM that starts quickly and the additional ones in flags.
func javaProgram(flags ...string) language {
	java := []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", javaClassDir}
	return language{"java", slices.Concat(java, flags, []string{"Program"})}
}

func languages(t *testing.T) []language {
	t.Helper()
	if *customProgram != "" {
		return []language{{"other", strings.Fields(*customProgram)}}
	}
	var result []language
	for _, l := range []language{
		{"go", []string{os.Args[0]}},
		{"python", []string{testenv.Python(), "program.py"}},
		{"javascript", []string{"node", "program.mjs"}},
		javaProgram(),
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
	t      *testing.T
	name   string
	cmd    *exec.Cmd
	input  io.WriteCloser
	output *os.File // the write end of the program's standard output; see [fixture.startCompetitor]

	mu    sync.Mutex
	lines []outputLine
	log   []byte // the standard error
}

// Write records the program's standard error.
func (p *program) Write(data []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log = append(p.log, data...)
	return len(data), nil
}

// hasLogged reports whether one line of the program's standard error contains all of the given texts.
func (p *program) hasLogged(texts ...string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for line := range strings.Lines(string(p.log)) {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			return true
		}
	}
	return false
}

// wantSlogWarning checks that the Go client has logged its warning about a lock with a level and attributes. It ignores
// the other clients.
func (p *program) wantSlogWarning(lock string) {
	p.t.Helper()
	if p.name == "go" && !p.hasLogged("WARN", "name="+lock, "hint=") {
		p.t.Errorf("the warning about %s was not logged through slog", lock)
	}
}

// awaitLog waits until [program.hasLogged] returns true.
func (p *program) awaitLog(texts ...string) {
	p.t.Helper()
	testcluster.Eventually(p.t, testenv.Timeout, p.name+": a log message", func() error {
		if !p.hasLogged(texts...) {
			return fmt.Errorf("no line contains %q", texts)
		}
		return nil
	})
}

// outputLine is a line that a program has printed.
type outputLine struct {
	task, event, arg string
	index            int       // the position in the output
	at               time.Time // when the test read the line, which may be much later than it was printed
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
	p.cmd.Stderr = io.MultiWriter(os.Stderr, p)
	p.cmd.WaitDelay = time.Second // a child process may keep the standard error open
	var err error
	if p.input, err = p.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	output, printed, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p.output, p.cmd.Stdout = printed, printed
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
		printed.Close()
		<-read
		output.Close()
		_ = p.cmd.Wait() // it was killed
	})
	return p
}

func (p *program) read(output io.Reader) {
	lines := bufio.NewScanner(output)
	lines.Buffer(nil, 1<<20) // a list of holders may have 256 KiB
	for lines.Scan() {
		task, event, _ := strings.Cut(lines.Text(), " ")
		event, arg, _ := strings.Cut(event, " ")
		p.mu.Lock()
		p.lines = append(p.lines, outputLine{task, event, arg, len(p.lines), time.Now()})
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
	testcluster.Eventually(p.t, testenv.Timeout, fmt.Sprintf("%s: %s %s", p.name, task, event), func() error {
		var ok bool
		if found, ok = p.find(task, event); ok {
			return nil
		}
		return fmt.Errorf("its latest output is %v", p.latestOutput())
	})
	return found
}

// isLastAttempt reports whether a scenario that has missed a deadline fails the test. Attempts count from 1.
func isLastAttempt(attempt int) bool { return attempt == 3 || testenv.Timing() }

// awaitUnlessOutage waits for the given event of a task. If the client reports an outage instead, as it may on a busy
// machine, it returns false, and the caller must repeat its scenario. In the last attempt, it ends the test as failed.
func (p *program) awaitUnlessOutage(attempt int, task, event string) bool {
	p.t.Helper()
	var outage bool
	testcluster.Eventually(p.t, testenv.Timeout, fmt.Sprintf("%s: %s %s", p.name, task, event), func() error {
		// After a release that has failed, `sidelock run` only warns, and exits with its job's code.
		outage = p.count(task, "unavailable") > 0 || p.hasLogged("could not be released")
		if !outage && p.count(task, event) == 0 {
			return fmt.Errorf("its latest output is %v", p.latestOutput())
		}
		return nil
	})
	if outage && isLastAttempt(attempt) {
		p.t.Fatalf("%s has reported an outage in attempt %d: %v", p.name, attempt, p.latestOutput())
	} else if outage {
		p.t.Logf("trying again, because the machine may be busy: %s has reported an outage: %v", p.name, p.latestOutput())
	}
	return !outage
}

// latestOutput returns the last lines that the program has printed, for a message.
func (p *program) latestOutput() []outputLine {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lines[max(0, len(p.lines)-20):]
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
	testcluster.Eventually(p.t, testenv.Timeout, fmt.Sprintf("%s: %s %s", p.name, task, event), func() error {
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

// wantOrder waits for the events first and second, each given as "TASK EVENT", and fails the test unless they are in
// that order.
func (p *program) wantOrder(first, second string) {
	p.t.Helper()
	index := func(line string) int {
		p.t.Helper()
		task, event, _ := strings.Cut(line, " ")
		return p.await(task, event).index
	}
	if index(first) > index(second) {
		p.t.Errorf("%s: %q came before %q", p.name, second, first)
	}
}

// wantStoppedBeforeNextGrant waits until the task's competitor has been granted the lock, and fails the test unless the
// task had stopped by then.
func (p *program) wantStoppedBeforeNextGrant(task string) {
	p.t.Helper()
	granted := p.await(task, competitorGranted)
	if l, ok := p.find(task, "stopped"); !ok || l.index > granted.index {
		p.t.Errorf("%s: task %s is still running while another client has the lock", p.name, task)
	}
}
