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

const answerWithin = 30 * time.Second // for a line of a program on a busy machine

var otherProgram = flag.String("program", "", "test only this program; a command, such as 'ruby program.rb'")

// language has a program that uses its client.
type language struct {
	name    string
	command []string
}

func languages(t *testing.T) []language {
	t.Helper()
	if *otherProgram != "" {
		return []language{{"other", strings.Fields(*otherProgram)}}
	}
	all := []language{{"go", []string{os.Args[0]}}}
	for _, l := range []language{
		{"python", []string{"python3", "program.py"}},
		{"javascript", []string{"node", "program.mjs"}},
		{"java", []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classes, "Program"}},
	} {
		if _, err := exec.LookPath(l.command[0]); err == nil {
			all = append(all, l)
		} else {
			t.Run(l.name, func(t *testing.T) { testenv.Require(t, l.command[0]) })
		}
	}
	return all
}

// program is a running program. Its locks have its name, so that the programs do not wait for each other.
type program struct {
	t     *testing.T
	name  string
	cmd   *exec.Cmd
	input io.WriteCloser

	mu    sync.Mutex
	lines []line
}

// line is a line that a program has printed.
type line struct {
	work, event, more string
	at                time.Time
}

// startAll starts the program of each language beside a sidecar. env has further variables.
func startAll(t *testing.T, sidecar string, env ...string) []*program {
	t.Helper()
	var all []*program
	for _, l := range languages(t) {
		all = append(all, start(t, l, append(env, "SIDELOCK_SERVER="+sidecar)))
	}
	return all
}

func start(t *testing.T, l language, env []string) *program {
	t.Helper()
	p := &program{t: t, name: l.name, cmd: exec.Command(l.command[0], l.command[1:]...)}
	p.cmd.Env = append(append(os.Environ(), goProgram+"=yes"), env...)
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
		work, event, _ := strings.Cut(lines.Text(), " ")
		event, more, _ := strings.Cut(event, " ")
		p.mu.Lock()
		p.lines = append(p.lines, line{work, event, more, time.Now()})
		p.mu.Unlock()
	}
}

// kill kills the program and the processes that it has started.
func (p *program) kill() {
	p.signal(syscall.SIGKILL)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lines {
		if pid, err := strconv.Atoi(l.more); err == nil && l.event == "child" {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

func (p *program) signal(s syscall.Signal) {
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Error(err)
	}
}

// do sends a command.
func (p *program) do(command string, words ...any) {
	p.t.Helper()
	if _, err := fmt.Fprintln(p.input, append([]any{command}, words...)...); err != nil {
		p.t.Fatalf("%s: %v", p.name, err)
	}
}

// take has a work take a lock, and returns when it has it.
func (p *program) take(work, lock string, ttl int) {
	p.t.Helper()
	p.do("lock", work, lock, "-", ttl)
	p.await(work, "in")
}

// lock returns the name of a lock that only this program uses.
func (p *program) lock(name string) string { return name + "-" + p.name }

// find returns the last line with an event of a work.
func (p *program) find(work, event string) (line, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := len(p.lines) - 1; i >= 0; i-- {
		if l := p.lines[i]; l.work == work && l.event == event {
			return l, true
		}
	}
	return line{}, false
}

// await returns the line with an event of a work when it has come.
func (p *program) await(work, event string) (found line) {
	p.t.Helper()
	chaos.Until(p.t, answerWithin, fmt.Sprintf("%s: %s %s", p.name, work, event), func() error {
		var ok bool
		if found, ok = p.find(work, event); ok {
			return nil
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		return fmt.Errorf("it has said %v", p.lines)
	})
	return found
}

// wantIn fails the test unless a work still has its lock.
func (p *program) wantIn(work string) {
	p.t.Helper()
	if l, ok := p.find(work, "out"); ok {
		p.t.Errorf("%s: the work %s has stopped at %s", p.name, work, l.at)
	}
}

// wantOutBefore fails the test unless a work has stopped before another client had its lock.
func (p *program) wantOutBefore(work string, granted time.Time) {
	p.t.Helper()
	if l, ok := p.find(work, "out"); !ok || l.at.After(granted) {
		p.t.Errorf("%s: the work %s goes on when another client has the lock", p.name, work)
	}
}
