package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/api/dialerr"
	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
)

const (
	// localReadTimeout bounds a request that the sidecar serves from its own memory.
	localReadTimeout = oneShotRetryTimeout + 500*time.Millisecond
	// stableClusterTimeout is how long a command waits for a Raft leader change or a membership change to complete
	// before it reports the state of the cluster.
	stableClusterTimeout      = time.Second
	stableClusterPollInterval = 100 * time.Millisecond
)

// queryFlags holds the flags of the commands that display locks and elections.
type queryFlags struct {
	clientFlags
	outputFlag
}

// newQueryClient returns a client for reads, along with the sidecar's view of the cluster.
//
// If no sidecar can reach a quorum, the client reads the last known state of one, which may be stale. With --output
// json, reads fail without a quorum, so that a script cannot mistake stale data for current data.
func (q *queryFlags) newQueryClient(ctx context.Context, inv *invocation) (*admin.Admin, *api.Cluster, error) {
	cl, err := q.newOneShotClient(inv)
	if err != nil {
		return nil, nil, err
	}
	cluster, err := inv.getStableCluster(ctx, cl, func(g *api.Cluster) bool {
		return g.Health.State != stateUnavailable || q.wantsJSON()
	})
	switch {
	case errors.As(err, new(*client.Error)): // the API key may be allowed to read locks but not the cluster
		return cl, &api.Cluster{}, nil
	case err == nil && cluster.Health.State == stateUnavailable && !q.wantsJSON():
		cl = cl.Local()
	}
	return cl, cluster, err
}

// warnIfStale prints a warning if the cluster has no quorum, because the output that precedes it may then be
// stale.
func (inv *invocation) warnIfStale(cluster *api.Cluster) {
	if cluster.Health.State == stateUnavailable {
		inv.out.printLine("\nshowing the sidecar's last known state (%s); run `sidelock status` for details",
			display.ReplaceUnprintable(cluster.Health.Message))
	}
}

// errUnresponsive indicates that a sidecar did not respond to a request that it can serve from memory.
var errUnresponsive = errors.New("is not responding: it is paused (`kill -CONT PID`), hung (restart it), " +
	"or blocked by a firewall")

// getCluster returns the sidecar's view of the cluster. If there are several addresses, the view is that of an unavailable
// sidecar only if no other can reach a quorum. The client's next request goes to the sidecar whose view is returned.
func (inv *invocation) getCluster(ctx context.Context, sidecar *admin.Admin) (*api.Cluster, error) {
	cluster, err := readLocal(ctx, inv, sidecar.Cluster)
	if err != nil || cluster.Health.State != stateUnavailable || inv.countAddresses(ctx) == 1 {
		return cluster, err
	}
	// The client stays with a sidecar that responds with 200, so it takes a request that an unavailable one rejects to
	// move it. The first of these fails immediately during an outage. The second takes a second to fail, but also rules
	// out a sidecar that is stopping or cannot reach the leader that it knows.
	if inv.checkEndpoint(ctx, sidecar, "/v1/cluster/leader", nil) == nil {
		_ = inv.checkEndpoint(ctx, sidecar, "/readyz", url.Values{"quorum": {"true"}}) // the view reports a failure
	}
	return readLocal(ctx, inv, sidecar.Cluster)
}

// checkEndpoint returns nil if a GET request succeeds within the timeout of [readLocal].
func (inv *invocation) checkEndpoint(ctx context.Context, sidecar *admin.Admin, path string, query url.Values) error {
	_, err := readLocal(ctx, inv, func(ctx context.Context) (json.RawMessage, error) {
		return sidecar.GetJSON(ctx, path, query)
	})
	return err
}

// readLocal makes a request that a sidecar serves quickly even without a quorum. It returns [errUnresponsive] if there is
// no response within localReadTimeout. It allows that time for each address, because the client fails over after a timeout.
func readLocal[T any](ctx context.Context, inv *invocation, request func(context.Context) (T, error)) (T, error) {
	for attempts := 1; ; attempts++ {
		reqCtx, cancel := context.WithTimeout(ctx, inv.host.timeout(localReadTimeout))
		response, err := request(reqCtx)
		timedOut := err != nil && reqCtx.Err() != nil && ctx.Err() == nil && !dialerr.Is(err)
		cancel()
		if !timedOut {
			return response, err
		}
		if attempts >= inv.countAddresses(ctx) {
			return response, fmt.Errorf("%s %w", inv.serverURL, errUnresponsive)
		}
	}
}

// getStableCluster polls the sidecar's view of the cluster until stable returns true or stableClusterTimeout has passed.
func (inv *invocation) getStableCluster(ctx context.Context, sidecar *admin.Admin,
	stable func(*api.Cluster) bool) (cluster *api.Cluster, err error) {
	start := time.Now()
	pollUntil(ctx, stableClusterPollInterval, func() bool {
		cluster, err = inv.getCluster(ctx, sidecar)
		return err != nil || time.Since(start) > stableClusterTimeout || stable(cluster)
	})
	return cluster, err
}

// pingSidecar returns an error if the sidecar does not respond. An error response counts as a response.
func (inv *invocation) pingSidecar(ctx context.Context, sidecar *admin.Admin) error {
	_, err := inv.getCluster(ctx, sidecar)
	if errors.As(err, new(*client.Error)) {
		return nil
	}
	return err
}
