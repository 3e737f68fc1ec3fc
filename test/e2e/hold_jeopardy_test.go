//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// leaderHealthPoller repeatedly asks a node whether one of its own candidates is the leader of an election.
type leaderHealthPoller struct {
	mu        sync.Mutex
	responses []testcluster.Response
	cancel    context.CancelFunc
	wg        sync.WaitGroup
}

func pollLeaderHealth(t *testing.T, n *testcluster.Node, election string) *leaderHealthPoller {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	h := &leaderHealthPoller{cancel: cancel}
	h.wg.Go(func() {
		for ctx.Err() == nil {
			a := n.Get("/health/leader/" + election)
			h.mu.Lock()
			h.responses = append(h.responses, a)
			h.mu.Unlock()
			sleep(ctx, 10*time.Millisecond)
		}
	})
	t.Cleanup(h.close)
	return h
}

func (h *leaderHealthPoller) close() {
	h.cancel()
	h.wg.Wait()
}

// wantNoOverlap stops polling and checks that no response vouched for the old leader beyond from, the time at which
// the next leader was elected. It reports whether any response vouched for the old leader.
func (h *leaderHealthPoller) wantNoOverlap(t *testing.T, election string, from time.Time) (everPassed bool) {
	t.Helper()
	testenv.Eventually(t, "more health checks", func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return len(h.responses) > 0 && h.responses[len(h.responses)-1].SentAt.Sub(from) > 200*time.Millisecond
	})
	h.close()
	for _, a := range h.responses {
		switch {
		case a.Status == http.StatusServiceUnavailable && a.Body.Code == "not_leader":
		case a.Status != http.StatusOK:
			t.Errorf("%s", a)
		case a.SafeDeadline().After(from): // also catches requests sent after from
			t.Errorf("%s: asked %s before another led: %s", election, from.Sub(a.SentAt), a)
		default:
			everPassed = true
		}
	}
	return everPassed
}

// TestPartition_IsolatedSidecar_WarnsHoldersBeforeRegrant isolates a sidecar that serves a lock holder and an
// election leader. Both must receive "jeopardy" and then "lost", and other clients must be granted only after their
// deadlines, even though the cluster cannot reach the sidecar.
func TestPartition_IsolatedSidecar_WarnsHoldersBeforeRegrant(t *testing.T) {
	t.Parallel()
	attemptEachRaftRole(t, startThreeLinkedNodes, func(t *testing.T, try *attempt, g *testcluster.Cluster, cut *testcluster.Node) {
		ttl := try.scale(3 * time.Second)
		other, third := g.NodesExcept(cut)[0], g.NodesExcept(cut)[1]
		hold := cut.Hold("/v1/locks/job", "ttl", ttl.String(), "owner", "old", "lease", testLeaseID(1)).WantStarted(try)
		lead := cut.Hold("/v1/elections/chief", "ttl", ttl.String(), "owner", "old", "lease", testLeaseID(2)).
			WantStarted(try)
		held, led := wantFrame(try, hold, "held"), wantFrame(try, lead, "leading")
		waiting := other.Hold("/v1/locks/job", "ttl", "1h", "owner", "new").WantStarted(t)
		standby := third.Hold("/v1/elections/chief", "ttl", "1h", "owner", "new").WantStarted(t)
		healthy, healthyToo := pollLeaderHealth(t, cut, "chief"), pollLeaderHealth(t, cut, "deputy")
		wantFrame(try, hold, "keepalive") // wait for an acknowledged renewal
		wantFrame(try, lead, "keepalive")
		// Add an election whose leader uses plain requests instead of a stream.
		requests := cut.Post("/v1/elections/deputy", "ttl", ttl.String(), "owner", "old").Want(try, 201).Body
		standbyToo := third.Hold("/v1/elections/deputy", "ttl", "1h", "owner", "new").WantStarted(t)
		testcluster.Eventually(t, testenv.Timeout, "its health check to pass", func() error {
			cut.Put("/v1/elections/deputy", "lease", requests.Lease).Want(try, 200)
			if a := cut.Get("/health/leader/deputy"); a.Status != 200 {
				return fmt.Errorf("%s", a)
			}
			return nil
		})

		g.Links.Isolate(cut.Name)
		next, leads := waiting.Await(ttl+testenv.Timeout, "held"), standby.Await(testenv.Timeout, "leading")
		leadsToo := standbyToo.Await(testenv.Timeout, "leading")
		wantIncreasing(t, held.Token, next.Token)
		wantIncreasing(t, led.Token, leads.Token)
		passed := healthy.wantNoOverlap(t, "chief", leads.ReceivedAt)
		passedToo := healthyToo.wantNoOverlap(t, "deputy", leadsToo.ReceivedAt)
		for what, c := range map[string]struct {
			old     *testcluster.Stream
			granted time.Time
		}{"lock": {hold, next.ReceivedAt}, "election": {lead, leads.ReceivedAt}} {
			frames, err := c.old.AwaitEnd(testenv.Timeout)
			testcluster.WantEOF(t, err)
			wantJeopardyThenLost(t, try, what, frames, c.granted)
		}
		if !passed || !passedToo {
			try.Fatalf("the health check of a leader never passed (chief: %v, deputy: %v)", passed, passedToo)
		}

		// Once the partition heals, the isolated sidecar also reports that the lease has expired.
		g.Links.HealAll()
		testcluster.Eventually(t, testenv.Timeout, "the old holder to learn of it", func() error {
			if a := cut.Hold("/v1/locks/job", "lease", testLeaseID(1), "ttl", ttl.String(), "owner", "old"); a.Status != 410 {
				a.Close()
				return fmt.Errorf("%s", a.Response)
			}
			return nil
		})
		cut.Get("/health/leader/chief").Want(t, 503, "not_leader")
		wantHolder(t, cut, "job", "new", next.Token)
	})
}

