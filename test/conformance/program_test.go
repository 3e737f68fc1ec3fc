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

var customProgram = flag.String("program", "", "test only this program; a command, such as 'ruby program.rb'")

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
	result := []language{{"go", []string{os.Args[0]}}}
	for _, l := range []language{
		{"python", []string{"python3", "program.py"}},
		{"javascript", []string{"node", "program.mjs"}},
		{"java", []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", javaClassDir, "Program"}},
	} {
		if _, err := exec.LookPath(l.command[0]); err == nil {
			result = append(result, l)
		} else {
			t.Run(l.name, func(t *testing.T) { testenv.Require(t, l.command[0]) })
		}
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
func (p *program) acquire(task, lock string, ttl int) {
	p.t.Helper()
	p.send("lock", task, lock, "-", ttl)
	p.await(task, "in")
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
	chaos.Eventually(p.t, eventTimeout, fmt.Sprintf("%s: %s %s", p.name, task, event), func() error {
		var ok bool
		if found, ok = p.find(task, event); ok {
			return nil
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		return fmt.Errorf("it has said %v", p.lines)
	})
	return found
}

// wantHolding fails the test unless the task still holds its lock.
func (p *program) wantHolding(task string) {
	p.t.Helper()
	if l, ok := p.find(task, "out"); ok {
		p.t.Errorf("%s: the work %s has stopped at %s", p.name, task, l.at)
	}
}

// wantStoppedBefore fails the test unless the task stopped before its lock was granted to another client.
func (p *program) wantStoppedBefore(task string, granted time.Time) {
	p.t.Helper()
	if l, ok := p.find(task, "out"); !ok || l.at.After(granted) {
		p.t.Errorf("%s: task %s is still running while another client has the lock", p.name, task)
	}
}
