package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/lease"
)

// holdFlags holds the flags shared by `run` and `elect`.
type holdFlags struct {
	TTL       time.Duration `flag:"ttl" placeholder:"TIME" default:"15s" help:"Time until others can take over if this machine fails. CMD survives shorter outages of its sidecar."`
	Owner     string        `flag:"owner" placeholder:"TEXT" help:"Owner name shown to other clients. Default: host name and process ID."`
	KillAfter time.Duration `flag:"kill-after" placeholder:"TIME" help:"Time from SIGTERM to SIGKILL for CMD. Default: a fifth of the TTL, at most 10s."`
	OnLost    string        `flag:"on-lost" placeholder:"LINE" help:"Shell command that stops work elsewhere if the lock is lost, before others can acquire it: 'docker kill NAME' if CMD is docker run."`
	clientFlags
}

// safetyMargin returns how long before the safe deadline the work must have stopped.
func safetyMargin(ttl time.Duration) time.Duration { return max(50*time.Millisecond, ttl/50) }

// check returns an error if a flag is out of range, and fills in the defaults that depend on other flags.
func (f *holdFlags) check(c *invocation) error {
	if len(f.Owner) > lease.MaxOwnerLen || f.Owner != sanitize(f.Owner) {
		return c.flagError("owner", "must be at most %d bytes of printable characters", lease.MaxOwnerLen)
	}
	if err := checkRange(c, "ttl", f.TTL, lease.MinTTL, lease.MaxTTL); err != nil {
		return err
	}
	if !c.isSet("kill-after") {
		f.KillAfter = min(f.TTL/5, maxKillAfter)
	}
	if maxDelay := (f.TTL/2 - safetyMargin(f.TTL)).Truncate(time.Millisecond); f.KillAfter < 0 || f.KillAfter > maxDelay {
		return c.flagError("kill-after", "%s is not between 0s and %s: a TTL of %s needs the rest for renewals",
			formatValue(f.KillAfter), formatValue(maxDelay), formatValue(f.TTL))
	}
	return nil
}

// holdRunner acquires a lock or leadership, runs a command under it, and releases it.
type holdRunner struct {
	c             *invocation
	kind          client.Kind
	names         []string
	options       client.LockOptions // converted by holdOptions for multi-lock requests and elections
	command       resolvedCommand    // zero if there is no command
	killAfter     time.Duration
	onLost        string
	server        clientFlags
	client        *client.Client
	progress      *progressReporter
	sidecarCtx    context.Context // canceled if no sidecar is found; see progressReporter
	roundDeadline time.Time       // when to give up in favor of the next round; zero means never
}

// commandKey is the metadata key that names the command running under a grant. If it is present, the grant's owner is
// the sidelock process, which terminates the command when the grant is lost.
const commandKey = "command"

// prepare resolves the command, creates the client, and checks that waiting for the lock or leadership would not
// deadlock.
func (f *holdFlags) prepare(c *invocation, kind client.Kind, names []string, o client.LockOptions) (h *holdRunner, err error) {
	sidecarCtx, giveUp := context.WithCancelCause(context.Background())
	h = &holdRunner{c: c, kind: kind, names: names, options: o, killAfter: f.KillAfter, onLost: f.OnLost,
		server: f.clientFlags, progress: newProgressReporter(c, giveUp), sidecarCtx: sidecarCtx}
	h.options.TTL, h.options.Owner = f.TTL, f.Owner
	h.options.OnJeopardy = h.reportJeopardy
	if c.command != nil {
		if h.command, err = resolveCommand(c.command); err != nil {
			return nil, err
		}
		if f.OnLost == "" && startsRemoteWork(c.command) {
			h.progress.print("%s starts work in another process, which keeps running alongside the next holder "+
				"if the %s is lost. Stop that work with --on-lost, such as 'docker kill NAME'", h.command.name(), kind)
		}
		h.options.Metadata = map[string]string{commandKey: h.command.name()}
		h.options.Grace = f.KillAfter + safetyMargin(f.TTL)
	}
	if h.client, err = f.retryingClient(h.progress, client.WithRetryTimeout(sidecarWaitTimeout)); err != nil {
		return nil, err
	}
	return h, h.checkNestedDeadlock()
}

// holdOptions returns the options for a multi-lock request or an election.
func (h *holdRunner) holdOptions() client.LeaseOptions {
	o := h.options
	return client.LeaseOptions{TTL: o.TTL, Grace: o.Grace, Owner: o.Owner, Metadata: o.Metadata, OnQueued: o.OnQueued,
		OnJeopardy: o.OnJeopardy}
}

// String returns the kind and the name, such as "lock nightly".
func (h *holdRunner) String() string { return string(h.kind) + " " + h.name() }

// name returns the resource name. Multiple locks are separated by commas, as in $SIDELOCK_LOCK.
func (h *holdRunner) name() string { return strings.Join(h.names, ",") }

