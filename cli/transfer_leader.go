package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
)

// transferElectionLeaderCommand implements `sidelock transfer-leader NAME`.
type transferElectionLeaderCommand struct {
	Name string
	adminFlags
}

const transferLeaderHelp = `Transfer leadership to the candidate that has waited longest. The leader stops
its work first. If it campaigns again, it joins the back of the queue.

Like release --force, this must run on a sidecar's machine as that sidecar's
user or root, or with an API key that has admin permission.`

// Run force-releases the current leadership and waits until another candidate takes over.
func (h *transferElectionLeaderCommand) Run(ctx context.Context, c *invocation) error {
	cl, err := h.adminClient(ctx, c)
	if err != nil {
		return err
	}
	before, err := cl.GetElection(ctx, h.Name)
	switch {
	case err != nil:
		return err
	case before.Leader == nil:
		return fmt.Errorf("nothing was done: election %s has no leader", h.Name)
	case len(before.Candidates) == 0:
		return fmt.Errorf("nothing was done: %s is the only candidate in election %s",
			replaceUnprintable(before.Leader.Owner), h.Name)
	}
	released, err := cl.ForceRelease(ctx, client.KindElection, h.Name, before.Leader.Token,
		"leadership was transferred to the next candidate", false)
	switch stale, unknown := errors.Is(err, client.ErrStaleToken), errors.Is(err, client.ErrOutcomeUnknown); {
	case stale && unknown: // probably released by an attempt whose response was lost
		released = &api.ForceReleaseResponse{Owner: before.Leader.Owner, Token: before.Leader.Token}
	case stale:
		return fmt.Errorf("nothing was done: the leader of election %s has just changed", h.Name)
	case unknown:
		return unknownOutcomeError("%s; `sidelock show %s` shows the current leader", c.describeError(err),
			nameAsArgument(h.Name))
	case err != nil:
		return err
	}
	timeout := released.FreeIn.Duration() + electionTakeoverTimeout
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("election %s still has no leader after %s", h.Name,
		formatDuration(timeout)))
	defer cancel()
	var after *api.Election
	pollUntil(ctx, electionTakeoverPollInterval, func() bool {
		after, err = cl.GetElection(ctx, h.Name)
		return err == nil && after.Leader != nil && after.Leader.Token > released.Token
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	c.out.printLine("election %s: %s took over from %s",
		h.Name, replaceUnprintable(after.Leader.Owner), replaceUnprintable(released.Owner))
	return nil
}

// Timing of `sidelock transfer-leader`.
const (
	electionTakeoverTimeout      = 5 * time.Second // for the next candidate to take over after the leader stops
	electionTakeoverPollInterval = 50 * time.Millisecond
)
