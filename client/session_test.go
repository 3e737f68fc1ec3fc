package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/api"
)

func TestLock_ManyPendingRequests_HeldLockSurvives(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		f := &grantingSidecar{t: t}
		c := f.newClient(s)
		l := mustHold(t, c, "nightly", LockOptions{TTL: 3 * time.Second})
		var others sync.WaitGroup
		for i := range 2000 {
			// The callers give up one by one, so that later requests take the freed slots.
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second+time.Duration(i)*time.Millisecond)
			others.Go(func() {
				defer cancel()
				_, _ = c.TryLock(ctx, fmt.Sprint("order-", i), LockOptions{Owner: "slow"})
			})
			synctest.Wait() // the requests queue in the order of their deadlines
		}
		others.Wait()
		if sent := f.holds.Load(); sent <= 512 {
			t.Errorf("sent %d acquires, too few to test the limit", sent)
		}
		wantNotCanceled(t, l.Context())
		mustRelease(t, l)
	})
}

func TestLock_PipelineWasIdle_ShortTTLStaysHeld(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		c := (&grantingSidecar{t: t}).newClient(s)
		for i := range 100 {
			l := mustHold(t, c, "nightly", LockOptions{TTL: time.Second})
			time.Sleep(2 * time.Second)
			wantNotCanceled(t, l.Context())
			mustRelease(t, l)
			time.Sleep(time.Duration(i) * 5 * time.Millisecond) // the monitor ticks during this time
		}
	})
}

// The locks with longer TTLs can wait for the next response.
func TestLock_SidecarStalls_OnlyShortTTLResumes(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		f := &grantingSidecar{t: t}
		c := f.newClient(s)
		short := mustHold(t, c, "short", LockOptions{TTL: time.Second})
		long := holdMany(t, c, 20, 15*time.Second)
		first := c.session.responsivePipeline()
		for range 5 {
			time.Sleep(5 * time.Second)
			f.holds.Store(0)
			f.stalledUntil.Store(time.Now().Add(800 * time.Millisecond).UnixNano())
			time.Sleep(2 * time.Second)
			if resumed := f.holds.Load(); resumed > 1 {
				t.Errorf("%d locks were resumed, want at most 1", resumed)
			}
			if c.session.responsivePipeline() != first {
				t.Error("the stall made the client replace its pipeline")
			}
		}
		for _, l := range append(long, short) {
			wantNotCanceled(t, l.Context())
			mustRelease(t, l)
		}
	})
}

// The deadline has passed, and no response extends it.
func TestLock_PausedAndPipelineUnresponsive_CancelsPromptly(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		f, clock := &grantingSidecar{t: t}, &skewedClock{}
		c := f.newClient(s)
		c.now = clock.now
		o := LockOptions{TTL: 15 * time.Second}
		first, second := mustHold(t, c, "first", o), mustHold(t, c, "second", o)
		time.Sleep(5 * time.Second)
		f.stalledUntil.Store(time.Now().Add(time.Minute).UnixNano())
		clock.pause(20 * time.Second)
		began := time.Now()
		if first.Context().Err() == nil {
			t.Error("a context has no error after its deadline")
		}
		<-second.Context().Done()
		if took := time.Since(began); took > maxTickInterval+2*maxPauseResyncTimeout {
			t.Errorf("second context was canceled too late, after %v", took)
		}
		time.Sleep(time.Minute)
		_, _ = first.Release(t.Context()), second.Release(t.Context())
	})
}

// Reaching a sidecar limit must not cost a lock that is already held.
func TestLock_SidecarOverloadedOnResume_IsRenewed(t *testing.T) {
	for _, names := range [][]string{{"nightly"}, {"a", "b"}} {
		runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
			f := &grantingSidecar{t: t}
			c := f.newClient(s)
			l, err := c.LockAll(t.Context(), names, HoldOptions{TTL: 15 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			f.full.Store(true)
			c.breakPipeline()
			time.Sleep(time.Minute)
			wantNotCanceled(t, l.Context())
			f.full.Store(false)
			f.holds.Store(0)
			time.Sleep(time.Minute)
			wantNotCanceled(t, l.Context())
			if tries := f.holds.Load(); tries != 1 {
				t.Errorf("got %d attempts to resume the lock after the overload, want 1", tries)
			}
			mustRelease(t, l)
		})
	}
}

// A program that is shutting down releases its locks sequentially.
func TestRelease_ManyLocksAndNoResponse_OnlyFirstWaits(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		f := &grantingSidecar{t: t}
		c := f.newClient(s)
		held := holdMany(t, c, 1000, time.Minute)
		last := mustHold(t, c, "last", LockOptions{TTL: time.Minute})
		f.stalledUntil.Store(time.Now().Add(20 * time.Second).UnixNano())
		began := time.Now()
		for _, l := range held {
			if err := l.Release(t.Context()); !errors.Is(err, ErrUnavailable) {
				t.Errorf("Release() without a response = %v, want ErrUnavailable", err)
			}
		}
		if took := time.Since(began); took > releaseTimeout+time.Second {
			t.Errorf("%d releases took %v", len(held), took)
		}
		time.Sleep(30 * time.Second)
		mustRelease(t, last)
	})
}

// A sidecar cannot serve a separate stream for each of thousands of locks.
func TestLock_SidecarSlowAfterDisconnect_ReopensPipeline(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		f := &grantingSidecar{t: t}
		c := f.newClient(s)
		held := holdMany(t, c, 10, 15*time.Second)
		f.openDelay.Store(int64(pipelineFirstResponseTimeout + time.Second))
		c.breakPipeline()
		time.Sleep(30 * time.Second)
		if streams := f.rejected.Load(); streams != 1 {
			t.Errorf("%d locks have asked for a stream, want 1", streams)
		}
		wantAllHeld(t, held)
	})
}

// The first sidecar has no capacity for a pipeline, and the second has none for another lock.
func TestFailover_CentralSidecarsOverloaded_TriesNext(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		f := &grantingSidecar{t: t}
		c := f.newClient(s)
		c.canFailOver = true
		var pipes atomic.Int64
		s.Server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path != "/v1/pipeline" || pipes.Add(1) > 2:
				f.ServeHTTP(w, r)
			case pipes.Load() == 1:
				w.WriteHeader(http.StatusTooManyRequests)
			default:
				servePipeline(w, r, func(call *api.PipelineRequest) any {
					if call.Op == "hold" {
						return sidecarFullResponse(call)
					}
					return &api.PipelineKeepAlive{ID: call.ID, Status: http.StatusOK}
				})
			}
		})
		mustRelease(t, mustHold(t, c, "nightly", LockOptions{TTL: 15 * time.Second}))
		if plain := f.rejected.Load(); plain > 0 {
			t.Errorf("%d plain calls", plain)
		}
	})
}
