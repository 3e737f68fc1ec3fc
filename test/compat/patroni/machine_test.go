package patroni

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// part is a directory of a machine. Its processes are those that work in it or below.
type part string

const (
	database part = "database" // Patroni, PostgreSQL and their tools
	member   part = "member"   // the sidecar, or the member of etcd
)

// machine is a computer with a database and a member of the store.
type machine struct {
	t    *testing.T
	name string
	dir  string

	rest, sql    string // addresses of Patroni and PostgreSQL
	client, peer string // addresses of the member

	commands map[part][]string
	runs     map[part][]*exec.Cmd // all that were started, without their children
	running  sync.WaitGroup
}

// newMachine returns a machine on which nothing runs. Everything ends with the test.
func newMachine(t *testing.T, root, name string) *machine {
	t.Helper()
	addrs := chaos.FreeAddresses(t, 4)
	m := &machine{t: t, name: name, dir: filepath.Join(root, name), rest: addrs[0], sql: addrs[1], client: addrs[2],
		peer: addrs[3], commands: map[part][]string{}, runs: map[part][]*exec.Cmd{}}
	for _, p := range []part{database, member} {
		if err := os.MkdirAll(m.path(p), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if who := chaos.PostgresUser(t); who != nil {
		if err := os.Chown(m.path(database), int(who.Uid), int(who.Gid)); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		m.signal(syscall.SIGKILL, database, member)
		if t.Failed() {
			m.showLog()
		}
	})
	return m
}

func (m *machine) path(p part, more ...string) string {
	return filepath.Join(append([]string{m.dir, string(p)}, more...)...)
}

// start starts the main process of each part.
func (m *machine) start(parts ...part) {
	m.t.Helper()
	for _, p := range parts {
		log, err := os.OpenFile(m.path(p)+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			m.t.Fatal(err)
		}
		cmd := exec.Command(m.commands[p][0], m.commands[p][1:]...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = m.path(p), log, log
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + m.path(p), "LC_ALL=C.UTF-8", "TZ=UTC",
			"PATRONI_LOG_LEVEL=DEBUG"} // it then logs its requests to the store
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if p == database {
			cmd.SysProcAttr.Credential = chaos.PostgresUser(m.t)
		}
		err = cmd.Start()
		log.Close()
		if err != nil {
			m.t.Fatal(err)
		}
		m.runs[p] = append(m.runs[p], cmd)
		m.running.Go(func() { _ = cmd.Wait() }) // ends by a signal
	}
}

// quit stops the main process of a part in order, as systemd does, and leaves its children alone.
func (m *machine) quit(p part) {
	m.t.Helper()
	main := m.runs[p][len(m.runs[p])-1].Process
	chaos.Until(m.t, healthyWithin, m.name+" to stop "+string(p), func() error {
		if err := main.Signal(syscall.SIGTERM); !errors.Is(err, os.ErrProcessDone) {
			return fmt.Errorf("it still runs: %v", err)
		}
		return nil
	})
}

// signal sends a signal to all processes of the parts, also to those that start meanwhile. It
// returns after killed processes are gone.
func (m *machine) signal(s syscall.Signal, parts ...part) {
	told := map[int]bool{}
	for begun := time.Now(); ; {
		left := 0
		for _, pid := range m.processes(parts) {
			if !told[pid] || s == syscall.SIGKILL {
				left++
				told[pid] = true
				_ = syscall.Kill(pid, s) // it may have ended
			}
		}
		if left == 0 {
			return
		}
		if time.Since(begun) > time.Minute {
			m.t.Errorf("%s: %d processes are left after %v", m.name, left, s)
			return
		}
	}
}

// processes returns the IDs of all processes that work in the directories of the parts.
func (m *machine) processes(parts []part) (all []int) {
	links, _ := filepath.Glob("/proc/[0-9]*/cwd") // fails only for a malformed pattern
	for _, link := range links {
		dir, err := os.Readlink(link)
		if err != nil {
			continue // the process has ended
		}
		for _, p := range parts {
			if dir == m.path(p) || strings.HasPrefix(dir, m.path(p)+"/") {
				pid, _ := strconv.Atoi(strings.Split(link, "/")[2])
				all = append(all, pid)
			}
		}
	}
	return all
}

// wipe removes the data of a member that does not run.
func (m *machine) wipe() {
	m.t.Helper()
	if err := os.RemoveAll(m.path(member, "data")); err != nil {
		m.t.Fatal(err)
	}
}

// memory returns the resident memory of the member, in bytes.
func (m *machine) memory() (sum int) {
	for _, pid := range m.processes([]part{member}) {
		var size, resident int
		statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
		if err == nil {
			_, err = fmt.Sscan(string(statm), &size, &resident)
		}
		if err != nil {
			m.t.Error(err)
		}
		sum += resident * os.Getpagesize()
	}
	return sum
}

// cpu returns the processor time that the member took in all its runs. The cluster must have stopped.
func (m *machine) cpu() (sum time.Duration) {
	for _, c := range m.runs[member] {
		sum += c.ProcessState.UserTime() + c.ProcessState.SystemTime()
	}
	return sum
}

// ofPatroni matches the lines of Patroni above the level DEBUG. Those of PostgreSQL have a time zone.
var ofPatroni = regexp.MustCompile(`^\S+ \S+ (INFO|WARNING|ERROR): `)

// showLog logs the last lines of Patroni itself.
func (m *machine) showLog() {
	log, err := os.ReadFile(m.path(database) + ".log")
	if err != nil {
		m.t.Error(err)
	}
	var own []string
	for line := range strings.Lines(string(log)) {
		if ofPatroni.MatchString(line) {
			own = append(own, line)
		}
	}
	m.t.Logf("Patroni of %s, its end:\n%s", m.name, strings.Join(own[max(0, len(own)-40):], ""))
}
