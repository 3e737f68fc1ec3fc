package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/lease"
)

// roundVar names the variable that holds the round of a command run with --once-per or --round.
const roundVar = envPrefix + "ROUND"

// chooseRound validates --once-per, --round and --max-attempts, and determines the round that this invocation belongs to.
func (r *runCommand) chooseRound(c *invocation, now time.Time) error {
	flag := "round"
	switch {
	case r.OncePer != "" && r.Round != "":
		return c.flagError("round", "contradicts --once-per, which names the round itself")
	case r.OncePer != "":
		flag = "once-per"
		times, err := parseSchedule(r.OncePer)
		if _, parseErr := time.ParseDuration(r.OncePer); parseErr == nil {
			err = errors.New(r.OncePer + " is a duration, not a cron schedule, so it cannot identify a round")
		}
		if err != nil {
			return c.flagError(flag, "%v: use the same schedule as the crontab entry, such as --once-per '0 3 * * *', "+
				"or @daily", err)
		}
		r.round = times.roundAt(now)
	case r.Round != "":
		if f := lease.ValidateRound(r.Round); f != nil {
			return c.flagError(flag, "%s", f.Detail)
		}
		r.round.name = r.Round
	case c.isSet("max-attempts"):
		return c.flagError("max-attempts", "requires --once-per or --round")
	default:
		return nil
	}
	for _, other := range []string{"shared", "limit"} {
		if c.isSet(other) {
			return c.flagError(flag, "contradicts --%s", other)
		}
	}
	if !c.isSet("ttl") { // a longer TTL lets the job survive a sidecar restart
		longest := maxDefaultRoundTTL
		if r.round.length > 0 {
			longest = min(maxDefaultRoundTTL, r.round.length/10)
		}
		r.TTL = max(r.TTL, longest)
	}
	return checkRange(c, "max-attempts", r.MaxAttempts, 1, lease.MaxRuns)
}

// maxWait returns how long to wait for the lock, or 0 for no limit. A round waits until shortly before the next one
// is due.
func (r *runCommand) maxWait(now time.Time) time.Duration {
	if r.round.next.IsZero() {
		return r.Wait
	}
	left := r.round.waitDeadline(now).Sub(now)
	if r.Wait > 0 {
		left = min(left, r.Wait)
	}
	return left
}

// warnScheduleMismatch warns if the crontab entry seems to have a different schedule than --once-per. Each run then
// starts shortly before the end of its round, and the next run is rejected.
func (r *runCommand) warnScheduleMismatch(h *holdRunner, now time.Time) {
	if next := r.round.next; !next.IsZero() && r.round.startsSuspiciouslyLate(now) {
		h.progress.print("warning: starts %s before %s: does the crontab schedule differ from --once-per?",
			formatDuration(next.Sub(now).Round(time.Second)), h.c.formatClock(next))
	}
}

// formatClock formats t as hours and minutes.
func (c *invocation) formatClock(t time.Time) string { return t.In(c.host.zone).Format("15:04") }

// latestRound returns the lock's running or most recent round, or nil if it is unknown.
func (h *holdRunner) latestRound() *api.Round {
	return h.lookup(context.Background(), h.names[0]).Round
}

// ownerHost returns the host part of a host:PID owner, sanitized for printing.
func ownerHost(owner string) string { return sanitize(hostOf(owner)) }

// skippedRoundError returns the result for a round that this invocation does not run, which is nil if the round is
// already done. err is the reason why the lock was not acquired. The message is a single line because cron mails it.
func (r *runCommand) skippedRoundError(h *holdRunner, err error) error {
	latest, interactive := h.latestRound(), h.c.host.isTerminal(h.c.stderr)
	text, code := r.describeRoundOutcome(err, cmp.Or(latest, &api.Round{}), h.c.formatClock)
	if code == ExitFailed {
		text += ": " + h.c.explain(err)
	}
	if code == ExitOK && interactive {
		text += ". To run it anyway, omit --once-per"
	}
	text = fmt.Sprintf("%s: %s %s", r.Names[0], sanitize(r.round.name), text)
	if code == ExitOK {
		h.progress.print("%s", text)
		return nil
	}
	return &exitError{code: code, text: text}
}

// describeRoundOutcome describes what happened to this invocation's round and returns the matching exit code. latest
// is the lock's running or most recent round.
func (r *runCommand) describeRoundOutcome(err error, latest *api.Round, clock func(time.Time) string) (text string, code int) {
	where, same := ownerHost(latest.Owner), latest.Name == r.round.name
	switch {
	case same && latest.State == "done": // it may have finished just after the wait
		return fmt.Sprintf("is done (%s, %s)", where, clock(latest.StartedAt.Add(latest.Duration.Duration()))), ExitOK
	case errors.Is(err, client.ErrRoundDone):
		return "is done", ExitOK
	case errors.Is(err, client.ErrRoundFailed) && same && latest.State == "lost":
		return fmt.Sprintf("started on %s but did not finish", where), ExitHeld
	case errors.Is(err, client.ErrRoundFailed) && same:
		return fmt.Sprintf("failed on %s (exit code %d) and will not be retried", where, orZero(latest.ExitCode)), ExitHeld
	case errors.Is(err, client.ErrRoundFailed):
		return "failed and will not be retried", ExitHeld
	case !errors.Is(err, client.ErrHeld):
		return "was not run on this machine", ExitFailed
	case same && latest.State == "running" && r.NoWait:
		return "is running on " + where, ExitHeld
	case same && latest.State == "running":
		return fmt.Sprintf("is still running on %s; the next round is due", where), ExitHeld
	case latest.State == "running":
		return fmt.Sprintf("was skipped: %s is still running %s", where, sanitize(latest.Name)), ExitHeld
	}
	return "was skipped: the lock is held", ExitHeld
}
