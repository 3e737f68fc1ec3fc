package cli

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
	"golang.org/x/sys/unix"
)

// asShellVar makes the test binary act as a shell that runs the program as a foreground job.
const asShellVar = "CLI_TEST_AS_SHELL"

func init() {
	if os.Getenv(asShellVar) != "" {
		os.Unsetenv(asShellVar)
		os.Exit(jobShell())
	}
}

// jobShell runs the program the way a shell with job control would. It prints the program's PID and returns its exit
// code.
func jobShell() int {
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Foreground: true, Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread()
	if err := cmd.Start(); err != nil {
		fmt.Println(err)
		return ExitFailed
	}
	fmt.Println("job", cmd.Process.Pid)
	_ = cmd.Wait()
	if status := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
		return ExitSignalBase + int(status.Signal())
	}
	return cmd.ProcessState.ExitCode()
}

// startOnTerminal starts the program as `ssh -t` would, in its own session with a pseudoterminal. It returns the
// master side of that terminal.
func startOnTerminal(t *testing.T, s *fakeSidecar, args ...string) (*testProcess, *os.File) {
	t.Helper()
	return startOnTerminalWith(t, &exec.Cmd{}, s, args...)
}

func startOnTerminalWith(t *testing.T, cmd *exec.Cmd, s *fakeSidecar, args ...string) (*testProcess, *os.File) {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	tty, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setsid = true
	cmd.SysProcAttr.Setctty = true
	p := startSidelockWith(t, cmd, s, args...)
	tty.Close()
	go func() { // exits once no process has the terminal open
		buf := make([]byte, 4096)
		for {
			n, err := keyboard.Read(buf)
			_, _ = p.out.Write(bytes.ReplaceAll(buf[:n], []byte("\r\n"), []byte("\n")))
			if err != nil {
				return
			}
		}
	}()
	t.Cleanup(func() { keyboard.Close() })
	return p, keyboard
}

func typeKeys(t *testing.T, keyboard *os.File, keys string) {
	t.Helper()
	if _, err := keyboard.WriteString(keys); err != nil {
		t.Fatal(err)
	}
}

// inState reports whether a process is in one of the given /proc states, such as T (stopped) or S (sleeping).
func inState(pid int, states string) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	i := bytes.LastIndexByte(stat, ')')
	return i >= 0 && strings.IndexByte(states, stat[i+2]) >= 0
}

// awaitState waits until a process is in one of the given /proc states.
func awaitState(t *testing.T, pid int, states string) {
	t.Helper()
	testenv.Eventually(t, fmt.Sprintf("process %d to be in state %s", pid, states), func() bool {
		return inState(pid, states)
	})
}

// awaitSuspended waits until the program and its command are both stopped, as a shell expects of a job. For the
// command, state D counts too: a shell whose child was stopped between vfork and exec waits in that state.
func (p *testProcess) awaitSuspended() {
	p.t.Helper()
	awaitState(p.t, p.programPID(), "T")
	awaitState(p.t, p.commandPID(), "TD")
}

// startJob starts the program as a shell job on a terminal, and waits for its request.
func startJob(t *testing.T, args ...string) (*fakeSidecar, *testProcess, *os.File, *fakeStream) {
	t.Helper()
	s := newFakeSidecar(t)
	p, keyboard := startOnTerminalWith(t, &exec.Cmd{Env: append(os.Environ(), asShellVar+"=yes")}, s, args...)
	job, err := strconv.Atoi(p.out.await(t, `job (\d+)\n`)[1])
	if err != nil {
		t.Fatal(err)
	}
	p.jobPID = job
	return s, p, keyboard, s.nextStream(t)
}

// runOnTerminal starts `sidelock run` as a shell job on a terminal and grants it the lock.
func runOnTerminal(t *testing.T, args []string) (*fakeSidecar, *testProcess, *os.File, *fakeStream) {
	t.Helper()
	s, p, keyboard, h := startJob(t, nightlyArgs(args...)...)
	h.grantLock(17, longTTL, longTTL)
	p.watchCommand()
	return s, p, keyboard, h
}

