package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/client/clienttest"
)

// bill represents application code under test.
func bill(ctx context.Context, c *client.Client, order string, work time.Duration) error {
	return c.With(ctx, order, client.LockOptions{}, func(ctx context.Context, _ *client.Lock) error {
		select {
		case <-time.After(work):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
}

func TestSidecar_FakeTime_GrantsAndForceReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clienttest.New(t)
		c := s.Client()
		if err := bill(t.Context(), c, "order-17", time.Hour); err != nil {
			t.Error(err)
		}
		time.AfterFunc(time.Minute, func() { s.ForceRelease("order-17") })
		began := time.Now()
		if err := bill(t.Context(), c, "order-17", time.Hour); !errors.Is(err, client.ErrLost) || time.Since(began) > 2*time.Minute {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

// synctest panics if a goroutine of the sidecar is still asleep when the test ends.
func TestSidecar_TestEndsRightAfterRequest_LeavesNoGoroutine(t *testing.T) {
	for name, request := range map[string]func(context.Context, *client.Client) error{
		"lock": func(ctx context.Context, c *client.Client) error { return bill(ctx, c, "order-17", 0) },
		"canceled lock": func(ctx context.Context, c *client.Client) error {
			ctx, cancel := context.WithCancel(ctx)
			go cancel()
			if err := bill(ctx, c, "order-17", 0); !errors.Is(err, context.Canceled) {
				return err
			}
			return nil
		},
		"frequent reads": func(ctx context.Context, c *client.Client) (err error) {
			for i := 0; i < 100 && err == nil; i++ {
				_, err = c.GetElection(ctx, "indexer")
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if err := request(t.Context(), clienttest.New(t).Client()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestServeHTTP_CanceledWithoutServer_DoesNotPanic(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	clienttest.New(t).ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/v1/locks/a", nil))
}

func TestSidecar_Hangs_LockExpiresForClientAndCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clienttest.New(t)
		other := s.NewPeer().Client()
		l, err := s.Client().Lock(t.Context(), "nightly", client.LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		s.Hang()
		next, err := other.Lock(t.Context(), "nightly", client.LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if l.Context().Err() == nil || next.Token() <= l.Token() {
			t.Errorf("both have the lock, with tokens %d and %d", l.Token(), next.Token())
		}
		if err := next.Release(t.Context()); err != nil {
			t.Error(err)
		}
		s.Start()
		if err := l.Release(t.Context()); !errors.Is(err, client.ErrLost) {
			t.Error(err)
		}
	})
}

// The client retries a release in the background until a sidecar responds. If it were still doing so at the end of the
// test, synctest would panic.
func TestSidecar_DownAtEndOfTest_LeaksNoGoroutines(t *testing.T) {
	faults := map[string]func(*clienttest.Sidecar){
		"stopped": (*clienttest.Sidecar).Stop,
		"hung":    (*clienttest.Sidecar).Hang,
		"hung and then stopped": func(s *clienttest.Sidecar) {
			s.Hang()
			time.Sleep(5 * time.Second)
			s.Stop()
		},
	}
	for name, inject := range faults {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restart=%t", name, restart), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := clienttest.New(t).NewPeer()
					c := s.Client()
					l, err := c.Lock(t.Context(), "nightly", client.LockOptions{})
					if err != nil {
						t.Fatal(err)
					}
					inject(s)
					<-l.Context().Done()
					if err := l.Release(t.Context()); !errors.Is(err, client.ErrLost) {
						t.Errorf("Release returned %v, want ErrLost", err)
					}
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					if _, err := c.Lock(ctx, "other", client.LockOptions{}); !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("Lock returned %v, want a timeout", err)
					}
					if restart {
						s.Start()
					}
				})
			})
		}
	}
}

// errorRecorder collects the errors of a test instead of failing it.
type errorRecorder struct {
	testing.TB
	errors []string
}

func (r *errorRecorder) Error(args ...any) { r.errors = append(r.errors, fmt.Sprint(args...)) }

func TestSidecar_LostLockNotReleased_FailsTest(t *testing.T) {
	recorder := &errorRecorder{}
	synctest.Test(t, func(t *testing.T) {
		recorder.TB = t
		s := clienttest.New(recorder)
		l, err := s.Client().Lock(t.Context(), "nightly", client.LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		l.Detach()
		s.Hang()
		<-l.Context().Done()
		time.Sleep(5 * time.Second) // the lease expires
	})
	if len(recorder.errors) != 1 || !strings.Contains(recorder.errors[0], "nightly") {
		t.Errorf("got errors %q, want one that names the lock", recorder.errors)
	}
}

func TestSidecar_NoOutage_ShutdownKeepsFakeClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		t.Cleanup(func() {
			if elapsed := time.Since(start); elapsed > time.Nanosecond {
				t.Errorf("the shutdown advanced the clock by %v", elapsed)
			}
		})
		clienttest.New(t).Client()
	})
}