// reportJeopardy is the OnJeopardy callback.
func (h *holdRunner) reportJeopardy(validFor time.Duration, reason string) {
	if !h.progress.shouldReport(failureKind{code: "jeopardy"}) {
		return
	}
	if reason != "" {
		reason = " (" + reason + ")"
	}
	h.progress.print("%s is in jeopardy: the sidecar cannot renew it%s; it will be considered lost in %s", h, reason,
		formatDuration(validFor))
}

// reportRecovery prints a line whenever the grant is renewed after a reported failure. It runs until the grant is
// released or lost.
func (h *holdRunner) reportRecovery(g grant) {
	before := lease.MaxTTL // time to the deadline at the previous check, if already failing then
	pollUntil(g.Context(), superviseInterval, func() bool {
		left := g.UntilDeadline()
		switch {
		case !h.progress.isFailing():
			left = lease.MaxTTL
		case left > before:
			h.progress.recordSuccess()
			h.progress.print("%s is being renewed again", h)
		}
		before = left
		return false
	})
}

// heldVar names the variable that lists all enclosing grants of a command, such as "lock/nightly/17
// election/boss/18". It contains tokens because, unlike lease IDs, they are not secret.
const heldVar = envPrefix + "HELD"

// grantKey returns the entry for a grant in [heldVar].
func (h *holdRunner) grantKey(name string, token uint64) string {
	return fmt.Sprintf("%s/%s/%d", h.kind, name, token)
}

// checkNestedDeadlock returns an error if this process runs under a grant that conflicts with the requested one, in
// which case each would wait for the other forever.
func (h *holdRunner) checkNestedDeadlock() error {
	enclosing := strings.Fields(h.c.env[heldVar])
	if len(enclosing) == 0 {
		return nil
	}
	for _, name := range h.names {
		for _, other := range h.lookup(context.Background(), name).Holders { // if the lookup fails, the wait reports the holders
			exclusive := orZero(other.Limit) == 1 || h.options.Limit == 0 || h.options.Limit == 1
			if exclusive && slices.Contains(enclosing, h.grantKey(name, other.Token)) {
				text := fmt.Sprintf(
					"%s %s is held by an enclosing command (token %d), so waiting for it would deadlock; "+
						"use another name, or omit this %s", h.kind, name, other.Token, h.c.name)
				return &exitError{code: ExitUsage, text: text}
			}
		}
	}
	return nil
}

// describeFirstHolder describes the holder of the first resource that has one. It returns "" if there is none or the
// sidecar does not respond.
func (h *holdRunner) describeFirstHolder(ctx context.Context) string {
	for _, name := range h.names {
		if holders := h.lookup(ctx, name).Holders; len(holders) > 0 {
			return describeHolder(h.kind, holders[0])
		}
	}
	return ""
}

// lookup returns the state of a resource. The state is empty if the sidecar does not respond within
// holderLookupTimeout.
func (h *holdRunner) lookup(ctx context.Context, name string) *resourceView {
	ctx, cancel := context.WithTimeout(ctx, holderLookupTimeout)
	defer cancel()
	e, _ := getResource(ctx, admin.New(h.client), h.kind, name)
	return e
}

// reportWait prints the queue position and the current holder, unless ctx is done.
func (h *holdRunner) reportWait(ctx context.Context, position int) {
	if h.options.Round != "" {
		if latest := h.latestRound(); latest != nil && latest.State == "running" && latest.Name == h.options.Round {
			h.progress.print("%s is running this round; waiting for the result", ownerHost(latest.Owner))
			return
		}
	}
	text := fmt.Sprintf("waiting for %s, queue position %d", h, position)
	if holder := h.describeFirstHolder(ctx); holder != "" {
		text += ", " + holder
	}
	if ctx.Err() == nil {
		h.progress.print("%s", sanitize(text))
	}
}

// dequeueDelay is the time allowed for the client to notify the sidecar that it is leaving the queue.
const dequeueDelay = 100 * time.Millisecond

// errSuspended interrupts a wait when job control suspends the program.
var errSuspended = errors.New("suspended")

// acquire calls request and returns its result. SIGINT or SIGTERM aborts the wait with a [signalError]. When the
// program is suspended, it leaves the queue so that it does not block other waiters, and it rejoins when it is
// resumed. The context passed to request is canceled when acquire returns.
func (h *holdRunner) acquire(request func(context.Context) (grant, error)) (grant, error) {
	for {
		g, err := h.acquireOnce(request)
		if !errors.Is(err, errSuspended) {
			h.progress.recordSuccess()
			if err == nil {
				go h.reportRecovery(g)
			}
			return g, err
		}
		time.Sleep(dequeueDelay) // a suspended process cannot send anything
		suspendOwnGroup()
	}
}

