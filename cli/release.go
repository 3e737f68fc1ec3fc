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

// releaseCommand is `sidelock release`, with which an administrator ends grants of others.
type releaseCommand struct {
	Name      string
	Force     bool   `flag:"force" required:"" help:"Needed, because this ends the grants of other clients. Release your own with its lease ID through the API."`
	Kind      string `flag:"kind" placeholder:"KIND" enum:"lock,election" default:"lock" help:"What NAME is: lock or election."`
	Token     uint64 `flag:"token" placeholder:"T" help:"Fencing token of the grant. Needed with NAME. Without it, only show the holders."`
	Reason    string `flag:"reason" placeholder:"TEXT" help:"Why the grant is ended. The holder is told, and the history shows it. Without it, only show the holders."`
	Immediate bool   `flag:"immediate" help:"Free the lock at once. Unsafe, unless the holder is certainly dead."`
	Prefix    string `flag:"prefix" placeholder:"TEXT" help:"Instead of NAME: end the grants of all names with this prefix."`
	Owner     string `flag:"owner" placeholder:"OWNER" help:"Instead of NAME: end the grants of this owner, or of all processes of this host."`

	administration
}

// Run ends the selected grants. Without a reason, or without the token for NAME, it only shows them.
func (l *releaseCommand) Run(ctx context.Context, c *call) error {
	if !l.Force {
		return c.fault("force", "is needed, because this ends the grants of other clients")
	}
	if many := l.Prefix != "" || l.Owner != ""; many == (l.Name != "") || many && l.Token != 0 {
		return usageError("write either NAME, with its --token, or --prefix or --owner for many")
	}
	cl, err := l.adminClient(ctx, c)
	if err != nil {
		return err
	}
	grants, err := l.grants(ctx, cl)
	switch {
	case err != nil:
		return err
	case len(grants) == 0:
		return l.noSuchGrant()
	case l.Reason == "" || l.Name != "" && l.Token == 0:
		return l.showGrants(grants)
	}
	ended, longest, err := l.endAll(ctx, cl, grants)
	switch {
	case errors.Is(err, client.ErrOutcomeUnknown) && errors.Is(err, client.ErrStaleToken):
		return unknownOutcome("no selected grant is active any more; this command ended %d of %d, and possibly "+
			"more, because a response was lost", ended, len(grants))
	case errors.Is(err, client.ErrOutcomeUnknown):
		return unknownOutcome("%d of %d grants were ended, then: %s; repeat the command", ended, len(grants), c.explain(err))
	case err != nil:
		return fmt.Errorf("%d of %d grants were ended, then: %w; repeat the command", ended, len(grants), err)
	case ended == 0:
		return l.noSuchGrant()
	case longest == 0:
		c.out.line("ended %s; free now", plural(ended, "grant"))
		return nil
	case l.Name != "":
		c.out.line("%s, repeat with `--immediate`.", howToStop(grants[0].Holder))
	}
	c.out.line("ended %s; free when the holder releases it, in %s at the latest", plural(ended, "grant"),
		formatDuration(longest.Duration()))
	return nil
}

func (l *releaseCommand) noSuchGrant() error {
	return fmt.Errorf("nothing was done: there is no such grant; `sidelock %ss` shows who holds what", l.Kind)
}

// namedGrant is a grant and the name of its lock or election.
type namedGrant struct {
	name string
	api.Holder
}

// grants returns the selected grants.
func (l *releaseCommand) grants(ctx context.Context, cl *admin.Admin) (selected []namedGrant, err error) {
	kind, all := client.Kind(l.Kind), make([]*entry, 1)
	if l.Name != "" {
		all[0], err = getEntry(ctx, cl, kind, l.Name)
	} else {
		all, err = entries(ctx, cl, kind, admin.ListOptions{Prefix: l.Prefix})
	}
	for _, e := range all {
		if e.held > len(e.Holders) && err == nil { // a list has only the first ones
			e, err = getEntry(ctx, cl, kind, e.Name)
		}
		for _, h := range e.Holders {
			ofOwner := l.Owner == "" || l.Owner == h.Owner || l.Owner == hostOf(h.Owner)
			ending := h.Ended == "forced" && !l.Immediate && l.Name == ""
			if ofOwner && !ending && cmp.Or(l.Token, h.Token) == h.Token {
				selected = append(selected, namedGrant{e.Name, h})
			}
		}
	}
	if len(selected) == 0 && l.Token != 0 && l.Reason != "" { // the answer for a name has only the first holders too
		selected = []namedGrant{{l.Name, api.Holder{Token: l.Token}}}
	}
	return selected, err
}

// showGrants returns an error that lists the first grants, and says what to add to end them.
func (l *releaseCommand) showGrants(grants []namedGrant) error {
	text, add := fmt.Sprintf("nothing was done. This selects %s:", plural(len(grants), "grant")), "--reason '…'"
	for _, g := range grants[:min(len(grants), fewRows)] {
		text += "\n  " + safe(g.name+": "+heldBy(client.KindLock, g.Holder))
	}
	if l.Name != "" {
		add = fmt.Sprintf("--token %d %s", grants[0].Token, add)
	}
	return &exitError{code: ExitUsage, text: text + "\nTo release it add: " + add}
}

// howToStop returns how to stop a holder that may still run. It never names the process of `sidelock run`: that
// is just ending its command, which would go on without it.
func howToStop(h api.Holder) string {
	process := processOwner.FindStringSubmatch(h.Owner)
	switch command := h.Metadata[commandKey]; {
	case command != "":
		return fmt.Sprintf("sidelock is ending %s of %s: wait. Do not kill sidelock, or the job goes on beside the "+
			"next one. If its machine is certainly dead", safe(command), safe(h.Owner))
	case process != nil && process[2] != "1": // of a container, where kill has no effect on it
		return fmt.Sprintf("The job may still run: on %s, `kill -9 %s`, and end what it has started. If it is certainly dead",
			process[1], process[2])
	}
	return "The job may still run: stop it. If it is certainly dead"
}

// endAll ends grants, several at a time. It returns how many it ended, and the longest time until one of
// their names is free. A grant that has ended meanwhile does not count. If this command may have ended
// such a grant, the error matches both ErrStaleToken and ErrOutcomeUnknown.
func (l *releaseCommand) endAll(ctx context.Context, cl *admin.Admin, grants []namedGrant) (ended int,
	longest api.Milliseconds, failed error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var (
		mu      sync.Mutex
		unknown error
		calls   sync.WaitGroup
		slots   = make(chan struct{}, releasesAtOnce)
	)
	for _, g := range grants {
		slots <- struct{}{}
		calls.Go(func() {
			defer func() { <-slots }()
			done, err := cl.ForceRelease(ctx, client.Kind(l.Kind), g.name, g.Token, l.Reason, l.Immediate)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				ended, longest = ended+1, max(longest, done.FreeIn)
			case !errors.Is(err, client.ErrStaleToken):
				cancel(err) // the first one counts
			case errors.Is(err, client.ErrOutcomeUnknown):
				unknown = err
			}
		})
	}
	calls.Wait()
	return ended, longest, cmp.Or(context.Cause(ctx), unknown)
}
