package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
)

// removeCommand implements `sidelock remove MEMBER`.
type removeCommand struct {
	Name string // name or ID
	adminFlags
}

const removeHelp = `Take a member that is gone for good out of the group. MEMBER is its name or ID,
as sidelock members shows them.`

// Run looks up the member and removes it. The cluster rejects a removal that would lose quorum.
func (v *removeCommand) Run(ctx context.Context, c *invocation) error {
	cl, err := v.adminClient(ctx, c)
	if err != nil {
		return err
	}
	cluster, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	found := slices.DeleteFunc(cluster.Members, func(m api.Member) bool { return m.ID != v.Name && m.Name != v.Name })
	if len(found) != 1 {
		return fmt.Errorf("nothing was done: the group has %s called %s; `sidelock members` shows names and IDs",
			plural(len(found), "member"), v.Name)
	}
	_, err = cl.RemoveMember(ctx, found[0].ID)
	switch {
	case errors.Is(err, client.ErrOutcomeUnknown):
		return unknownOutcome("%s; `sidelock members` shows whether it was removed", errorText(err))
	case err != nil:
		return errors.New("nothing was done: " + c.explain(err))
	}
	c.out.line("%s (%s) is out of the group. While its sidecar runs, it is an agent. It may return as a member after "+
		"a minute or a restart: stop it.", sanitize(displayName(found[0].MemberRef)), sanitize(found[0].ID))
	return nil
}
