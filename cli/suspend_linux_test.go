package cli

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// queueOnTerminal starts the program as a shell job on a terminal and queues its request.
func queueOnTerminal(t *testing.T, args ...string) (*fakeSidecar, *testProcess, *os.File, *fakeStream) {
	t.Helper()
	s := newFakeSidecar(t)
	p, keyboard := startOnTerminalWith(t, append(os.Environ(), asShellVar+"=yes"), s, args...)
	job, err := strconv.Atoi(p.out.await(t, `job (\d+)\n`)[1])
	if err != nil {
		t.Fatal(err)
	}
	p.jobPID = job
	h := s.nextStream(t)
	h.send(`{"event":"queued","position":1,"lease":%q}`, h.lease)
	return s, p, keyboard, h
}

// awaitClosed waits until the client has closed the stream.
func (h *fakeStream) awaitClosed(t *testing.T) {
	t.Helper()
	select {
	case <-h.closed:
	case <-time.After(testTimeout):
		t.Fatal("program is still queued")
	}
}

func TestRun_WaiterSuspended_LeavesQueue(t *testing.T) {
	t.Parallel()
	s, p, keyboard, h := queueOnTerminal(t, append([]string{"run", "nightly"}, shellArgs("exit 6")...)...)
	typeKeys(t, keyboard, ctrlZ)
	h.awaitClosed(t)
	awaitState(t, p.programPID(), 'T')
	if len(s.streams) > 0 {
		t.Error("program is queued while it is suspended")
	}
	p.signal(syscall.SIGCONT)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	close(s.nextRelease(t).proceed)
	p.wantExit(6)
}

func TestElect_LeaderSuspended_Resigns(t *testing.T) {
	t.Parallel()
	s, p, keyboard, h := queueOnTerminal(t, "elect", "boss")
	h.grantLeadership(17, longTTL, longTTL)
	p.out.await(t, "leading   boss  token 17")
	typeKeys(t, keyboard, ctrlZ)
	expectResign(t, s, h)
	awaitState(t, p.programPID(), 'T')
	p.signal(syscall.SIGCONT)
	s.nextStream(t).grantLeadership(18, longTTL, longTTL)
	p.out.await(t, "leading   boss  token 18")
}

// suspendPastDeadline suspends a job until its lock's initial deadline has passed. If event is not empty, the sidecar
// sends it before the job is resumed.
func suspendPastDeadline(t *testing.T, event string) (*fakeSidecar, *testProcess, *fakeStream) {
	t.Helper()
	const validFor = 3 * time.Second
	s, p, keyboard, h := runOnTerminal(t, validFor,
		append([]string{"--kill-after", "100ms"}, shellArgs(
			`echo ready; while :; do sleep 0.1; [ -e "$ALIVE.go" ] && exit 8; done`)...))
	p.out.await(t, "ready")
	typeKeys(t, keyboard, ctrlZ)
	awaitState(t, p.programPID(), 'T')
	awaitState(t, p.commandPID(), 'T')
	<-time.After(validFor)
	if event != "" {
		h.send("%s", event)
		h.send("") // returns only after the previous line has been written
	}
	if err := os.WriteFile(p.fifo+".go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p.signal(syscall.SIGCONT)
	return s, p, h
}

func TestSuspendedJob_LockRenewed_Resumes(t *testing.T) {
	t.Parallel()
	s, p, h := suspendPastDeadline(t, `{"event":"keepalive","valid_for_ms":20000}`)
	expectRelease(t, s, h, p)
	p.wantExit(8)
}

func TestSuspendedJob_LockLost_PrintsReason(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ said, why string }{
		"force_released": {`{"event":"lost","reason":"force_released","message":"stuck since noon"}`, "is lost: force_released: stuck since noon"},
		"no event":       {"", "it was not renewed while this job was suspended for ([3-9]|[1-9][0-9])(\\.[1-9])?s"},
		"disconnected":   {`{"event":"lost","reason":"disconnected"}`, "is lost: disconnected"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, p, _ := suspendPastDeadline(t, tc.said)
			if tc.said == "" || strings.Contains(tc.said, "force_released") {
				close(s.nextRelease(t).proceed)
			}
			p.wantExit(ExitLockLost)
			p.out.await(t, tc.why) // the terminal's output may arrive late
		})
	}
}

// systemd signals all processes of a service. Suspending run lets the job exit before run can handle its own signal.
func TestRunOncePer_JobExitsBeforeSignalIsHandled_RoundFails(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, oncePerArgs(shellArgs("trap 'exit 0' TERM; echo ready; while :; do sleep 0.1; done")...)...)
	s.nextStream(t).grantLock(17, 5*time.Minute, 5*time.Minute)
	p.watchCommand()
	p.out.await(t, "ready")
	p.signal(syscall.SIGSTOP)
	awaitState(t, p.programPID(), 'T')
	p.signal(syscall.SIGTERM)
	_ = syscall.Kill(p.commandPID(), syscall.SIGTERM) // awaitCommandDead fails if this does
	p.awaitCommandDead()
	p.signal(syscall.SIGCONT)
	release := s.nextRelease(t)
	if got := release.form.Get("exit_code"); got != "1" {
		t.Errorf("reported exit code %q, want 1", got)
	}
	close(release.proceed)
	p.wantExit(ExitFailed)
}
