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
		q := &request{api: &API{}, permissions: permissions{apiKeyRequired: true, key: &keys.Key{Verbs: c.has}}}
		_, err := q.proposeCommand(t.Context(), c.command)
		rejected, ok := errors.AsType[*raftnode.Error](err)
		if !ok || rejected.Code != api.CodeForbidden || q.commandProposed {
			t.Errorf("operation %d with %s: %v", c.command.Op, c.has, err)
		}
	}
}