// acquireOnce calls request, and cancels it on the first signal or when the search for a sidecar is abandoned. A
// grant that request obtains after that is released.
func (h *holdRunner) acquireOnce(request func(context.Context) (grant, error)) (grant, error) {
	suspended, stopDelivery := suspendSignals()
	defer stopDelivery()
	ctx, cancel := context.WithCancel(h.sidecarCtx)
	reported := false
	h.options.OnQueued = func(position int) {
		h.progress.recordSuccess()
		// A user at a terminal wants to see progress, but a log needs only one line. A round prints none, because
		// cron mails all output.
		if h.c.host.isTerminal(h.c.stderr) || !reported && h.options.Round == "" {
			reported = true
			h.reportWait(ctx, position)
		}
	}
	var cause error // why the wait was aborted
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case s := <-h.c.signals:
			cause = &signalError{s}
		case <-suspended:
			cause = errSuspended
		case <-ctx.Done():
		}
		cancel()
	})
	wg.Go(func() { feedWatchdog(ctx, h.c.env) })
	g, err := request(ctx)
	cancel()
	wg.Wait()
	if cause == nil {
		cause = context.Cause(h.sidecarCtx)
	}
	if cause != nil && err == nil {
		h.release(g, runResult{})
	}
	if cause != nil {
		return nil, cause
	}
	return g, err
}

// run runs the command under a grant, and then releases the grant.
func (h *holdRunner) run(held grant) (runResult, error) {
	g := supervisor{c: h.c, held: held, killAfter: h.killAfter, onLost: h.onLost, margin: safetyMargin(h.options.TTL),
		printf: h.progress.print}
	v, err := g.run(h.command, h.childEnv(held.Token()))
	h.release(held, v)
	return v, err
}

// release releases g and, for a round, reports the command's exit code to the cluster. The exit code is omitted if g
// was lost, because the command was then terminated and its code does not reflect the work. A failure to release is
// printed unless g was already lost.
func (h *holdRunner) release(g grant, v runResult) {
	release, lost, timeout := g.Release, v.lost, releaseTimeout
	switch l, isLock := g.(*client.Lock); {
	case isLock && !v.started:
		release = l.ReleaseNotStarted
	case isLock && h.options.Round != "" && lost == nil:
		release = func(ctx context.Context) error {
			ctx, cancel := h.cancelOnSignal(ctx)
			defer cancel()
			return l.ReleaseWithExitCode(ctx, uint8(v.status.code))
		}
		if timeout = roundResultTimeout; !h.roundDeadline.IsZero() {
			timeout = max(releaseTimeout, min(timeout, time.Until(h.roundDeadline)))
		}
	}
	if lost != nil {
		timeout = lostReleaseTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	go feedWatchdog(ctx, h.c.env)
	switch err := release(ctx); {
	case err == nil || lost != nil:
	case errors.Is(err, client.ErrLost):
		h.progress.print("%s was lost before it was released: the command may have finished without holding it", h)
	case timeout > releaseTimeout:
		h.progress.print("%s: failed to report that %s exited with code %d; the cluster records it as lost (%s)",
			h.name(), h.options.Round, v.status.code, errorText(err))
	default:
		h.progress.print("%s could not be released (%s); it expires within %s", h, errorText(err),
			formatDuration(h.options.TTL))
	}
}

// cancelOnSignal returns a context that is canceled shortly after the first signal, leaving enough time for a release
// on a healthy cluster. Without it, reporting the result of a round could block for an hour.
func (h *holdRunner) cancelOnSignal(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	go func() {
		select {
		case <-h.c.signals:
			time.AfterFunc(lostReleaseTimeout, cancel)
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// childEnv returns this process's environment plus the variables that describe the grant and its sidecar. The sidecar
// is passed on because a different one might belong to another cluster, where the lock has a different value.
func (h *holdRunner) childEnv(token uint64) (list []string) {
	env := maps.Clone(h.c.env)
	delete(env, lockVar)
	delete(env, electionVar)
	delete(env, apiKeyVar) // a command that needs the key can read --api-key-file
	nameVar := lockVar
	if h.kind == client.KindElection {
		nameVar = electionVar
	}
	env[tokenVar], env[nameVar] = strconv.FormatUint(token, 10), h.name()
	if h.options.Round != "" {
		env[roundVar] = h.options.Round
	}
	for flag, value := range map[string]string{"server": h.server.url(), "api-key-file": h.server.APIKeyFile,
		"api-ca": h.server.APICA} {
		if h.c.onCommandLine(flag) {
			env[envName(flag)] = value
		}
	}
	for _, name := range h.names {
		env[heldVar] = strings.TrimSpace(env[heldVar] + " " + h.grantKey(name, token))
	}
	for name, value := range env {
		list = append(list, name+"="+value)
	}
	return list
}
