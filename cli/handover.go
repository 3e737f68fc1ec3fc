package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
)

// handoverCommand is `sidelock handover NAME`.
type handoverCommand struct {
	Name string
	administration
}

const handoverHelp = `Let the next candidate of an election lead: the one that has waited longest. The
leader stops its work first. If it stands again, it is the last in the queue.

Like release --force, this needs a sidecar on this machine and its user or root,
or an API key with admin.`

// Run ends the leadership, and waits until another candidate leads.
func (h *handoverCommand) Run(ctx context.Context, c *call) error {
	cl, err := h.adminClient(ctx, c)
	if err != nil {
		return err
	}
	before, err := cl.GetElection(ctx, h.Name)
	switch {
	case err != nil:
		return err
	case before.Leader == nil:
		return fmt.Errorf("nothing was done: nobody leads election %s", h.Name)
	case len(before.Candidates) == 0:
		return fmt.Errorf("nothing was done: only %s stands for election %s", safe(before.Leader.Owner), h.Name)
	}
	done, err := cl.ForceRelease(ctx, client.KindElection, h.Name, before.Leader.Token, "handed over to the next candidate",
		false)
	switch stale, unknown := errors.Is(err, client.ErrStaleToken), errors.Is(err, client.ErrOutcomeUnknown); {
	case stale && unknown: // the leadership has ended, probably by an attempt whose response was lost
		done = &api.Forced{Owner: before.Leader.Owner, Token: before.Leader.Token}
	case stale:
		return fmt.Errorf("nothing was done: the leader of election %s has just changed", h.Name)
	case unknown:
		return unknownOutcome("%s; `sidelock show %s` shows who leads", c.explain(err), h.Name)
	case err != nil:
		return err
	}
	within := done.FreeIn.Duration() + handoverWithin
	ctx, cancel := context.WithTimeoutCause(ctx, within, fmt.Errorf("nobody leads election %s after %s", h.Name,
		formatDuration(within)))
	defer cancel()
	var after *api.Election
	repeat(ctx, handoverLookEvery, func() bool {
		after, err = cl.GetElection(ctx, h.Name)
		return err == nil && after.Leader != nil && after.Leader.Token > done.Token
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	c.out.line("election %s: %s leads after %s", h.Name, safe(after.Leader.Owner), safe(done.Owner))
	return nil
}

// The bounds of `sidelock handover`.
const (
	handoverWithin    = 5 * time.Second // for the next candidate, once the leader has stopped
	handoverLookEvery = 50 * time.Millisecond
)