// wantJeopardyThenLost checks the frames received by a holder whose lease could not be renewed. granted is the time
// at which the next holder was granted.
func wantJeopardyThenLost(t *testing.T, try *attempt, what string, frames []testcluster.Frame, granted time.Time) {
	t.Helper()
	for _, f := range frames {
		if f.Event == "jeopardy" && f.Reason == "" {
			t.Errorf("%s: jeopardy without a reason: %s", what, f)
		}
	}
	deadline := lastDeadline(frames)
	if !deadline.IsZero() {
		wantAfterDeadline(t, what, deadline, granted)
	}
	if len(frames) == 0 || lastFrame(frames).Event != "lost" {
		t.Fatalf("%s: last event is not lost: %v", what, frames)
	}
	if !hasEvent(frames, "jeopardy") {
		try.Fatalf("%s: no jeopardy event: %v", what, frames)
	}
	const promptly = 500 * time.Millisecond
	late := lastFrame(frames).ReceivedAt.Sub(deadline)
	if late < -promptly {
		t.Errorf("%s: lost event arrived %s before the last deadline", what, -late)
	}
	testenv.CheckDuration(t, what+": the lost event after the last deadline", late, promptly)
}

// TestPause_SidecarResumes_SendsNoStaleFrames pauses a sidecar until the resources held through it have been granted
// to others. Its first frame after resuming must be "lost".
func TestPause_SidecarResumes_SendsNoStaleFrames(t *testing.T) {
	t.Parallel()
	attemptEachRaftRole(t, startThreeNodes, func(t *testing.T, try *attempt, g *testcluster.Cluster, paused *testcluster.Node) {
		ttl := try.scale(1500 * time.Millisecond)
		other := g.NodesExcept(paused)[0]
		long := paused.Hold("/v1/locks/long", "ttl", "10m", "owner", "old").WantStarted(t)
		kept := long.Await(testenv.Timeout, "held")
		hold := paused.Hold("/v1/locks/job", "ttl", ttl.String(), "owner", "old").WantStarted(try)
		lead := paused.Hold("/v1/elections/chief", "ttl", ttl.String(), "owner", "old").WantStarted(try)
		waiting := other.Hold("/v1/locks/job", "ttl", "1h", "owner", "new").WantStarted(t)
		standby := other.Hold("/v1/elections/chief", "ttl", "1h", "owner", "new").WantStarted(t)
		// Add an election whose leader uses plain requests instead of a stream.
		paused.Post("/v1/elections/deputy", "ttl", ttl.String(), "owner", "old").Want(try, 201)
		standbyToo := other.Hold("/v1/elections/deputy", "ttl", "1h", "owner", "new").WantStarted(t)
		paused.Get("/health/leader/chief").Want(try, 200)

		paused.Pause()
		pausedAt := time.Now()
		next, leads := waiting.Await(ttl+testenv.Timeout, "held"), standby.Await(testenv.Timeout, "leading")
		standbyToo.Await(testenv.Timeout, "leading")
		long.TakeBufferedFrames()
		var asked []<-chan testcluster.Response
		for range 4 {
			asked = append(asked, paused.DoAsync("GET", "/health/leader/chief"),
				paused.DoAsync("GET", "/health/leader/deputy"))
		}
		paused.Resume()
		wantOnlyLostAfter(t, "lock", hold, pausedAt, next.ReceivedAt)
		wantOnlyLostAfter(t, "election", lead, pausedAt, leads.ReceivedAt)
		for _, a := range asked {
			(<-a).Want(t, 503, "not_leader")
		}
		// The hold with the long TTL survives.
		for {
			f := long.Await(testenv.Timeout, "keepalive", "jeopardy", "lost")
			if f.Event != "keepalive" {
				t.Fatalf("a hold with a TTL of ten minutes got %s after a short pause, want a keepalive", f)
			}
			if f.ValidFor > 9*60_000 {
				break
			}
		}
		wantHolder(t, paused, "long", "old", kept.Token)
		wantHolder(t, paused, "job", "new", next.Token)
	})
}

// wantOnlyLostAfter reads the entire stream of a hold that expired while its sidecar was paused. Every frame but the
// final "lost" must date from before the pause. granted is the time at which the next holder was granted.
func wantOnlyLostAfter(t *testing.T, what string, s *testcluster.Stream, pausedAt, granted time.Time) {
	t.Helper()
	lost, before := s.AwaitWithPreceding(testenv.Timeout, "lost")
	if lost.Reason != "expired" {
		t.Errorf("%s: got %s, want lost (expired)", what, lost)
	}
	for _, f := range before {
		if f.RequestSentAt.Add(time.Duration(f.AtMs) * time.Millisecond).After(pausedAt) {
			t.Errorf("%s: got %s after resuming, want lost", what, f)
		}
	}
	wantAfterDeadline(t, what, lastDeadline(before), granted)
	if rest, err := s.AwaitEnd(testenv.Timeout); len(rest) > 0 {
		t.Errorf("%s: unexpected events after lost: %v %v", what, rest, err)
	}
}