func TestSidecar_MultiLockAndLimits_MatchRealCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.New(t).Client()
		slots := client.LockOptions{Limit: 2}
		for i, want := range []error{nil, nil, client.ErrHeld} {
			l, err := c.TryLock(t.Context(), "slots", slots)
			if !errors.Is(err, want) {
				t.Errorf("holder %d: %v", i+1, err)
			}
			if err == nil {
				defer func() { _ = l.Release(t.Context()) }()
			}
		}
		state, err := admin.New(c).GetLock(t.Context(), "slots")
		if err != nil || len(state.Holders) != 2 {
			t.Errorf("%+v, %v", state, err)
		}
		both, err := c.LockAll(t.Context(), []string{"a", "b"}, client.HoldOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.TryLock(t.Context(), "b", client.LockOptions{}); !errors.Is(err, client.ErrHeld) {
			t.Error(err)
		}
		if err := both.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestSidecar_Round_RunsUntilDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.New(t).Client()
		tonight := client.LockOptions{Round: client.RoundOptions{Name: "2026-12-22", MaxAttempts: 2}}
		for _, code := range []uint8{1, 0} {
			l, err := c.Lock(t.Context(), "report", tonight)
			if err != nil {
				t.Fatal(err)
			}
			if err := l.ReleaseWithExitCode(t.Context(), code); err != nil {
				t.Error(err)
			}
		}
		if _, err := c.Lock(t.Context(), "report", tonight); !errors.Is(err, client.ErrRoundDone) {
			t.Errorf("a third time: %v", err)
		}
	})
}

func TestSidecar_RoundWithSchedule_DetectsConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.New(t).Client()
		const day = 24 * time.Hour
		for i, step := range []struct {
			round    client.RoundOptions
			exitCode uint8
			want     error
		}{
			{client.RoundOptions{Name: "mon", Schedule: "daily"}, 1, nil},
			{client.RoundOptions{Name: "mon", Schedule: "weekly"}, 0, client.ErrRoundConflict},
			{client.RoundOptions{Name: "other"}, 0, client.ErrRoundConflict},
			{client.RoundOptions{Name: "mon"}, 0, client.ErrRoundFailed},
			{client.RoundOptions{Name: "mon", Rerun: true, NextRunIn: day}, 0, nil},
			{client.RoundOptions{Name: "mon", Schedule: "daily", RetryWindow: time.Hour}, 0, client.ErrRoundDone},
			{client.RoundOptions{Name: "mon", Schedule: "daily", RetryWindow: time.Hour, StartDelay: 2 * time.Hour}, 0, client.ErrRoundDone}, // it was rerun
			{client.RoundOptions{Name: "moved", Schedule: "later", PreviousSchedule: "daily", NextRunIn: day}, 0, client.ErrRoundDone},
			{client.RoundOptions{Name: "tue", Schedule: "later", Job: "v1"}, 0, nil},
			{client.RoundOptions{Name: "tue", Schedule: "later", RetryWindow: time.Hour, StartDelay: 2 * time.Hour}, 0, client.ErrRoundConflict},
			{client.RoundOptions{Name: "tue", Schedule: "later", Job: "v1"}, 0, client.ErrRoundDone},
			{client.RoundOptions{Name: "tue", Schedule: "later", Job: "v2"}, 0, client.ErrRoundConflict},
			{client.RoundOptions{Name: "wed", Schedule: "later", Job: "v2"}, 0, nil},
		} {
			l, err := c.Lock(t.Context(), "report", client.LockOptions{Round: step.round})
			if err == nil {
				err = l.ReleaseWithExitCode(t.Context(), step.exitCode)
			}
			if !errors.Is(err, step.want) {
				t.Errorf("step %d: got %v, want %v", i, err, step.want)
			}
		}
	})
}

