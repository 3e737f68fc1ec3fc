package client

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/api"
)

func callDelete(ctx context.Context, c *Client) error {
	return c.Do(ctx, http.MethodDelete, "/v1/cluster/members/n_1", nil, new(api.RemoveMemberResponse))
}

// The last attempt was rejected and had no effect, but the first may have been applied and its response lost.
func TestRetry_EarlierAttemptInterrupted_OutcomeIsUnknown(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		done := make(chan error, 1)
		go func() {
			done <- callDelete(background, s.newClient(WithRetryTimeout(time.Second)))
		}()
		s.Expect("DELETE /v1/cluster/members/n_1").Abort()
		for {
			select {
			case c := <-s.Requests:
				c.Reject(503, "no_leader")
				continue
			case err := <-done:
				if !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, ErrUnavailable) {
					t.Errorf("%v", err)
				}
			}
			break
		}
	})
}

func TestOutcomeUnknown_OnlyIfRequestWasSent(t *testing.T) {
	read := func(ctx context.Context, c *Client) error { _, err := getLock(ctx, c, "nightly"); return err }
	for name, tc := range map[string]struct {
		ask     func(context.Context, *Client) error
		meets   func(*fakeSidecar, context.CancelFunc)
		unknown bool
	}{
		"the connection broke": {callDelete, func(s *fakeSidecar, _ context.CancelFunc) { s.Expect("DELETE /v1/cluster/members/n_1").Abort() }, true},
		"interrupted":          {callDelete, func(s *fakeSidecar, cancel context.CancelFunc) { s.Expect("DELETE /v1/cluster/members/n_1"); cancel() }, true},
		"a proxy's 502": {callDelete, func(s *fakeSidecar, _ context.CancelFunc) {
			s.Expect("DELETE /v1/cluster/members/n_1").Respond(502, "bad gateway", "Content-Type", "text/plain")
		}, true},
		"rejected": {callDelete, func(s *fakeSidecar, _ context.CancelFunc) {
			s.Expect("DELETE /v1/cluster/members/n_1").Reject(503, "no_leader")
		}, false},
		"no connection":      {callDelete, func(s *fakeSidecar, _ context.CancelFunc) {}, false},
		"a read that broke":  {read, func(s *fakeSidecar, _ context.CancelFunc) { s.Expect("GET /v1/locks/nightly").Abort() }, false},
		"a read interrupted": {read, func(s *fakeSidecar, cancel context.CancelFunc) { s.Expect("GET /v1/locks/nightly"); cancel() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
				s.Down.Store(name == "no connection")
				ctx, cancel := context.WithCancel(background)
				defer cancel()
				done := make(chan error, 1)
				go func() { done <- tc.ask(ctx, s.newClient(WithRetryTimeout(0))) }()
				tc.meets(s, cancel)
				if err := <-done; err == nil || errors.Is(err, ErrOutcomeUnknown) != tc.unknown {
					t.Errorf("%v", err)
				}
			})
		})
	}
}

func TestLock_DeadlinePassed_KeepsLeaseUntilRelease(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		h, stream := s.acquireLock(background, s.newClient(), LockOptions{})
		stream.Mute(true)
		<-h.Context().Done()
		wantLost(t, h.Context(), LostError{Token: 7, Reason: reasonDeadline})
		s.Expect("POST /v1/locks/nightly/hold") // opened in parallel with the unresponsive stream
		time.Sleep(time.Hour)
		if stream.Canceled() {
			t.Error("the stream was closed while the work may still be stopping")
		}
		s.ExpectNoRequest()
		go func() { _ = h.Release(background) }()
		s.Expect("DELETE /v1/locks/nightly").RespondReleased()
	})
}

// The grant may be in flight when the caller gives up. The sidecar considers it delivered, so only the client can
// report that no work ran under it, and it must do so before the caller exits.
func TestLock_CanceledWithGrantInFlight_ReleasesAsNotStarted(t *testing.T) {
	wait := func(ctx context.Context, c *Client) error {
		_, err := c.Lock(ctx, "nightly", LockOptions{Round: RoundOptions{Name: "tonight"}})
		return err
	}
	noRound := func(ctx context.Context, c *Client) error {
		_, err := c.Lock(ctx, "nightly", LockOptions{})
		return err
	}
	try := func(ctx context.Context, c *Client) error {
		_, err := c.TryLock(ctx, "nightly", LockOptions{Round: RoundOptions{Name: "tonight"}})
		return err
	}
	for name, tc := range map[string]struct {
		ask    func(context.Context, *Client) error
		queued bool
	}{"TryLock": {try, false}, "Lock": {wait, false}, "Lock queued": {wait, true},
		"Lock queued, without a round": {noRound, true}} {
		runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
			ctx, cancel := context.WithCancel(background)
			failed := make(chan error)
			go func() { failed <- tc.ask(ctx, s.newClient()) }()
			c := <-s.Requests
			if tc.queued {
				c.SendQueued(1)
			}
			cancel()
			del := s.Expect("DELETE /v1/locks/nightly")
			if del.Lease != c.Lease || del.Query.Get("not_started") != "true" {
				t.Errorf("%s: release query = %v, want the same lease and not_started=true", name, del.Query)
			}
			synctest.Wait()
			select {
			case err := <-failed:
				t.Errorf("%s: the caller got %v and may exit before the release", name, err)
			default:
			}
			del.RespondReleased()
			if err := <-failed; !errors.Is(err, context.Canceled) {
				t.Errorf("%s: %v", name, err)
			}
			s.ExpectNoRequest()
		})
	}
}