const (
	ctrlC = "\x03"
	ctrlZ = "\x1a"
)

func TestRun_CommandReadsTerminal_MovesToForeground(t *testing.T) {
	t.Parallel()
	// With --round, the program does not exit until the test has responded to the release.
	s, p, keyboard, h := runOnTerminal(t, append([]string{"--round", "mon"},
		shellArgs("read line; echo got $line; read line; echo also $line; exit 6")...))
	typeKeys(t, keyboard, "this\n")
	p.out.await(t, "got this\n")
	awaitState(t, p.commandPID(), "S") // blocked in the second read
	typeKeys(t, keyboard, ctrlZ)
	p.awaitSuspended()
	p.signal(syscall.SIGCONT)
	awaitState(t, p.commandPID(), "S")
	typeKeys(t, keyboard, "that\n")
	p.out.await(t, "also that\n")
	d := s.nextRelease(t)
	if front, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPGRP); err != nil || front != p.programPID() {
		t.Errorf("the terminal was not taken back: %d, %v", front, err)
	}
	if d.lease != h.lease || groupAlive(p.commandPID()) {
		t.Error("the lock was released with the wrong lease or while a process of the command was alive")
	}
	close(d.proceed)
	p.wantExit(6)
}

func TestRun_CtrlC_ReachesCommand(t *testing.T) {
	t.Parallel()
	s, p, keyboard, h := runOnTerminal(t,
		shellArgs("trap 'echo trapped; exit 5' INT; echo ready; while :; do sleep 0.1; done"))
	p.out.await(t, "ready")
	typeKeys(t, keyboard, ctrlC)
	p.out.await(t, "trapped")
	expectRelease(t, s, h, p)
	p.wantExit(ExitSignalBase + int(syscall.SIGINT))
}

