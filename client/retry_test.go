package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/fakesidecar"
)

// pendingRead is a read that is running in the background.
type pendingRead struct {
	state *api.Lock
	err   error
	done  chan struct{}
}

func startRead(ctx context.Context, c *Client) *pendingRead {
	r := &pendingRead{done: make(chan struct{})}
	go func() {
		defer close(r.done)
		r.state, r.err = getLock(ctx, c, "nightly")
	}()
	return r
}

// A retry uses the same lease ID, so the request takes effect only once.
func TestRetry_NoResponse_IsIdempotent(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		done := make(chan error, 1)
		go func() {
			parameters := url.Values{"lease": {"sl_explicit-" + newLeaseID()}}
			done <- s.newClient().Do(background, http.MethodPost, "/v1/leases", parameters, new(api.LeaseGrant))
		}()
		first := s.Expect("POST /v1/leases")
		first.Abort()
		for _, refusal := range []struct {
			status int
			code   string
		}{{503, "no_leader"}, {504, "outcome_unknown"}, {429, "overloaded"}, {503, "draining"}, {500, "internal"},
			{408, "request_timeout"}} {
			c := s.Expect("POST /v1/leases")
			if c.Lease != first.Lease || c.Lease == "" {
				t.Errorf("the lease %q after %q", c.Lease, first.Lease)
			}
			c.Reject(refusal.status, refusal.code, `"lease":"`+c.Lease+`"`)
		}
		half := s.Expect("POST /v1/leases")
		half.RunInHandler(func() {
			half.Writer.Header().Set("Content-Type", "application/json")
			half.Writer.Header().Set("Content-Length", "500")
			half.Writer.WriteHeader(201)
			_, _ = half.Writer.Write([]byte(`{"lease":"x"`))
		})
		half.Abort()
		s.Expect("POST /v1/leases").Respond(200, `{"lease":"x","ttl_ms":15000,"valid_for_ms":15000}`)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestRetry_SidecarDown_BacksOffThenGivesUp(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		s.Down.Store(true)
		var at []time.Time
		began := time.Now()
		c := s.newClient(WithOnRetry(func(error) { at = append(at, time.Now()) }))
		_, err := getLock(background, c, "nightly")
		synctest.Wait()
		if !errors.Is(err, ErrUnavailable) || !errors.Is(err, fakesidecar.ErrRefused) {
			t.Errorf("%v", err)
		}
		if took := time.Since(began); took < defaultRetryTimeout || took > defaultRetryTimeout+minBackoff {
			t.Errorf("it gave up after %s", took)
		}
		if len(at) < 6 || len(at) > 20 {
			t.Errorf("%d tries", len(at))
		}
		for i := 1; i < len(at); i++ {
			if d := at[i].Sub(at[i-1]); d < initialBackoff/2 || d > maxBackoff {
				t.Errorf("a pause of %s", d)
			}
		}
	})
}

func TestRetry_ContextDone_ReturnsImmediately(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		ctx, cancel := context.WithTimeout(background, 3*time.Second)
		defer cancel()
		began := time.Now()
		r := startRead(ctx, s.newClient())
		s.Expect("GET /v1/locks/nightly").Reject(503, "no_leader")
		s.Expect("GET /v1/locks/nightly")
		<-r.done
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("after %s", took)
		}
		if !errors.Is(r.err, context.DeadlineExceeded) || !errors.Is(r.err, ErrUnavailable) ||
			!strings.Contains(r.err.Error(), "no_leader") {
			t.Errorf("got error %v, want both DeadlineExceeded and ErrUnavailable (no_leader)", r.err)
		}
	})
}

func TestRetry_SidecarHangs_Retries(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		r := startRead(background, s.newClient(WithRetryTimeout(time.Minute)))
		began := time.Now()
		hung := s.Expect("GET /v1/locks/nightly")
		again := s.Expect("GET /v1/locks/nightly")
		if took := time.Since(began); took < responseTimeout || took > responseTimeout+time.Second || !hung.Canceled() {
			t.Errorf("again after %s, hung up: %v", took, hung.Canceled())
		}
		again.RespondFree()
		if <-r.done; r.err != nil {
			t.Error(r.err)
		}
	})
}

