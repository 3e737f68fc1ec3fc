package service

import (
	"errors"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
)

// The service has no node, so submitting a command would panic.
func TestPropose_KeyMissingVerb_SubmitsNothing(t *testing.T) {
	for _, c := range []struct {
		has     keys.Verb
		command lease.Command
	}{
		{keys.Read, lease.Command{Op: lease.OpAcquire}},
		{keys.Read | keys.Admin, lease.Command{Op: lease.OpRelease}},
		{keys.Read | keys.Write, lease.Command{Op: lease.OpConfigure}},
		{keys.Read | keys.Write, lease.Command{Op: lease.OpForceRelease, Token: 5}},
	} {
		call := &Call{Caller: Caller{Key: &keys.Key{Context: t.Context(), Verbs: c.has}}}
		_, err := new(Service).propose(t.Context(), call, c.command, 0)
		rejected, ok := errors.AsType[*raftnode.Error](err)
		if !ok || rejected.Code != api.CodeForbidden || call.Proposed {
			t.Errorf("operation %d with %s: %v", c.command.Op, c.has, err)
		}
	}
}