func TestSidecar_Election_IsObserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clienttest.New(t)
		leader, err := s.Client().Campaign(t.Context(), "mailer", "one", client.HoldOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = leader.Release(t.Context()) }()
		time.AfterFunc(time.Minute, func() { _ = leader.SetValue(context.Background(), "two") })
		seen := ""
		for e, err := range s.Client().Observe(t.Context(), "mailer") {
			if err != nil {
				t.Fatal(err)
			}
			if seen += e.Value + " "; e.Value == "two" {
				break
			}
		}
		if seen != "one two " {
			t.Errorf("observed %q", seen)
		}
	})
}

// A job is paused at row 4, and the next holder resumes from there.
func TestSidecar_SavedValue_IsVisibleToNextHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clienttest.New(t)
		first, err := s.Client().Lock(t.Context(), "import", client.LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if before, err := first.Load(t.Context()); before != nil || err != nil {
			t.Errorf("at first: %q, %v", before, err)
		}
		for _, row := range []string{"1", "2", "3", "4"} {
			if err := first.Save(t.Context(), []byte(row)); err != nil {
				t.Error(err)
			}
		}
		s.Hang()
		next, err := s.NewPeer().Client().Lock(t.Context(), "import", client.LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		s.Start()
		if err := first.Save(t.Context(), []byte("5")); !errors.Is(err, client.ErrLost) {
			t.Errorf("saved after the loss: %v", err)
		}
		if at, err := next.Load(t.Context()); string(at) != "4" || err != nil {
			t.Errorf("next holder's Load() = %q, %v; want 4, nil", at, err)
		}
		if err := next.Save(t.Context(), nil); err != nil {
			t.Error(err)
		}
		if after, err := next.Load(t.Context()); after != nil || err != nil {
			t.Errorf("after the deletion: %q, %v", after, err)
		}
		_ = first.Release(t.Context())
		if err := next.Release(t.Context()); err != nil {
			t.Error(err)
		}
		if err := next.Save(t.Context(), []byte("6")); !errors.Is(err, client.ErrReleased) {
			t.Errorf("saved after the release: %v", err)
		}
	})
}

func TestSidecar_Abandon_LockIsHeldUntilItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, options := clienttest.New(t), client.LockOptions{TTL: time.Minute}
		lock, err := s.Client().Lock(t.Context(), "a", options)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(lock.Abandon(t.Context()), lock.Release(t.Context())); err != nil || lock.Context().Err() == nil {
			t.Fatalf("got error %v and context error %v", err, lock.Context().Err())
		}
		start := time.Now()
		next, err := s.Client().Lock(t.Context(), "a", options)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = next.Release(t.Context()) }()
		if waited := time.Since(start); waited != options.TTL {
			t.Errorf("the next holder waited %s, want %s", waited, options.TTL)
		}
	})
}

func TestSidecar_Outage_ObservedHoldersAreUnknown(t *testing.T) {
	for name, fault := range map[string]struct {
		inject func(*clienttest.Sidecar)
		delay  time.Duration // until the observer notices
	}{
		"stopped": {(*clienttest.Sidecar).Stop, 0},
		"hung":    {(*clienttest.Sidecar).Hang, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := clienttest.New(t)
				member, err := s.NewPeer().Client().Lock(t.Context(), "members", client.LockOptions{Limit: client.NoLimit})
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = member.Release(t.Context()) }()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				next, stop := iter.Pull2(s.Client().ObserveHolders(ctx, "members"))
				defer stop()
				wantMember := func() {
					t.Helper()
					if holders, err, _ := next(); len(holders) != 1 || holders[0].Token != member.Token() {
						t.Fatalf("got %v, %v; want the member", holders, err)
					}
				}
				wantMember()
				time.AfterFunc(time.Millisecond, func() { fault.inject(s) }) // during the blocking query
				start := time.Now()
				if holders, err, _ := next(); !errors.Is(err, client.ErrUnavailable) {
					t.Fatalf("got %v, %v during the outage; want ErrUnavailable", holders, err)
				}
				if elapsed := time.Since(start).Truncate(time.Second); elapsed != fault.delay {
					t.Errorf("the outage was reported after %s, want %s", elapsed, fault.delay)
				}
				s.Start()
				wantMember()
			})
		})
	}
}

