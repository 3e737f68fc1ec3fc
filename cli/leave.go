package cli

import (
	"context"
	"fmt"

	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/client/admin"
)

// leaveCommand implements `sidelock leave`.
type leaveCommand struct {
	adminFlags
}

const leaveHelp = `Make an ephemeral node give up its vote because it is about to stop. The command
returns immediately, and the node serves its clients until it stops. Use it as
the sidecar's preStop hook on Kubernetes.`

// Run asks the node to start leaving. It does not wait until the node has been replaced.
func (l *leaveCommand) Run(ctx context.Context, inv *invocation) error {
	cl, err := l.adminClient(ctx, inv)
	if err != nil {
		return err
	}
	if err := l.checkSameNode(ctx, inv, cl); err != nil {
		return err
	}
	node, err := cl.Leave(ctx)
	if err != nil {
		return err
	}
	inv.out.printLine("%s is leaving the cluster, and serves its clients until it stops.", display.ReplaceUnprintable(node.Name))
	return nil
}

// checkSameNode returns an error unless target is the node that --server names. Other administrative commands have the
// same effect on every node of a cluster, so any local admin socket will do for them.
func (l *leaveCommand) checkSameNode(ctx context.Context, inv *invocation, target *admin.Admin) error {
	wanted, actual, err := l.describeServerAndTarget(ctx, inv, target)
	if err == nil && wanted.Node.ID != actual.Node.ID {
		return fmt.Errorf("the admin socket %s belongs to a different node than %s; run the command on that "+
			"sidecar's machine, or use an API key with admin permission", inv.serverURL, l.serverURL())
	}
	return err
}
