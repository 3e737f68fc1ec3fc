package raftnode

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
)

// The TTLs are those that docs/concepts/failures.md recommends for `sidelock run`, with its default grace periods.
func TestResume_TwoOfFiveVotersCutOff_DocumentedTTLKeepsLock(t *testing.T) {
	for name, c := range map[string]struct {
		ttl, grace      time.Duration
		cutOffAddresses int64
	}{
		"one address each":   {30 * time.Second, 6600 * time.Millisecond, 2},
		"two addresses each": {60 * time.Second, 11200 * time.Millisecond, 4},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 5, func(tc *testCluster) {
				leader, followers := tc.leader(), tc.followersByPrecedence()
				zone := followers[:2]
				var dials atomic.Int64
				dial := func(ctx context.Context, _, _ string) (net.Conn, error) { // picks the worst order of addresses
					target := leader
					if n := dials.Add(1); n <= c.cutOffAddresses {
						target = zone[n%2]
					}
					return tc.net.Host("app").Dial(ctx, target.name+APIPort)
				}
				library, err := client.New("http://192.0.2.1"+APIPort, client.WithTransport(&http.Transport{DialContext: dial}))
				if err != nil {
					tc.t.Fatal(err)
				}
				tc.t.Cleanup(awaitBackgroundReleases)
				var options client.LockOptions
				options.TTL, options.Grace = c.ttl, c.grace
				lock, err := library.Lock(context.Background(), "job", options)
				if err != nil {
					tc.t.Fatal(err)
				}
				for _, h := range zone {
					tc.net.Partition(h.name, leader.name, followers[2].name, followers[3].name)
				}
				tc.sleep(2 * c.ttl)
				if err := context.Cause(lock.Context()); err != nil || dials.Load() <= c.cutOffAddresses {
					t.Errorf("after %d connections: %v; want the lock to be kept through the leader", dials.Load(), err)
				}
				if err := lock.Release(context.Background()); err != nil {
					t.Error(err)
				}
			}, withHTTPAPI, func(tc *testCluster) { tc.timing = LANTiming })
		})
	}
}
