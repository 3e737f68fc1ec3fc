package client

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// A unary renewal does not take over the hold, so closing the unresponsive pipeline would release the lock.
func TestPipeline_UnresponsiveAndSidecarOverloaded_StaysOpen(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		h, first := s.acquireLock(background, s.newClient(), LockOptions{})
		s.RejectPipelines.Store(true)
		first.Mute(true)
		for range 3 {
			s.Expect("PUT /v1/locks/nightly").RespondGranted(200, 7)
		}
		if first.Canceled() {
			t.Fatal("the unresponsive pipeline was closed, which releases the lock")
		}
		s.RejectPipelines.Store(false)
		second := s.NextRequest()
		for second.Endpoint == "PUT /v1/locks/nightly" {
			second.RespondGranted(200, 7)
			second = s.NextRequest()
		}
		second.SendHeld(7, 15000)
		if !first.Canceled() {
			t.Error("the unresponsive pipeline is still open")
		}
		wantNotCanceled(t, h.Context())
		s.releaseLock(h)
	})
}

// The unresponsive pipeline stays open for another lock, so its sidecar would keep renewing a grant that is in
// flight.
func TestLock_CanceledAfterPipelineSwitch_IsReleased(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		c := s.newClient()
		h, first := s.acquireLock(background, c, LockOptions{})
		ctx, cancel := context.WithCancel(t.Context())
		failed := make(chan error, 1)
		go func() {
			_, err := c.Lock(ctx, "weekly", LockOptions{})
			failed <- err
		}()
		s.Expect("POST /v1/locks/weekly/hold").SendQueued(1)
		first.Mute(true)
		resumed := s.Expect("POST /v1/locks/nightly/hold")
		s.Expect("POST /v1/locks/weekly/hold").SendQueued(1)
		if first.Canceled() {
			t.Fatal("the unresponsive pipeline was closed")
		}
		cancel()
		s.Expect("DELETE /v1/locks/weekly").Respond(200, `{"name":"weekly","state":"released"}`)
		if err := <-failed; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		resumed.SendHeld(7, 15000)
		s.releaseLock(h)
	})
}

// The pipeline closes while the client holds many locks with a TTL of one minute and ten with a TTL of 5 s.
// The next sidecar resumes 100 locks per second, so resuming all of them takes twice the short TTL.
func TestResume_ManyLocks_NearestDeadlineFirst(t *testing.T) {
	for _, others := range []int{10, 1000} {
		t.Run(fmt.Sprint(others), func(t *testing.T) {
			runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
				f := &grantingSidecar{t: t, resumeDelay: 10 * time.Millisecond}
				c := f.newClient(s)
				long := holdMany(t, c, others, time.Minute)
				var short []*Lock
				for i := range 10 {
					short = append(short, mustHold(t, c, fmt.Sprint("short-", i), LockOptions{TTL: 5 * time.Second}))
				}
				c.breakPipeline()
				time.Sleep(30 * time.Second)
				lost := 0
				for _, l := range short {
					if l.Context().Err() != nil {
						lost++
					}
				}
				if lost > 0 {
					t.Errorf("%d of %d locks with a TTL of 5 s are lost", lost, len(short))
				}
				for _, l := range append(short, long...) {
					_ = l.Release(t.Context())
				}
			})
		})
	}
}
