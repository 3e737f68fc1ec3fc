package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/client/admin"
)

// requireOneServer returns a usage error if --server is a list. what is the operation that concerns a particular node.
func (f *clientFlags) requireOneServer(inv *invocation, what string) error {
	if len(f.serverURLs()) == 1 {
		return nil
	}
	return inv.flags.Errorf("server", "%s applies to one node, so it does not accept a list; pass that node's address", what)
}

// addressLookupTimeout bounds the DNS lookups of [invocation.countAddresses].
const addressLookupTimeout = 500 * time.Millisecond

// countAddresses returns the number of addresses between which the client fails over. As in the client, localhost is one
// address. So is a name that cannot be resolved in time.
func (inv *invocation) countAddresses(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(ctx, inv.host.timeout(addressLookupTimeout))
	defer cancel()
	var count atomic.Int64
	var wg sync.WaitGroup
	for entry := range strings.SplitSeq(inv.serverURL, ",") {
		wg.Go(func() {
			var ips []string
			if u, err := url.Parse(entry); err == nil && u.Scheme != "unix" && u.Hostname() != "localhost" {
				ips, _ = net.DefaultResolver.LookupHost(ctx, u.Hostname())
			}
			count.Add(int64(max(1, len(ips))))
		})
	}
	wg.Wait()
	return int(count.Load())
}

// serverStatus is the result of asking one entry of --server for its view of the cluster.
type serverStatus struct {
	url     string
	cluster *api.Cluster // nil if err is set
	err     error
}

// getStatus returns the sidecar's view of the cluster. If --server is a list, it instead asks every entry, and combines
// the results with [combineStatuses].
func (f *clientFlags) getStatus(ctx context.Context, inv *invocation, sidecar *admin.Admin) (*api.Cluster, error) {
	urls := f.serverURLs()
	if len(urls) == 1 {
		return inv.getStableCluster(ctx, sidecar, isClusterStable)
	}
	statuses := make([]serverStatus, len(urls))
	var wg sync.WaitGroup
	for i, url := range urls {
		wg.Go(func() {
			entry, entryInv := *f, *inv
			entry.Server = url
			entryInv.stderr, entryInv.pendingWarnings = io.Discard, nil // the client for the list has printed the warnings
			var cluster *api.Cluster
			cl, err := entry.newOneShotClient(&entryInv)
			if err == nil {
				cluster, err = entryInv.getStableCluster(ctx, cl, isClusterStable)
			}
			statuses[i] = serverStatus{url, cluster, err}
		})
	}
	wg.Wait()
	return combineStatuses(statuses)
}

// combineStatuses returns the view of the first server that can grant locks, or else of the first that has responded. It
// returns an error if the servers belong to different clusters, or if none has responded. The result is healthy only if
// every server has confirmed its cluster and is healthy itself.
func combineStatuses(statuses []serverStatus) (*api.Cluster, error) {
	var shown *api.Cluster
	var identified *serverStatus
	for _, s := range statuses {
		if s.err != nil {
			continue
		}
		if shown == nil || s.cluster.Health.Available && !shown.Health.Available {
			shown = s.cluster
		}
		if s.cluster.ID == nil {
			continue
		}
		if identified = cmp.Or(identified, &s); *identified.cluster.ID != *s.cluster.ID {
			return nil, errors.New(display.ReplaceUnprintable(fmt.Sprintf(
				"%s belongs to cluster %s, but %s belongs to cluster %s, so two clients can hold the same lock; "+
					"list only nodes of one cluster in --server", identified.url, *identified.cluster.ID, s.url, *s.cluster.ID)))
		}
	}
	var problems []string
	for _, s := range statuses {
		switch {
		case s.err != nil:
			problems = append(problems, fmt.Sprintf("failed to identify the cluster of %s: %s", s.url, errorText(s.err)))
		case s.cluster.ID == nil:
			problems = append(problems, s.url+" has not joined a cluster")
		case s.cluster.Health.State != stateHealthy && s.cluster.Health.Message != shown.Health.Message:
			problems = append(problems, s.url+" reports "+s.cluster.Health.Message)
		}
	}
	if shown == nil {
		return nil, errors.New(strings.Join(problems, "; "))
	}
	if len(problems) == 0 {
		return shown, nil
	}
	combined := *shown
	combined.Health.Causes = slices.Concat(shown.Health.Causes, problems)
	if combined.Health.State == stateHealthy {
		combined.Health.State = "degraded"
		combined.Health.Message = "degraded: not every node in --server is known to be a healthy member of this cluster"
	}
	return &combined, nil
}
