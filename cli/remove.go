package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
)

// removeCommand is `sidelock remove MEMBER`.
type removeCommand struct {
	Name string // or the ID
	administration
}

const removeHelp = `Take a member that is gone for good out of the group. MEMBER is its name or ID,
as sidelock members shows them.`

// Run finds the member and removes it. The group refuses to lose its majority.
func (v *removeCommand) Run(ctx context.Context, c *call) error {
	cl, err := v.adminClient(ctx, c)
	if err != nil {
		return err
	}
	group, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	found := slices.DeleteFunc(group.Members, func(m api.Member) bool { return m.ID != v.Name && m.Name != v.Name })
	if len(found) != 1 {
		return fmt.Errorf("nothing was done: the group has %s called %s; `sidelock members` shows names and IDs",
			plural(len(found), "member"), v.Name)
	}
	_, err = cl.RemoveMember(ctx, found[0].ID)
	switch {
	case errors.Is(err, client.ErrOutcomeUnknown):
		return unknownOutcome("%s; `sidelock members` shows whether it was removed", plainError(err))
	case err != nil:
		return errors.New("nothing was done: " + c.explain(err))
	}
	c.out.line("%s (%s) is out of the group. While its sidecar runs, it is an agent. It may return as a member after "+
		"a minute or a restart: stop it.", safe(displayName(found[0].MemberRef)), safe(found[0].ID))
	return nil
}
