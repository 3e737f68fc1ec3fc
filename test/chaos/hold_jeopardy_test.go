//go:build e2e

package chaos_test

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// leaderHealthPoller repeatedly asks a node whether one of its own candidates is the leader of an election.
type leaderHealthPoller struct {
	mu        sync.Mutex
	responses []chaos.Response
	cancel    context.CancelFunc
	wg        sync.WaitGroup
}

func pollLeaderHealth(t *testing.T, n *chaos.Node, election string) *leaderHealthPoller {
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
// the next leader was elected.
func (h *leaderHealthPoller) wantNoOverlap(t *testing.T, election string, from time.Time) {
	t.Helper()
	sleep(t.Context(), 200*time.Millisecond) // poll a little longer
	h.close()
	yes, no := 0, 0
	for _, a := range h.responses {
		switch {
		case a.Status == http.StatusServiceUnavailable && a.Body.Code == "not_leader":
			no++
		case a.Status != http.StatusOK:
			t.Errorf("%s", a)
		case a.SentAt.Add(time.Duration(a.Body.ValidFor) * time.Millisecond).After(from): // also catches requests sent after from
			t.Errorf("%s: asked %s before another led: %s", election, from.Sub(a.SentAt), a)
		default:
			yes++
		}
	}
	if yes == 0 || no == 0 {
		t.Errorf("%s: the leader's health check passed %d times and failed %d times, want both at least once", election,
			yes, no)
	}
}

// TestPartition_IsolatedSidecar_WarnsHoldersBeforeRegrant isolates a sidecar that serves a lock holder and an
// election leader. Both must receive "jeopardy" and then "lost", and other clients must be granted only after their
// deadlines, even though the cluster cannot reach the sidecar.
func TestPartition_IsolatedSidecar_WarnsHoldersBeforeRegrant(t *testing.T) {
	t.Parallel()
	forEachRaftRole(t, startThreeLinkedNodes, func(t *testing.T, g *chaos.Cluster, cut *chaos.Node) {
		const ttl = 3 * time.Second
		other, third := g.NodesExcept(cut)[0], g.NodesExcept(cut)[1]
		hold := cut.Hold("/v1/locks/job", "ttl", ttl.String(), "owner", "old", "lease", testLeaseID(1)).WantStarted(t)
		lead := cut.Hold("/v1/elections/chief", "ttl", ttl.String(), "owner", "old", "lease", testLeaseID(2)).WantStarted(t)
		held, led := hold.Await(10*time.Second, "held"), lead.Await(10*time.Second, "leading")
		waiting := other.Hold("/v1/locks/job", "ttl", "60s", "owner", "new").WantStarted(t)
		standby := third.Hold("/v1/elections/chief", "ttl", "60s", "owner", "new").WantStarted(t)
		waiting.Await(10*time.Second, "queued")
		standby.Await(10*time.Second, "standby")
		healthy, healthyToo := pollLeaderHealth(t, cut, "chief"), pollLeaderHealth(t, cut, "deputy")
		hold.Await(10*time.Second, "keepalive") // wait for an acknowledged renewal
		lead.Await(10*time.Second, "keepalive")
		// Add an election whose leader uses plain requests instead of a stream.
		requests := cut.Post("/v1/elections/deputy", "ttl", ttl.String(), "owner", "old").Want(t, 201).Body
		standbyToo := third.Hold("/v1/elections/deputy", "ttl", "60s", "owner", "new").WantStarted(t)
		standbyToo.Await(10*time.Second, "standby")
		cut.Put("/v1/elections/deputy", "lease", requests.Lease).Want(t, 200)
		chaos.Eventually(t, 10*time.Second, "its health check to pass", func() error {
			if a := cut.Get("/health/leader/deputy"); a.Status != 200 {
				return fmt.Errorf("%s", a)
			}
			return nil
		})

		g.Links.Isolate(cut.Name)
		next, leads := waiting.Await(ttl+2*maxExpiryDelay, "held"), standby.Await(ttl+2*maxExpiryDelay, "leading")
		leadsToo := standbyToo.Await(ttl+2*maxExpiryDelay, "leading")
		wantIncreasing(t, held.Token, next.Token)
		wantIncreasing(t, led.Token, leads.Token)
		healthy.wantNoOverlap(t, "chief", leads.ReceivedAt)
		healthyToo.wantNoOverlap(t, "deputy", leadsToo.ReceivedAt)
		for what, c := range map[string]struct {
			old     *chaos.Stream
			granted time.Time
		}{"lock": {hold, next.ReceivedAt}, "election": {lead, leads.ReceivedAt}} {
			frames, err := c.old.AwaitEnd(ttl)
			chaos.WantEOF(t, err)
			wantJeopardyThenLost(t, what, frames, c.granted)
		}

		// Once the partition heals, the isolated sidecar also reports that the lease has expired.
		g.Links.HealAll()
		chaos.Eventually(t, 15*time.Second, "the old holder to learn of it", func() error {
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
func wantJeopardyThenLost(t *testing.T, what string, frames []chaos.Frame, granted time.Time) {
	t.Helper()
	if !hasEvent(frames, "jeopardy") {
		t.Errorf("%s: no jeopardy event: %v", what, frames)
	}
	for _, f := range frames {
		if f.Event == "jeopardy" && f.Reason == "" {
			t.Errorf("%s: jeopardy without a reason: %s", what, f)
		}
	}
	deadline := lastDeadline(frames)
	wantAfterDeadline(t, what, deadline, granted)
	if len(frames) == 0 || frames[len(frames)-1].Event != "lost" {
		t.Errorf("%s: last event is not lost: %v", what, frames)
		return
	}
	const promptly = 500 * time.Millisecond
	if lost := frames[len(frames)-1]; lost.ReceivedAt.Sub(deadline).Abs() > promptly {
		t.Errorf("%s: lost event arrived %s after the last deadline", what, lost.ReceivedAt.Sub(deadline))
	}
}

// TestPause_SidecarResumes_SendsNoStaleFrames pauses a sidecar until the resources held through it have been granted
// to others. Its first frame after resuming must be "lost".
func TestPause_SidecarResumes_SendsNoStaleFrames(t *testing.T) {
	t.Parallel()
	forEachRaftRole(t, startThreeNodes, func(t *testing.T, g *chaos.Cluster, paused *chaos.Node) {
		const ttl = 1500 * time.Millisecond
		other := g.NodesExcept(paused)[0]
		hold := paused.Hold("/v1/locks/job", "ttl", ttl.String(), "owner", "old").WantStarted(t)
		lead := paused.Hold("/v1/elections/chief", "ttl", ttl.String(), "owner", "old").WantStarted(t)
		long := paused.Hold("/v1/locks/long", "ttl", "10m", "owner", "old").WantStarted(t)
		held, led, kept := hold.Await(10*time.Second, "held"), lead.Await(10*time.Second, "leading"),
			long.Await(10*time.Second, "held")
		waiting := other.Hold("/v1/locks/job", "ttl", "60s", "owner", "new").WantStarted(t)
		standby := other.Hold("/v1/elections/chief", "ttl", "60s", "owner", "new").WantStarted(t)
		waiting.Await(10*time.Second, "queued")
		standby.Await(10*time.Second, "standby")
		// Add an election whose leader uses plain requests instead of a stream.
		paused.Post("/v1/elections/deputy", "ttl", ttl.String(), "owner", "old").Want(t, 201)
		standbyToo := other.Hold("/v1/elections/deputy", "ttl", "60s", "owner", "new").WantStarted(t)
		(<-paused.DoAsync("GET", "/health/leader/chief")).Want(t, 200)

		paused.Pause()
		next, leads := waiting.Await(ttl+2*maxExpiryDelay, "held"), standby.Await(ttl+2*maxExpiryDelay, "leading")
		wantAfterDeadline(t, "lock", lastDeadline(append([]chaos.Frame{held}, hold.TakeBufferedFrames()...)), next.ReceivedAt)
		wantAfterDeadline(t, "election", lastDeadline(append([]chaos.Frame{led}, lead.TakeBufferedFrames()...)), leads.ReceivedAt)
		standbyToo.Await(ttl+2*maxExpiryDelay, "leading")
		long.TakeBufferedFrames()
		var asked []<-chan chaos.Response
		for range 4 {
			asked = append(asked, paused.DoAsync("GET", "/health/leader/chief"),
				paused.DoAsync("GET", "/health/leader/deputy"))
		}
		paused.Resume()
		for what, s := range map[string]*chaos.Stream{"lock": hold, "election": lead} {
			first, err := s.Next(15 * time.Second)
			if err != nil || first.Event != "lost" || first.Reason != "expired" {
				t.Errorf("%s: first event after resuming = %s, %v; want lost (expired)", what, first, err)
			}
			if rest, err := s.AwaitEnd(10 * time.Second); len(rest) > 0 {
				t.Errorf("%s: unexpected events after lost: %v %v", what, rest, err)
			}
		}
		for _, a := range asked {
			(<-a).Want(t, 503, "not_leader")
		}
		// The hold with the long TTL survives.
		for {
			f := long.Await(20*time.Second, "keepalive", "jeopardy", "lost")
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
