//go:build unix

package cli

import (
	"slices"
	"testing"
)

func TestRun_UnusualNames_ReachCommandUnambiguously(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	args := []string{"run", "--", "-a,b", "c d/e"}
	p := startSidelock(t, s, append(args, shellArgs(`echo "$SIDELOCK_LOCK|$SIDELOCK_HELD"`)...)...)
	h := s.nextStream(t)
	if got := h.form["names"]; !slices.Equal(got, args[2:]) {
		t.Errorf("requested %q", got)
	}
	h.grantLock(17, longTTL, longTTL)
	p.out.await(t, `-a,b\nc d/e\|lock/-a%2Cb/17 lock/c%20d%2Fe/17\n`)
	close(s.nextRelease(t).proceed)
	p.awaitExit()
}

func TestRun_NameBetweenTwoSeparators_NeedNotStartWithDash(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, append([]string{"run", "--", "plain"}, shellArgs(`echo "$SIDELOCK_LOCK"`)...)...)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.out.await(t, `plain\n`)
	close(s.nextRelease(t).proceed)
	p.wantExit(ExitOK)
}

func TestElect_NameWithColon_PrintsOnlyReasonOfLoss(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, "elect", "app: boss", "--ttl", longTTL.String())
	h := s.nextStream(t)
	h.grantLeadership(17, longTTL, longTTL)
	p.out.await(t, `leading`)
	h.send(`{"event":"lost","reason":"expired"}`)
	p.out.await(t, `(?m)  lost      "app: boss"  token 17  expired$`)
}
