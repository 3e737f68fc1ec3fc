package httpapi

import (
	"errors"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
)

// The API has no node, so submitting a command would panic.
func TestPropose_KeyMissingVerb_SubmitsNothing(t *testing.T) {
	for _, c := range []struct {
		has     keys.Verb
		command lease.Command
	}{
		{needsRead, lease.Command{Op: lease.OpAcquire}},
		{needsRead | needsAdmin, lease.Command{Op: lease.OpRelease}},
		{needsRead | needsWrite, lease.Command{Op: lease.OpConfigure}},
		{needsRead | needsWrite, lease.Command{Op: lease.OpForceRelease, Token: 5}},
		{needsRead | needsAdmin, lease.Command{Op: lease.OpForceRelease, Token: 5, Lease: "of-the-holder"}},
	} {
		q := &request{api: &API{}, permissions: permissions{keyRequired: true, key: &keys.Key{Verbs: c.has}}}
		_, err := q.propose(t.Context(), c.command)
		refused, ok := errors.AsType[*raftnode.Error](err)
		if !ok || refused.Code != api.CodeForbidden || q.proposed {
			t.Errorf("operation %d with %s: %v", c.command.Op, c.has, err)
		}
	}
}
