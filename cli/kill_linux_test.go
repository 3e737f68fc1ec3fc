package cli

import (
	"slices"
	"syscall"
	"testing"
)

// Each process of the chain exits before a scan of /proc gets to it.
func TestRun_SelfRespawningProcess_IsKilled(t *testing.T) {
	t.Parallel()
	for name, wrapper := range map[string]string{"same group": "", "own group": "timeout 1000"} {
		t.Run(name, func(t *testing.T) {
			s, p, _ := runNightly(t, shellArgs(
				`echo 'if [ -e "$ALIVE" ]; then sh "$0" & fi' >"$ALIVE.sh"; `+wrapper+` sh "$ALIVE.sh"; sleep 0.1`)...)
			release := s.nextRelease(t)
			p.awaitCommandDead()
			close(release.proceed)
			p.wantExit(ExitOK)
		})
	}
}

// If the command is another `sidelock run`, its death releases a lock, so its own command must have stopped by then.
func TestKill_StopsProcessesBeforeKillingAny(t *testing.T) {
	t.Parallel()
	var sent []syscall.Signal
	ch := &childProcess{pgid: 100, sendSignal: func(_ int, s syscall.Signal) error {
		sent = append(sent, s)
		return syscall.ESRCH
	}}
	ch.kill()
	if got, want := slices.Compact(sent), []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL}; !slices.Equal(got, want) {
		t.Errorf("sent %v, want %v", got, want)
	}
}
