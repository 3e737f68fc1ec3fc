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
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestRun_ProgramKilled_KillsCommand(t *testing.T) {
	t.Parallel()
	_, p, h, _ := runNightly(t, longTTL, longTTL, shellArgs("echo ready; exec sleep 1000")...)
	p.out.await(t, "ready")
	p.signal(syscall.SIGKILL)
	p.awaitCommandDead()
	select {
	case <-h.closed:
	case <-time.After(testTimeout):
		t.Error("the connection lives on")
	}
}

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
	return cmd.ProcessState.ExitCode()
}

// startOnTerminal starts the program as `ssh -t` would, in its own session with a pseudoterminal. It returns the
// master side of that terminal.
func startOnTerminal(t *testing.T, s *fakeSidecar, args ...string) (*testProcess, *os.File) {
	t.Helper()
	return startOnTerminalWith(t, os.Environ(), s, args...)
}

func startOnTerminalWith(t *testing.T, env []string, s *fakeSidecar, args ...string) (*testProcess, *os.File) {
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
	cmd := &exec.Cmd{Env: env, Stdin: tty, Stdout: tty, Stderr: tty, SysProcAttr: &syscall.SysProcAttr{Setsid: true,
		Setctty: true}}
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

// awaitState waits until a process is in the given /proc state, such as T (stopped) or S (sleeping). D also counts as
// T: a shell whose child was stopped between vfork and exec waits in state D, and is effectively stopped without ever
// reaching T.
func awaitState(t *testing.T, pid int, state byte) {
	t.Helper()
	ticker, late := time.NewTicker(5*time.Millisecond), time.After(testTimeout)
	defer ticker.Stop()
	for {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if i := bytes.LastIndexByte(stat, ')'); i >= 0 && (stat[i+2] == state || state == 'T' && stat[i+2] == 'D') {
			return
		}
		select {
		case <-ticker.C:
		case <-late:
			t.Fatalf("process %d does not become %c: %s", pid, state, stat)
		}
	}
}

// runOnTerminal starts `sidelock run` as a shell job on a terminal and grants it the lock.
func runOnTerminal(t *testing.T, validFor time.Duration, command []string) (*fakeSidecar, *testProcess, *os.File,
	*fakeStream) {
	t.Helper()
	s := newFakeSidecar(t)
	p, keyboard := startOnTerminalWith(t, append(os.Environ(), asShellVar+"=yes"), s,
		append([]string{"run", "nightly", "--ttl", longTTL.String()}, command...)...)
	job, err := strconv.Atoi(p.out.await(t, `job (\d+)\n`)[1])
	if err != nil {
		t.Fatal(err)
	}
	p.jobPID = job
	h := s.nextStream(t)
	h.grantLock(17, longTTL, validFor)
	p.watchCommand()
	return s, p, keyboard, h
}

const (
	ctrlC = "\x03"
	ctrlZ = "\x1a"
)

func TestRun_CommandReadsTerminal_MovesToForeground(t *testing.T) {
	t.Parallel()
	s, p, keyboard, h := runOnTerminal(t, longTTL, shellArgs("read line; echo got $line; read line; echo also $line; exit 6"))
	typeKeys(t, keyboard, "this\n")
	p.out.await(t, "got this\n")
	awaitState(t, p.commandPID(), 'S') // blocked in the second read
	typeKeys(t, keyboard, ctrlZ)
	awaitState(t, p.programPID(), 'T') // a shell expects both processes of the job to stop
	awaitState(t, p.commandPID(), 'T')
	p.signal(syscall.SIGCONT)
	awaitState(t, p.commandPID(), 'S')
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
	s, p, keyboard, h := runOnTerminal(t, longTTL,
		shellArgs("trap 'echo trapped; exit 5' INT; echo ready; while :; do sleep 0.1; done"))
	p.out.await(t, "ready")
	typeKeys(t, keyboard, ctrlC)
	expectRelease(t, s, h, p)
	p.wantExit(5)
}

func TestRun_CtrlZ_SuspendsCommand(t *testing.T) {
	t.Parallel()
	s, p, keyboard, h := runOnTerminal(t, longTTL,
		shellArgs("echo ready; read line </dev/zero & while :; do sleep 0.1; [ -e \"$ALIVE.go\" ] && exit 8; done"))
	p.out.await(t, "ready")
	typeKeys(t, keyboard, ctrlZ)
	awaitState(t, p.programPID(), 'T')
	awaitState(t, p.commandPID(), 'T')
	if err := os.WriteFile(p.fifo+".go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p.signal(syscall.SIGCONT)
	expectRelease(t, s, h, p)
	p.wantExit(8)
}

func TestRun_LockLostWhileSuspended_DoesNotResumeCommand(t *testing.T) {
	t.Parallel()
	// If the command were resumed, it would print a line on SIGTERM.
	s, p, keyboard, h := runOnTerminal(t, 3*time.Second,
		append([]string{"--kill-after", "100ms"}, shellArgs("trap 'echo continued' TERM; echo ready; while :; do sleep 0.1; done")...))
	p.out.await(t, "ready")
	typeKeys(t, keyboard, ctrlZ)
	awaitState(t, p.programPID(), 'T')
	awaitState(t, p.commandPID(), 'T')
	<-time.After(3 * time.Second) // the lock expires while both are suspended
	p.signal(syscall.SIGCONT)
	p.awaitCommandDead()
	expectRelease(t, s, h, p)
	p.wantExit(ExitLockLost)
	if strings.Contains(p.out.String(), "continued") {
		t.Errorf("command continued to run:\n%s", p.out)
	}
}

// The job runs its work under timeout(1), which creates its own process group. The shell exits on SIGTERM, but the
// work ignores it.
func TestRun_EscapedProcess_IsKilledBeforeRelease(t *testing.T) {
	t.Parallel()
	script := `timeout 1000 sh -c 'trap "" TERM; echo ready; while :; do sleep 0.1; done' & echo pid $!; wait`
	s, p, h, deadline := runNightly(t, wideMarginTTL, 5*time.Second, append([]string{"--kill-after", "1s"}, shellArgs(script)...)...)
	p.out.await(t, "ready")
	d := s.nextRelease(t)
	for _, m := range pidLine.FindAllStringSubmatch(p.out.String(), -1) {
		if group, err := strconv.Atoi(m[1]); err != nil || groupAlive(group) {
			t.Errorf("lock was released while process group %d is alive (error: %v)", group, err)
		}
	}
	p.awaitCommandDead()
	if late := p.deadAt.Sub(deadline); d.lease != h.lease || late > 0 {
		t.Errorf("the work lived %s longer than the lock", late)
	}
	close(d.proceed)
	p.wantExit(ExitLockLost)
}

func TestRun_ProcessInOwnSession_IsLeftAlone(t *testing.T) {
	t.Parallel()
	s, p, _,
		_ := runNightly(t, longTTL, longTTL,
		shellArgs(
			`setsid sh -c 'echo pid $$; echo away; exec sleep 1000 >/dev/null 2>&1' & while [ ! -e "$ALIVE.go" ]; do sleep 0.05; done`)...)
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

// runWithWatchdog starts `run` with systemd's watchdog enabled. The returned function fails the test unless the given
// number of pings arrive.
func runWithWatchdog(t *testing.T, s *fakeSidecar) (mustPing func(times int)) {
	t.Helper()
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: t.TempDir() + "/s", Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { systemd.Close() })
	startSidelockWith(t, &exec.Cmd{Env: append(os.Environ(), "NOTIFY_SOCKET="+systemd.LocalAddr().String(), "WATCHDOG_USEC=100000")},
		s, "run", "nightly", "--", "true")
	return func(times int) {
		t.Helper()
		for range times {
			got := make([]byte, 100)
			_ = systemd.SetReadDeadline(time.Now().Add(testTimeout))
			if n, err := systemd.Read(got); err != nil || string(got[:n]) != "WATCHDOG=1" {
				t.Fatalf("%q, %v", got[:n], err)
			}
		}
	}
}

// No command sends pings during a wait, so the watchdog would otherwise kill a waiter or a standby candidate.
func TestRun_WaitingUnderSystemd_SendsPings(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	mustPing := runWithWatchdog(t, s)
	s.nextStream(t)
	mustPing(3)
}

// The sidecar may be slow to respond to a release.
func TestRun_ReleasingUnderSystemd_SendsPings(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	mustPing := runWithWatchdog(t, s)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	s.nextRelease(t) // never gets a response
	mustPing(20)     // more than could have been sent before the release
}

func TestRun_PreexistingChild_IsLeftAlone(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	shell := &exec.Cmd{Path: "/bin/sh", Args: []string{"sh", "-c",
		`(exec 3<>"$ALIVE"; exec timeout 1000 sleep 1000 >/dev/null 2>&1) & echo pid $!; exec "$@"`, "sh"}}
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
	helper := `exec 3<>"$ALIVE"; until [ -e "$ALIVE.go" ]; do sleep 0.05; done; (timeout 1000 sleep 1000 >/dev/null 2>&1 & echo pid $!); echo left`
	shell := &exec.Cmd{Path: "/bin/sh", Args: []string{"sh", "-c", "(" + helper + `) & exec "$@"`, "sh"}}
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
	p, keyboard := startOnTerminal(t, s, append([]string{"run", "nightly", "--ttl", longTTL.String()},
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
	s, p, keyboard, h := runOnTerminal(t, longTTL,
		shellArgs(`stty tostop; echo ready; read line; grep SigIgn /proc/self/status; exit 6`))
	p.out.await(t, "ready")
	awaitForeground(t, keyboard, p.commandPID())
	h.send(`{"event":"jeopardy","valid_for_ms":18000,"reason":"no_quorum"}`)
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
	ticker, late := time.NewTicker(5*time.Millisecond), time.After(testTimeout)
	defer ticker.Stop()
	for {
		if front, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPGRP); err == nil && front == group {
			return
		}
		select {
		case <-ticker.C:
		case <-late:
			t.Fatal("the command does not get the terminal")
		}
	}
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
	awaitState(t, group, 'Z') // not reaped yet
	if !groupAlive(group) {
		t.Error("its other process is alive")
	}
	if err := second.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	awaitState(t, second.Process.Pid, 'Z')
	if groupAlive(group) {
		t.Error("a process group with only zombies is reported as alive")
	}
	_ = first.Wait()
	_ = second.Wait()
}
