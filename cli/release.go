package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
)

// releaseCommand implements `sidelock release`, which lets an administrator force-release the grants of other
// clients.
type releaseCommand struct {
	Name      string
	Force     bool   `flag:"force" required:"" help:"Required, because this revokes the grants of other clients. To release your own, use the API with your lease ID."`
	Kind      string `flag:"kind" placeholder:"KIND" enum:"lock,election" default:"lock" help:"Kind of resource: lock or election."`
	Token     uint64 `flag:"token" placeholder:"T" help:"Fencing token of the grant. Required with NAME. Without it, only show the holders."`
	Message   string `flag:"message" placeholder:"TEXT" help:"Reason, which is sent to the holder and recorded in the history. Without it, only show the holders."`
	Immediate bool   `flag:"immediate" help:"Free the lock immediately. Unsafe unless the holder is known to be dead."`
	Prefix    string `flag:"prefix" placeholder:"TEXT" help:"Instead of NAME: revoke the grants of all names with this prefix."`
	Owner     string `flag:"owner" placeholder:"OWNER" help:"Instead of NAME: revoke the grants of this owner, or of all processes of this host."`

	adminFlags
}

// Run force-releases the selected grants. If the reason is missing, or NAME is given without a token, it only lists
// them.
func (l *releaseCommand) Run(ctx context.Context, c *invocation) error {
	if !l.Force {
		return c.flagError("force", "is required, because this revokes the grants of other clients")
	}
	if many := l.Prefix != "" || l.Owner != ""; many == (l.Name != "") || many && l.Token != 0 {
		return usageError("specify either NAME, with its --token, or --prefix or --owner to select several grants")
	}
	cl, err := l.adminClient(ctx, c)
	if err != nil {
		return err
	}
	grants, err := l.selectGrants(ctx, cl)
	switch {
	case err != nil:
		return err
	case len(grants) == 0:
		return l.noSuchGrant()
	case l.Message == "" || l.Name != "" && l.Token == 0:
		return l.dryRunError(grants)
	}
	released, longest, err := l.releaseAll(ctx, cl, grants)
	switch {
	case errors.Is(err, client.ErrOutcomeUnknown) && errors.Is(err, client.ErrStaleToken):
		return unknownOutcome("no selected grant is active any more; this command revoked %d of %d, and possibly "+
			"more, because a response was lost", released, len(grants))
	case errors.Is(err, client.ErrOutcomeUnknown):
		return unknownOutcome("%d of %d grants were revoked before an error: %s; repeat the command", released, len(grants),
			c.explain(err))
	case err != nil:
		return fmt.Errorf("%d of %d grants were revoked before an error: %w; repeat the command", released, len(grants), err)
	case released == 0:
		return l.noSuchGrant()
	case longest == 0:
		c.out.line("revoked %s; free now", plural(released, "grant"))
		return nil
	case l.Name != "":
		c.out.line("%s, repeat with `--immediate`.", stopAdvice(grants[0].Holder))
	}
	c.out.line("revoked %s; free when the holder releases it, in %s at the latest", plural(released, "grant"),
		formatDuration(longest.Duration()))
	return nil
}

func (l *releaseCommand) noSuchGrant() error {
	return fmt.Errorf("nothing was done: there is no such grant; `sidelock %ss` shows who holds what", l.Kind)
}

// namedGrant is a grant together with the name of its resource.
type namedGrant struct {
	name string
	api.Holder
}

// selectGrants returns the grants that match the flags.
func (l *releaseCommand) selectGrants(ctx context.Context, cl *admin.Admin) (selected []namedGrant, err error) {
	kind, views := client.Kind(l.Kind), make([]*resourceView, 1)
	if l.Name != "" {
		views[0], err = getResource(ctx, cl, kind, l.Name)
	} else {
		views, err = listResources(ctx, cl, kind, admin.ListOptions{Prefix: l.Prefix})
	}
	for _, e := range views {
		if e.holderCount > len(e.Holders) && err == nil { // lists truncate the holders
			e, err = getResource(ctx, cl, kind, e.Name)
		}
		for _, h := range e.Holders {
			ofOwner := l.Owner == "" || l.Owner == h.Owner || l.Owner == hostOf(h.Owner)
			alreadyForced := h.EndReason == "force_released" && !l.Immediate && l.Name == ""
			if ofOwner && !alreadyForced && cmp.Or(l.Token, h.Token) == h.Token {
				selected = append(selected, namedGrant{e.Name, h})
			}
		}
	}
	if len(selected) == 0 && l.Token != 0 && l.Message != "" { // a single resource's holders may be truncated too
		selected = []namedGrant{{l.Name, api.Holder{Token: l.Token}}}
	}
	return selected, err
}

// dryRunError returns an error that lists the first few grants and the flags needed to release them.
func (l *releaseCommand) dryRunError(grants []namedGrant) error {
	text, add := fmt.Sprintf("nothing was done. This selects %s:", plural(len(grants), "grant")), "--message '…'"
	for _, g := range grants[:min(len(grants), maxDetailRows)] {
		text += "\n  " + sanitize(g.name+": "+describeHolder(client.KindLock, g.Holder))
	}
	if l.Name != "" {
		add = fmt.Sprintf("--token %d %s", grants[0].Token, add)
	}
	return &exitError{code: ExitUsage, text: text + "\nTo release it add: " + add}
}

// stopAdvice explains how to stop a holder that may still be running. It never suggests killing a `sidelock run`
// process, which is busy terminating its command; the command would otherwise survive it.
func stopAdvice(h api.Holder) string {
	process := processOwnerPattern.FindStringSubmatch(h.Owner)
	switch command := h.Metadata[commandKey]; {
	case command != "":
		return fmt.Sprintf("sidelock is terminating %s of %s; wait for it. Do not kill sidelock, or the job will "+
			"overlap with the next one. If its machine is certainly dead", sanitize(command), sanitize(h.Owner))
	case process != nil && process[2] != "1": // kill has no effect on a container's PID 1
		return fmt.Sprintf("The job may still be running: on %s, `kill -9 %s` and its child processes. If it is certainly dead",
			process[1], process[2])
	}
	return "The job may still be running: stop it. If it is certainly dead"
}

// releaseAll force-releases grants concurrently. It returns how many it released and the longest time until one of
// the resources becomes free. Grants that were already gone are not counted. If this command may itself have released
// such a grant, the error matches both ErrStaleToken and ErrOutcomeUnknown.
func (l *releaseCommand) releaseAll(ctx context.Context, cl *admin.Admin, grants []namedGrant) (released int,
	longest api.Milliseconds, failed error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var (
		mu      sync.Mutex
		unknown error
		wg      sync.WaitGroup
		slots   = make(chan struct{}, maxConcurrentReleases)
	)
	for _, g := range grants {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			resp, err := cl.ForceRelease(ctx, client.Kind(l.Kind), g.name, g.Token, l.Message, l.Immediate)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				released, longest = released+1, max(longest, resp.FreeIn)
			case !errors.Is(err, client.ErrStaleToken):
				cancel(err) // the first error wins
			case errors.Is(err, client.ErrOutcomeUnknown):
				unknown = err
			}
		})
	}
	wg.Wait()
	return released, longest, cmp.Or(context.Cause(ctx), unknown)
}
