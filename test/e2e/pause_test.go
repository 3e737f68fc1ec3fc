//go:build e2e

package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestPause_RaftLeaderResumes_ServesNoStaleResponses pauses the Raft leader until a lock has expired and been granted
// to another client. On resuming, the node first sees the requests waiting in its sockets, and must not serve them
// from its stale state.
func TestPause_RaftLeaderResumes_ServesNoStaleResponses(t *testing.T) {
	parallel(t)
	runAttempts(t, pauseLeaderUntilRegrant)
}

func pauseLeaderUntilRegrant(t *testing.T, try *attempt) {
	const each = 4 // requests of each kind
	ttl := try.scale(time.Second).String()
	g := testcluster.Start(t, 3)
	paused := g.Leader()
	other := g.NodesExcept(paused)[0]
	old := paused.Post("/v1/locks/shift", "ttl", ttl, "owner", "old", "lease", testLeaseID(1)).Want(try, 201).Body
	led := paused.Post("/v1/elections/chief", "ttl", ttl, "owner", "old").Want(try, 201).Body
	long := paused.Post("/v1/locks/long", "ttl", "10m", "owner", "old").Want(t, 201).Body
	// Open connections in advance, because established connections are read first on resuming.
	var warm []<-chan testcluster.Response
	for range 4 * each {
		warm = append(warm, paused.DoAsync("GET", "/v1/locks/shift"))
	}
	for _, c := range warm {
		(<-c).Want(t, 200)
	}
	paused.Pause()

	got := other.Post("/v1/locks/shift", "wait", "1h", "ttl", "10m", "owner", "new").Want(t, 201).Body
	wantIncreasing(t, old.Token, got.Token)
	testcluster.Eventually(t, testenv.Timeout, "the election to be free", func() error {
		if a := other.Get("/v1/elections/chief").Want(t, 200); a.Body.Leader != nil {
			return fmt.Errorf("still led: %s", a)
		}
		return nil
	})

	// Send several requests of each kind, because everything waiting in the sockets is handled concurrently on
	// resuming.
	var reads, renewals, repeats, elections []<-chan testcluster.Response
	for range each {
		renewals = append(renewals, paused.DoAsync("PUT", "/v1/locks/shift", "lease", old.Lease))
		reads = append(reads, paused.DoAsync("GET", "/v1/locks/shift"))
		repeats = append(repeats, paused.DoAsync("POST", "/v1/locks/shift", "ttl", ttl, "owner", "old", "lease",
			old.Lease))
		elections = append(elections, paused.DoAsync("PUT", "/v1/elections/chief", "lease", led.Lease))
	}
	stillHeld := paused.DoAsync("PUT", "/v1/locks/long", "lease", long.Lease)
	paused.Resume()

	for i := range reads {
		read := (<-reads[i]).Want(t, 200)
		if h := read.Body.Holders; len(h) != 1 || h[0].Token != got.Token || h[0].Owner != "new" {
			t.Errorf("want the new holder with token %d: %s", got.Token, read)
		}
		for _, c := range []<-chan testcluster.Response{renewals[i], repeats[i], elections[i]} {
			a := (<-c).Want(t, 410, "lease_ended")
			if a.Body.Reason != "expired" {
				t.Errorf("want the reason expired: %s", a)
			}
		}
	}
	if a := (<-stillHeld).Want(t, 200); a.Body.Token != long.Token {
		t.Errorf("the long lock lost its token %d: %s", long.Token, a)
	}
	wantHolder(t, paused, "shift", "new", got.Token)
}
