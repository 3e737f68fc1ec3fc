package cli

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
)

// limitsCommand implements `sidelock limits`.
type limitsCommand struct {
	MaxLeases   uint64        `flag:"max-leases" placeholder:"N" help:"Maximum number of leases, from 100 to 1000000."`
	MaxStateMiB uint64        `flag:"max-state-mib" placeholder:"N" help:"Maximum size of names, owners, metadata and values, from 1 to 1024 MiB."`
	MinTTL      time.Duration `flag:"min-ttl" placeholder:"TIME" help:"Shortest TTL of new leases, from 1s to 10s."`

	adminFlags
	outputFlag
}

const limitsHelp = `Show the cluster's limits, after changing any that are given as flags.
Lowering a limit does not affect existing leases. New leases are rejected until
usage falls below the limit.`

// Run changes the limits given as flags and then prints all limits.
func (v *limitsCommand) Run(ctx context.Context, c *invocation) error {
	minTTL := api.MillisecondsOf(v.MinTTL)
	if c.isFlagSet("max-leases") && v.MaxLeases == 0 || c.isFlagSet("max-state-mib") && v.MaxStateMiB == 0 ||
		c.isFlagSet("min-ttl") && minTTL == 0 {
		return usageError("0 is not a valid limit: omit the flag to keep the current value")
	}
	cl, err := v.adminClient(ctx, c)
	if err != nil {
		return err
	}
	current, err := cl.ChangeLimits(ctx, api.Limits{MaxLeases: v.MaxLeases, MaxStateMiB: v.MaxStateMiB, MinTTL: minTTL})
	switch {
	case errors.Is(err, client.ErrOutcomeUnknown):
		return unknownOutcomeError("%s; `sidelock limits` shows the limits in effect", errorText(err))
	case err != nil:
		return err
	case v.wantsJSON():
		c.out.printJSON(current)
	default:
		c.out.printTable([][]string{{"LIMIT", "VALUE"}, {"max-leases", strconv.FormatUint(current.MaxLeases, 10)},
			{"max-state-mib", strconv.FormatUint(current.MaxStateMiB, 10)},
			{"min-ttl", formatDuration(current.MinTTL.Duration())}})
	}
	return nil
}
