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

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// component names a subdirectory of a machine. A process belongs to the component if its working directory is in that
// subdirectory.
type component string

const (
	database component = "database" // Patroni, PostgreSQL and their tools
	member   component = "member"   // the sidecar or the etcd member
)

// machine simulates a host that runs a database and a member of the store.
type machine struct {
	t       *testing.T
	name    string
	dir     string
	secrets secrets

	rest, sql    string // addresses of Patroni and PostgreSQL
	client, peer string // addresses of the member

	commands map[component][]string
	runs     map[component][]*exec.Cmd // every process started, excluding children
	running  sync.WaitGroup
}

// newMachine returns a machine with no running processes. Any that are started later are killed when the test
// finishes.
func newMachine(t *testing.T, root, name string, s secrets) *machine {
	t.Helper()
	addrs := testcluster.FreeAddresses(t, 4)
	m := &machine{t: t, name: name, dir: filepath.Join(root, name), rest: addrs[0], sql: addrs[1], client: addrs[2],
		peer: addrs[3], secrets: s, commands: map[component][]string{}, runs: map[component][]*exec.Cmd{}}
	for _, p := range []component{database, member} {
		if err := os.MkdirAll(m.path(p), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if who := testcluster.PostgresUser(t); who != nil {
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

func (m *machine) path(p component, more ...string) string {
	return filepath.Join(append([]string{m.dir, string(p)}, more...)...)
}

// start starts the main process of each component.
func (m *machine) start(parts ...component) {
	m.t.Helper()
	for _, p := range parts {
		log, err := os.OpenFile(m.path(p)+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			m.t.Fatal(err)
		}
		cmd := exec.Command(m.commands[p][0], m.commands[p][1:]...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = m.path(p), log, log
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + m.path(p), "LC_ALL=C.UTF-8", "TZ=UTC",
			"PATRONI_LOG_LEVEL=DEBUG"} // logs the requests to the store
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if p == database {
			cmd.SysProcAttr.Credential = testcluster.PostgresUser(m.t)
		}
		err = cmd.Start()
		log.Close()
		if err != nil {
			m.t.Fatal(err)
		}
		m.runs[p] = append(m.runs[p], cmd)
		m.running.Go(func() { _ = cmd.Wait() }) // the process is stopped by a signal
	}
}

// quit stops the main process of a component gracefully, as systemd does, and leaves its children running.
func (m *machine) quit(p component) {
	m.t.Helper()
	main := m.runs[p][len(m.runs[p])-1].Process
	testcluster.Eventually(m.t, healthyTimeout, m.name+" to stop "+string(p), func() error {
		if err := main.Signal(syscall.SIGTERM); !errors.Is(err, os.ErrProcessDone) {
			return fmt.Errorf("it still runs: %v", err)
		}
		return nil
	})
}

// signal sends s to all processes of the components, including those that start during the call. For SIGKILL, it
// waits until they have exited.
func (m *machine) signal(s syscall.Signal, parts ...component) {
	signaled := map[int]bool{}
	for start := time.Now(); ; {
		left := 0
		for _, pid := range m.processes(parts) {
			if !signaled[pid] || s == syscall.SIGKILL {
				left++
				signaled[pid] = true
				_ = syscall.Kill(pid, s) // it may have exited already
			}
		}
		if left == 0 {
			return
		}
		if time.Since(start) > time.Minute {
			m.t.Errorf("%s: %d processes are left after %v", m.name, left, s)
			return
		}
	}
}

// processes returns the IDs of all processes that belong to the components.
func (m *machine) processes(parts []component) (pids []int) {
	links, _ := filepath.Glob("/proc/[0-9]*/cwd") // fails only for a malformed pattern
	for _, link := range links {
		dir, err := os.Readlink(link)
		if err != nil {
			continue // the process has exited
		}
		for _, p := range parts {
			if dir == m.path(p) || strings.HasPrefix(dir, m.path(p)+"/") {
				pid, _ := strconv.Atoi(strings.Split(link, "/")[2])
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

// wipe removes the data directory of the member, which must be stopped.
func (m *machine) wipe() {
	m.t.Helper()
	if err := os.RemoveAll(m.path(member, "data")); err != nil {
		m.t.Fatal(err)
	}
}

// memory returns the resident memory of the member, in bytes.
func (m *machine) memory() (sum int) {
	for _, pid := range m.processes([]component{member}) {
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

// cpu returns the total CPU time of the member across restarts. The cluster must be stopped.
func (m *machine) cpu() (sum time.Duration) {
	for _, c := range m.runs[member] {
		sum += c.ProcessState.UserTime() + c.ProcessState.SystemTime()
	}
	return sum
}

// patroniLogLine matches Patroni's log lines above DEBUG level. It excludes PostgreSQL's lines, which have a time
// zone.
var patroniLogLine = regexp.MustCompile(`^\S+ \S+ (INFO|WARNING|ERROR): `)

// showLog copies the tail of Patroni's own log to the test log.
func (m *machine) showLog() {
	log, err := os.ReadFile(m.path(database) + ".log")
	if err != nil {
		m.t.Error(err)
	}
	var own []string
	for line := range strings.Lines(string(log)) {
		if patroniLogLine.MatchString(line) {
			own = append(own, line)
		}
	}
	m.t.Logf("Patroni of %s, its end:\n%s", m.name, strings.Join(own[max(0, len(own)-40):], ""))
}
