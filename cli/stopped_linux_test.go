package cli

import (
	"os"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
	"golang.org/x/sys/unix"
)

func TestRun_StoppedCommandIsAskedToEnd_IsResumed(t *testing.T) {
	t.Parallel()
	for sig, want := range map[syscall.Signal]int{
		syscall.SIGTERM: 5, syscall.SIGHUP: 5, syscall.SIGQUIT: 5, syscall.SIGINT: diedOfSIGINT,
	} {
		t.Run(unix.SignalName(sig), func(t *testing.T) {
			t.Parallel()
			s, p, h := runNightly(t, shellArgs("trap 'exit 5' TERM HUP QUIT INT; kill -STOP $$; "+loopForever)...)
			awaitState(t, p.commandPID(), "T")
			p.signal(sig)
			expectRelease(t, s, h, p)
			p.wantExit(want)
		})
	}
}

// The script runs its trap only after its current step has ended.
func TestRun_SIGINTWhileStepIsStopped_ResumesStep(t *testing.T) {
	t.Parallel()
	s, p, h := runNightly(t, shellArgs(`trap 'exit 5' INT; sh -c 'kill -STOP $$; exec sleep 1000'`)...)
	testenv.Eventually(t, "the step to stop", func() bool {
		step := childOf(p.commandPID())
		return step != 0 && inState(step, "T")
	})
	p.signal(syscall.SIGINT)
	expectRelease(t, s, h, p)
	p.wantExit(diedOfSIGINT)
}

// runuser blocks the terminal's stop signals, and stops itself with SIGSTOP when its child stops.
func TestRun_PromptUnderRunuser_GetsTerminalAndCanBeSuspended(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "runuser")
	if os.Getuid() != 0 {
		testenv.Unavailable(t, "runuser needs root")
	}
	s, p, keyboard, h := runOnTerminal(t,
		shellArgs(`exec runuser -u nobody -- sh -c 'read line; echo got $line; read line; echo also $line; exit 6'`))
	typeKeys(t, keyboard, "this\n")
	p.out.await(t, "got this\n")
	awaitState(t, p.commandPID(), "S") // runuser has resumed its child, which would cancel a Ctrl-Z
	typeKeys(t, keyboard, ctrlZ)
	p.awaitSuspended()
	p.signal(syscall.SIGCONT)
	typeKeys(t, keyboard, "that\n")
	p.out.await(t, "also that\n")
	expectRelease(t, s, h, p)
	p.wantExit(6)
}