func TestRun_CtrlZ_SuspendsCommand(t *testing.T) {
	t.Parallel()
	s, p, keyboard, h := runOnTerminal(t,
		shellArgs(`until [ -e "$ALIVE.go" ]; do sleep 0.1; done & echo ready; wait; exit 8`))
	p.out.await(t, "ready")
	typeKeys(t, keyboard, ctrlZ)
	p.awaitSuspended()
	if err := os.WriteFile(p.fifo+".go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p.signal(syscall.SIGCONT)
	expectRelease(t, s, h, p)
	p.wantExit(8)
}

func TestRun_LockLostWhileSuspended_DoesNotResumeCommand(t *testing.T) {
	t.Parallel()
	retryIfSlow(t, func(window time.Duration) error {
		// If the command were resumed, it would print a line on SIGTERM.
		s, p, h, err := suspendPastDeadline(t, window, "trap 'echo continued' TERM; echo ready; "+loopForever)
		if err != nil {
			return err
		}
		p.signal(syscall.SIGCONT)
		p.awaitCommandDead()
		expectRelease(t, s, h, p)
		p.wantExit(ExitLockLost)
		p.out.await(t, "was terminated by SIGKILL") // the terminal's output may arrive late
		mustNotContain(t, p.out.String(), "continued")
		return nil
	})
}

// The job runs its work under timeout(1), which creates its own process group. The shell exits on SIGTERM, but the
// work ignores it. Nothing in the environment of the resulting orphan links it to the job.
func TestRun_EscapedProcess_IsKilledBeforeRelease(t *testing.T) {
	t.Parallel()
	script := `env -i timeout 1000 sh -c 'trap "" TERM; echo ready; while :; do sleep 0.1; done' & echo pid $!; wait`
	s, p, h := runWithoutRenewals(t, nil, 50*time.Millisecond, script)
	d := s.nextRelease(t)
	wantPrintedGroupsDead(t, p)
	p.awaitCommandDead()
	if d.lease != h.lease {
		t.Errorf("released lease %q, want %q", d.lease, h.lease)
	}
	close(d.proceed)
	p.wantExit(ExitLockLost)
}

func TestRun_CommandSucceeds_LeavesDaemonAlone(t *testing.T) {
	t.Parallel()
	s, p, _ := runNightly(t, shellArgs(
		`setsid sh -c 'echo pid $$; echo away; exec sleep 1000 >/dev/null 2>&1' &
		while [ ! -e "$ALIVE.go" ]; do sleep 0.05; done`)...)
	p.out.await(t, "away")
	if err := os.WriteFile(p.fifo+".go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	close(s.nextRelease(t).proceed)
	p.wantExit(ExitOK)
	p.wantCommandAlive()
}

// runUnderSystemd runs the program as systemd's socket activation would, with a file as descriptor 3 and the
// variables that describe it.
func runUnderSystemd(t *testing.T, s *fakeSidecar, args ...string) *testProcess {
	t.Helper()
	socket, err := os.Open(writeProgram(t, 0o600, "sent\n"))
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	return startSidelockWith(t, &exec.Cmd{Path: "/bin/sh", ExtraFiles: []*os.File{socket}, Args: []string{"sh", "-c",
		`export LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_PIDFDID=7 WATCHDOG_PID=$$ WATCHDOG_USEC=30000000; exec "$@"`, "sh"}},
		s, append([]string{"run", "nightly", "--"}, args...)...)
}

func TestRun_UnderSystemd_CommandHasSocketsAndWatchdog(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := runUnderSystemd(t, s, "sh", "-c", `read line <&3; exec 3<>"$ALIVE"; echo pid $$
		echo "$line $((LISTEN_PID - $$)) $LISTEN_FDS ${LISTEN_PIDFDID-none} $((WATCHDOG_PID - $$)) $WATCHDOG_USEC"; exec sleep 1000`)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.watchCommand()
	p.out.await(t, "sent 0 1 none 0 30000000\n")
	p.signal(syscall.SIGKILL)
	p.awaitCommandDead()
}

// runWithWatchdog starts `run` with systemd's watchdog enabled. The returned function fails the test unless pings keep
// arriving after it is called.
func runWithWatchdog(t *testing.T, s *fakeSidecar) (mustPing func()) {
	t.Helper()
	addr := &net.UnixAddr{Name: t.TempDir() + "/s", Net: "unixgram"}
	systemd, err := net.ListenUnixgram("unixgram", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { systemd.Close() })
	env := append(os.Environ(), "NOTIFY_SOCKET="+addr.Name, "WATCHDOG_USEC=100000")
	// With --round, the program keeps waiting for the response to its release.
	startSidelockWith(t, &exec.Cmd{Env: env}, s, "run", "nightly", "--round", "mon", "--", "true")
	const marker = "earlier pings end here"
	var pings atomic.Int32 // received after the marker
	go func() {            // reads continuously, because the program would block on a full queue
		for buf, marked := make([]byte, 100), false; ; {
			n, err := systemd.Read(buf)
			switch {
			case err != nil:
				return
			case string(buf[:n]) == marker:
				marked = true
			case string(buf[:n]) == "WATCHDOG=1" && marked:
				pings.Add(1)
			}
		}
	}()
	return func() {
		t.Helper()
		if _, err := systemd.WriteToUnix([]byte(marker), addr); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, "three pings", func() bool { return pings.Load() >= 3 })
	}
}

// No command sends pings during a wait, so the watchdog would otherwise kill a waiter or a standby candidate.
func TestRun_WaitingUnderSystemd_SendsPings(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	mustPing := runWithWatchdog(t, s)
	s.nextStream(t)
	mustPing()
}

// The sidecar may be slow to respond to a release.
func TestRun_ReleasingUnderSystemd_SendsPings(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	mustPing := runWithWatchdog(t, s)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	s.nextRelease(t) // never gets a response
	mustPing()
}

func TestRun_PreexistingChild_IsLeftAlone(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	shell := &exec.Cmd{Path: "/bin/sh", Args: []string{"sh", "-c",
		`exec 3<>"$ALIVE"; timeout 1000 sleep 1000 >/dev/null 2>&1 & echo pid $!; exec "$@" 3>&-`, "sh"}}
	p := startSidelockWith(t, shell, s, "run", "nightly", "--", "sh", "-c", "exit 3")
	h := s.nextStream(t)
	h.grantLock(17, longTTL, longTTL)
	p.watchCommand()
	close(s.nextRelease(t).proceed)
	p.wantExit(3)
	p.wantCommandAlive()
}

// A container's entry point starts a helper before sidelock, and the helper leaves an orphan behind.
func TestRun_UnrelatedOrphan_IsLeftAlone(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	helper := `exec 3<>"$ALIVE"; until [ -e "$ALIVE.go" ]; do sleep 0.05; done; (sleep 1000 >/dev/null 2>&1 &); echo left`
	shell := &exec.Cmd{Path: "/bin/sh", Args: []string{"sh", "-c", "echo pid $$; (" + helper + `) & exec "$@"`, "sh"},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	p := startSidelockWith(t, shell, s, "run", "nightly", "--", "sh", "-c",
		`echo ready; until [ -e "$ALIVE.end" ]; do sleep 0.05; done; exit 3`)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.out.await(t, "ready")
	for _, next := range []struct{ file, then string }{{".go", "left"}, {".end", ""}} {
		if err := os.WriteFile(p.fifo+next.file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		p.out.await(t, next.then)
	}
	p.watchCommand()
	close(s.nextRelease(t).proceed)
	p.wantExit(3)
	p.wantCommandAlive()
}

// Under `ssh -t host sidelock run …`, there is no shell that could resume the job.
func TestRun_CtrlZWithoutShell_Resumes(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p, keyboard := startOnTerminal(t, s, nightlyArgs(
		shellArgs(`trap 'echo continued' CONT; echo ready; while :; do sleep 0.1; [ -e "$ALIVE.go" ] && exit 8; done`)...)...)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.out.await(t, "ready")
	typeKeys(t, keyboard, ctrlZ)
	p.out.await(t, "continued")
	if err := os.WriteFile(p.fifo+".go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	close(s.nextRelease(t).proceed)
	p.wantExit(8)
}

// With stty tostop, the terminal stops any background process that writes to it. Sidelock is in the background while
// the command owns the terminal.
func TestRun_MessageWithTostop_DoesNotSuspend(t *testing.T) {
	t.Parallel()
	s, p, keyboard, h := runOnTerminal(t,
		shellArgs(`stty tostop; echo ready; read line; grep SigIgn /proc/self/status; exit 6`))
	p.out.await(t, "ready")
	awaitForeground(t, keyboard, p.commandPID())
	h.send(`{"event":"jeopardy","reason":"no_quorum"}`)
	p.out.await(t, "is in jeopardy")
	typeKeys(t, keyboard, "go on\n")
	ignored, err := strconv.ParseUint(p.out.await(t, `SigIgn:\s*([0-9a-f]+)`)[1], 16, 64)
	if err != nil || ignored>>(syscall.SIGTTOU-1)&1 != 0 {
		t.Errorf("the command ignores %x, %v", ignored, err)
	}
	close(s.nextRelease(t).proceed)
	p.wantExit(6)
}

// awaitForeground waits until group is the terminal's foreground process group.
func awaitForeground(t *testing.T, keyboard *os.File, group int) {
	t.Helper()
	testenv.Eventually(t, "the command to get the terminal", func() bool {
		front, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPGRP)
		return err == nil && front == group
	})
}

func TestProcessGroup_OnlyZombies_IsNotAlive(t *testing.T) {
	t.Parallel()
	first := exec.Command("sleep", "1000")
	first.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}
	group := first.Process.Pid
	second := exec.Command("sleep", "1000")
	second.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: group}
	if err := second.Start(); err != nil {
		t.Fatal(err)
	}
	if err := first.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	awaitState(t, group, "Z") // not reaped yet
	if !groupAlive(group) {
		t.Error("its other process is alive")
	}
	if err := second.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	awaitState(t, second.Process.Pid, "Z")
	if groupAlive(group) {
		t.Error("a process group with only zombies is reported as alive")
	}
	_ = first.Wait()
	_ = second.Wait()
}
