//go:build e2e

package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestPartition_FollowerCutFromLeader_KeepsLocks cuts the link between the Raft leader and another sidecar.
//
// It does not check that the leader keeps its term. The leader's quorum depends on a single follower here, so it steps
// down whenever a busy machine stalls that follower for half a second. TestPartialPartition_FromLeader_RelaysRequests
// in package raftnode checks the term on a fake clock.
func TestPartition_FollowerCutFromLeader_KeepsLocks(t *testing.T) {
	t.Parallel()
	g := testcluster.StartWithLinks(t, 3)
	leader := g.Leader()
	cut := g.NodesExcept(leader)[0]
	hold := cut.Hold("/v1/locks/job", "ttl", "15s", "owner", "old").WantStarted(t)
	held := hold.Await(testenv.Timeout, "held")
	g.Links.Cut(leader.Name, cut.Name)
	g.Links.Cut(cut.Name, leader.Name)
	began := time.Now()
	cut.Post("/v1/locks/new", "ttl", "5m", "owner", "me").Want(t, 201)
	t.Logf("granted after %v", time.Since(began))
	sleep(t.Context(), 20*time.Second-time.Since(began)) // longer than the TTL
	wantHolder(t, g.NodesExcept(leader, cut)[0], "job", "old", held.Token)
}

// TestLinks_AreDirectedAndBufferWhileCut cuts, delays and resets one link at a time. A follower forwards requests
// over the link that it dials.
func TestLinks_AreDirectedAndBufferWhileCut(t *testing.T) {
	parallel(t)
	g := testcluster.StartWithLinks(t, 3, testcluster.StableLeaderFlag)
	leader := g.Leader()
	follower, third := g.NodesExcept(leader)[0], g.NodesExcept(leader)[1]
	wantSameLeader := func() {
		t.Helper()
		if now := g.Leader(); now != leader {
			t.Fatalf("the Raft leader changed from %s to %s", leader.Name, now.Name)
		}
	}
	timed := func(n *testcluster.Node, name string) time.Duration {
		t.Helper()
		a := n.Post("/v1/locks/"+name, "ttl", "5m").Want(t, 201)
		return a.ReceivedAt.Sub(a.SentAt)
	}

	// Cutting the links between followers has no effect.
	g.Links.Cut(follower.Name, third.Name)
	g.Links.Cut(third.Name, follower.Name)
	follower.Post("/v1/locks/between", "ttl", "5m").Want(t, 201)
	third.Get("/v1/locks/between").Want(t, 200)
	g.Links.HealAll()

	// The follower's link to the leader carries forwarded requests, and the leader's link to the follower carries the
	// log.
	const delay = 300 * time.Millisecond
	g.Links.Delay(follower.Name, leader.Name, delay)
	if took := timed(follower, "delayed"); took < 2*delay {
		t.Errorf("a request and its response, each delayed by %s, took %s", delay, took)
	}
	tries := 0
	// Retry, because a busy machine may slow a request down.
	testcluster.Eventually(t, testenv.Timeout, "a request over another link", func() error {
		tries++
		if took := timed(third, fmt.Sprint("not-delayed-", tries)); took >= 2*delay {
			return fmt.Errorf("another link's delay of %s showed: %s", delay, took)
		}
		return nil
	})
	g.Links.Heal(follower.Name, leader.Name)
	wantSameLeader()

	// A stalled request completes if the link heals soon enough.
	g.Links.Cut(follower.Name, leader.Name)
	late := follower.DoAsync("POST", "/v1/locks/late", "ttl", "5m")
	select {
	case early := <-late:
		t.Fatalf("got a response over a cut link: %s", early)
	case <-time.After(delay):
	}
	third.Post("/v1/locks/meanwhile", "ttl", "5m").Want(t, 201)
	wantSameLeader()
	g.Links.Heal(follower.Name, leader.Name)
	(<-late).Want(t, 201)

	g.Links.Reset(follower.Name, leader.Name)
	g.Links.Reset(leader.Name, follower.Name)
	testcluster.Eventually(t, testenv.Timeout, "a request over new connections", func() error {
		if a := follower.Post("/v1/locks/reset", "ttl", "5m", "lease", testLeaseID(1)); a.Status != 201 && a.Status != 200 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})

	leader.Kill()
	// A child that another test has just forked holds the proxy's listener until it calls exec.
	testcluster.Eventually(t, testenv.Timeout, "the port of a killed process to refuse connections", func() error {
		c, err := net.Dial("tcp", leader.Peer)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return nil
		}
		if err == nil {
			c.Close()
		}
		return fmt.Errorf("got %v, want ECONNREFUSED", err)
	})
}

// The replica of a node that is cut off says nothing about the present. Its gauges would win the maximum that alerts
// take, and its silent event streams would suggest that nothing changes.
func TestPartition_IsolatedSidecar_StopsReportingState(t *testing.T) {
	t.Parallel()
	g := testcluster.StartWithLinks(t, 3, "--metrics-names", "report")
	cut := g.Nodes[0]
	cut.Post("/v1/locks/report", "round", "first", "next_run_in", "1h", "ttl", "1h").Want(t, 201)
	awaitGauges := func(present bool) {
		t.Helper()
		testcluster.EventuallyWithSlowPoll(t, testenv.Timeout, "the gauges of the replicated state", func() error {
			scrape := cut.Get("/metrics").Want(t, 200).RawBody
			for _, series := range []string{"locks_held ", "leases_limit ", "round_overdue_seconds{", "waiters{", "lock_age_seconds{"} {
				if strings.Contains(scrape, "\nsidelock_"+series) != present {
					return fmt.Errorf("the presence of %s is not %v", series, present)
				}
			}
			if !strings.Contains(scrape, "\nsidelock_replica_staleness_seconds ") {
				return errors.New("the staleness is missing")
			}
			return nil
		})
	}
	awaitGauges(true)
	g.Links.Isolate(cut.Name)
	awaitGauges(false)
	cut.Get("/v1/events").Want(t, 503, "not_ready")
	g.Links.HealAll()
	awaitGauges(true)
}