func TestRetry_Rejected_IsNotRetried(t *testing.T) {
	for code, tc := range map[string]struct {
		status int
		is     error
	}{"invalid_request": {400, ErrInvalid}, "stale_token": {412, ErrStaleToken}, "forbidden": {403, ErrForbidden},
		"value_quota_exceeded": {429, ErrTooManyRequests}} {
		runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
			r := startRead(background, s.newClient())
			s.Expect("GET /v1/locks/nightly").Reject(tc.status, code, `"retryable":true`)
			<-r.done
			var refused *Error
			if !errors.As(r.err, &refused) || refused.Code != code || tc.is != nil && !errors.Is(r.err, tc.is) {
				t.Errorf("%s: %v", code, r.err)
			}
			s.ExpectNoRequest()
		})
	}
}

func TestLeaseID_NeverAppearsInOutput(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		var told []error
		c := s.newClient(WithOnRetry(func(err error) { told = append(told, err) }))
		h, stream := s.acquireLock(background, c, LockOptions{})
		texts := []string{fmt.Sprintf("%v %+v %#v %s", h, h, h, h), fmt.Sprintf("%v %+v %#v %s", *h, *h, *h, *h)}
		done := make(chan error, 1)
		go func() { done <- h.Release(background) }()
		release := s.Expect("DELETE /v1/locks/nightly")
		release.Abort()
		s.Expect(release.Endpoint).Respond(504, `{"code":"outcome_unknown","title":"t","detail":"d","lease":"`+stream.Lease+`"}`)
		s.Expect(release.Endpoint).Reject(410, "lease_ended", `"reason":"expired"`, `"lease":"`+stream.Lease+`"`)
		err := <-done
		synctest.Wait() // wait for all callbacks
		for _, e := range append(told, err) {
			texts = append(texts, fmt.Sprintf("%v %+v %#v", e, e, e))
		}
		for _, text := range texts {
			if strings.Contains(text, stream.Lease) {
				t.Errorf("%s", text)
			}
		}
		if len(texts) < 4 {
			t.Errorf("only %d texts", len(texts))
		}
	})
}

func TestWithOnRetry_ManyLocksInOutage_IsRateLimited(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		s.Down.Store(true)
		var reports atomic.Int32
		c := s.newClient(WithOnRetry(func(error) { reports.Add(1) }))
		var all sync.WaitGroup
		for i := range 1000 {
			all.Go(func() {
				if _, err := c.TryLock(background, fmt.Sprint("order-", i), LockOptions{}); !errors.Is(err, ErrUnavailable) {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if n := reports.Load(); n < 10 || n > 21 {
			t.Errorf("%d reports in 10 s", n)
		}
	})
}

// A proxy rejects a local read in this way. Another address may belong to a member.
func TestRetry_UnavailableButNotRetryable_IsRetriedOnlyWithSeveralAddresses(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		r := startRead(background, s.newClient())
		s.Expect("GET /v1/locks/nightly").Reject(503, "not_ready", `"retryable":false`)
		s.ExpectNoRequest()
		if <-r.done; errorCode(r.err) != "not_ready" {
			t.Errorf("got %v, want the sidecar's error", r.err)
		}

		c, err := New("http://locks.example.com")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.balancer.lookupHost = newTestBalancer("").lookupHost // three addresses
		c.balancer.dialAddr = s.Dial
		r = startRead(background, c)
		for range 3 {
			s.Expect("GET /v1/locks/nightly").Reject(503, "not_ready", `"retryable":false`)
		}
		s.Expect("GET /v1/locks/nightly").Respond(200, `{"name":"nightly"}`)
		if <-r.done; r.err != nil {
			t.Errorf("after a member has responded: %v", r.err)
		}
	})
}
