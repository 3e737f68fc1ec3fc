//go:build e2e

package e2e_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestFailover_LeaderKilled_AcquiresAreIdempotent kills the Raft leader during many acquire requests sent through a
// follower. Acknowledged locks must be held, rejected ones must be free, and a retry must resolve an unknown outcome.
func TestFailover_LeaderKilled_AcquiresAreIdempotent(t *testing.T) {
	parallel(t)
	const total, killAt, clients = 200, 60, 8
	g := testcluster.Start(t, 3)
	leader := g.Leader()
	follower, third := g.NodesExcept(leader)[0], g.NodesExcept(leader)[1]
	var mu sync.Mutex
	next := 0
	responses := make([]testcluster.Response, total)
	middle := make(chan struct{})
	var work sync.WaitGroup
	for range clients {
		work.Go(func() {
			for {
				mu.Lock()
				i := next
				next++
				mu.Unlock()
				if i == killAt {
					close(middle)
				}
				if i >= total {
					return
				}
				responses[i] = acquireOnce(follower, i)
			}
		})
	}
	<-middle
	leader.Kill()
	work.Wait()

	counts := map[string]int{}
	seen := map[uint64]int{}
	for i, a := range responses {
		name := fmt.Sprintf("/v1/locks/each-%d", i)
		switch {
		case a.Status == 201 || a.Status == 200:
			counts["held"]++
		case a.Status == 503:
			counts["refused"]++
			if s := third.Get(name).Want(t, 200); s.Body.State != "free" {
				t.Errorf("lock after a rejected request = %s, want free", s)
			}
			a = acquireOnce(third, i).Want(t, 201)
		default:
			counts["unknown"]++
			a = acquireOnce(third, i)
			if a.Status != 201 && a.Status != 200 {
				t.Fatalf("an unknown outcome does not settle: %s", a)
			}
		}
		if other, dup := seen[a.Body.Token]; dup {
			t.Errorf("token %d was given to %d and %d", a.Body.Token, other, i)
		}
		seen[a.Body.Token] = i
		wantHolder(t, third, fmt.Sprintf("each-%d", i), fmt.Sprint("c", i), a.Body.Token)
		third.Get(holderPath(name, a.Body.Token)).Want(t, 200)
		// Another retry has no further effect.
		if again := acquireOnce(third, i).Want(t, 200); again.Body.Token != a.Body.Token {
			t.Errorf("a repeat changed the token from %d: %s", a.Body.Token, again)
		}
	}
	t.Logf("of %d acquires: %v", total, counts)
	if counts["held"] < killAt {
		t.Errorf("only %d of %d acquires succeeded", counts["held"], total)
	}
}

func acquireOnce(n *testcluster.Node, i int) testcluster.Response {
	path := fmt.Sprintf("/v1/locks/each-%d", i)
	return n.Post(path, "ttl", "10m", "owner", fmt.Sprint("c", i), "lease", testLeaseID(i))
}