func TestSidecar_Election_HonorsPrioritiesAndTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clienttest.New(t)
		c, elected := s.Client(), make(chan string)
		first, err := c.Campaign(t.Context(), "boss", "", client.HoldOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for priority, owner := range []string{"chosen", "low", "high"} {
			go func() {
				l, err := c.Campaign(t.Context(), "boss", "", client.HoldOptions{Owner: owner, Priority: priority})
				if elected <- owner; err != nil || l.Release(t.Context()) != nil {
					t.Errorf("%s: %v", owner, err)
				}
			}()
			synctest.Wait()
		}
		s.TransferLeadership("boss", "chosen")
		<-first.Context().Done()
		left := first.UntilDeadline()
		if lost, ok := errors.AsType[*client.LostError](first.Release(t.Context())); !ok || lost.Reason != "transferred" || left == 0 {
			t.Errorf("the former leader had %v left after %v", left, lost)
		}
		if order := <-elected + " " + <-elected + " " + <-elected; order != "chosen high low" {
			t.Errorf("elected %s", order)
		}
		synctest.Wait()
		if _, err := c.LockAll(t.Context(), []string{"a", "b"}, client.HoldOptions{Priority: 1}); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("locks with a priority: %v", err)
		}
	})
}

func TestSidecar_RevokedHolder_IsListedOnlyByAdmin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := clienttest.New(t), t.Context()
		c := s.Client()
		lock, err := c.Lock(ctx, "job", client.LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = lock.Release(ctx) }()
		leader, err := c.Campaign(ctx, "job", "web-0:80", client.HoldOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = leader.Release(ctx) }()
		s.ForceRelease("job")

		for holders, err := range c.ObserveHolders(ctx, "job") {
			if err != nil || len(holders) != 0 {
				t.Errorf("ObserveHolders: got %+v, %v; want no holders", holders, err)
			}
			break
		}
		vacant := client.ElectionState{Name: "job"}
		if e, err := c.GetElection(ctx, "job"); err != nil || *e != vacant {
			t.Errorf("GetElection: got %+v, %v; want no leader", e, err)
		}
		for e, err := range c.Observe(ctx, "job") {
			if err != nil || e != vacant {
				t.Errorf("Observe: got %+v, %v; want no leader", e, err)
			}
			break
		}
		if l, err := admin.New(c).GetLock(ctx, "job"); err != nil || len(l.Holders) != 1 {
			t.Errorf("admin.GetLock: got %+v, %v; want the revoked holder", l, err)
		}
		if e, err := admin.New(c).GetElection(ctx, "job"); err != nil || e.Leader == nil {
			t.Errorf("admin.GetElection: got %+v, %v; want the revoked leader", e, err)
		}
	})
}

func TestSidecar_WriteByRevokedHolder_ReportsReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clienttest.New(t)
		lock, err := s.Client().Lock(t.Context(), "job", client.LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = lock.Release(t.Context()) }()
		s.ForceRelease("job")
		response := httptest.NewRecorder()
		s.ServeHTTP(response, httptest.NewRequest("PUT", fmt.Sprint("/v1/values/job?value=x&token=", lock.Token()), nil))
		if response.Code != 412 || !strings.Contains(response.Body.String(), `"reason":"force_released"`) {
			t.Errorf("got %d %s, want 412 with the reason", response.Code, response.Body)
		}
	})
}
