package candidate

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/fakesidecar"
)

const (
	enter   = "POST /v1/elections/boss"
	renewal = "PUT /v1/elections/boss"
	read    = "GET /v1/elections/boss"
	release = "DELETE /v1/elections/boss"
	ttl     = 10 * time.Second
	poll    = ttl / 2
)

var background = context.Background()

// clock is the clock of a candidate.
type clock struct {
	began time.Time
	ahead atomic.Int64 // the time for which the machine was suspended
}

func (c *clock) now() time.Duration { return time.Since(c.began) + time.Duration(c.ahead.Load()) }

// standing returns a candidate with the value "me".
func standing(s *fakesidecar.Sidecar, c *clock) *Candidate {
	c.began = time.Now()
	return Stand(s.Client(), Options{Election: "boss", Value: "me", Owner: "me", TTL: ttl, Clock: c.now, Report: func(error) {}})
}

// answer is the answer to a request that enters an election or renews.
func answer(c *fakesidecar.Call, state string) {
	c.Answer(200, fmt.Sprintf(`{"name":"boss","state":%q,"ttl_ms":10000,"valid_for_ms":10000}`, state))
}

// enters answers the first two requests of a candidate.
func enters(t *testing.T, s *fakesidecar.Sidecar, state string) {
	t.Helper()
	post := s.Next(enter)
	if post.Values.Has("value") {
		t.Errorf("it publishes its value before it has an answer: %v", post.Values)
	}
	answer(post, state)
	put := s.Next(renewal)
	if put.Values.Get("value") != "me" {
		t.Errorf("it does not publish its value: %v", put.Values)
	}
	answer(put, state)
}

func wantLeader(t *testing.T, x *Candidate, want string) {
	t.Helper()
	if got := x.Leader(background, poll); got != want {
		t.Errorf("the leader is %q, want %q", got, want)
	}
}

// leave ends a candidacy that a test is done with. The sidecar answers nothing.
func leave(x *Candidate) {
	ctx, cancel := context.WithCancel(background)
	cancel()
	_ = x.Release(ctx, 0)
}

func TestCandidate_SlowRenewals_LeadsAllTheTime(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		x := standing(s, &clock{})
		enters(t, s, "leading")
		for range 100 {
			put := s.Next(renewal)
			for range 23 { // a renewal takes 2.3 s
				wantLeader(t, x, "me")
				time.Sleep(100 * time.Millisecond)
			}
			answer(put, "leading")
		}
		leave(x)
	})
}

func TestCandidate_SidecarGone_NamesItselfWhileCertain(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		x := standing(s, &clock{})
		enters(t, s, "leading")
		s.Down.Store(true)
		time.Sleep(ttl - poll - time.Millisecond)
		wantLeader(t, x, "me")
		time.Sleep(time.Millisecond)
		wantLeader(t, x, "")
		time.Sleep(ttl)
		ctx, cancel := context.WithTimeout(background, time.Second)
		defer cancel()
		if got := x.Leader(ctx, poll); got != "" {
			t.Errorf("without a sidecar the leader is %q", got)
		}
		leave(x)
	})
}

func TestCandidate_Suspended_NamesNobodyOnWakeup(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		c := &clock{}
		x := standing(s, c)
		enters(t, s, "leading")
		wantLeader(t, x, "me")
		c.ahead.Store(int64(poll))
		wantLeader(t, x, "")
		leave(x)
	})
}

func TestCandidate_LateGrant_CountsFromRequest(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		x := standing(s, &clock{})
		enters(t, s, "standby")
		put := s.Next(renewal)
		if put.Values.Get("wait") == "" {
			t.Error("a standby does not wait for the lead")
		}
		time.Sleep(poll)
		answer(put, "leading")
		put = s.Next(renewal)
		wantLeader(t, x, "")
		answer(put, "leading")
		wantLeader(t, x, "me")
		leave(x)
	})
}

func TestCandidate_LeaseEnded_StandsAgain(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		x := standing(s, &clock{})
		enters(t, s, "leading")
		put := s.Next(renewal)
		put.Refuse(410, "lease_ended", `"reason":"forced"`)
		post := s.Next(enter)
		if post.Lease == put.Lease || x.left() != 0 {
			t.Errorf("lease %q after %q, leads for %s", post.Lease, put.Lease, x.left())
		}
		leave(x)
	})
}

func TestCandidate_OtherLeads_NamedWhileCertain(t *testing.T) {
	enough := poll + 11*time.Millisecond // 0.2 % for the rates of the clocks
	for name, tc := range map[string]struct {
		value     string
		expiresIn time.Duration
		takes     time.Duration
		more      string
		want      string
	}{
		"certain":         {"other", enough, 0, "", "other"},
		"about to expire": {"other", enough - time.Millisecond, 0, "", ""},
		"slow answer":     {"other", enough, time.Millisecond, "", ""},
		"forced":          {"other", enough, 0, `,"ended":"forced"`, ""},
		"resigning":       {"", enough, 0, "", ""},
		"earlier run":     {"me", enough, 0, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
				x := standing(s, &clock{})
				enters(t, s, "standby")
				s.Next(renewal)
				got := make(chan string, 1)
				go func() { got <- x.Leader(background, poll) }()
				get := s.Next(read)
				time.Sleep(tc.takes)
				get.Answer(200, fmt.Sprintf(
					`{"name":"boss","leader":{"owner":"x","value":%q,"token":7,"expires_in_ms":%d%s},"index":1}`, tc.value,
					tc.expiresIn.Milliseconds(), tc.more))
				if leader := <-got; leader != tc.want {
					t.Errorf("the leader is %q, want %q", leader, tc.want)
				}
				leave(x)
			})
		})
	}
}

// releasing begins to release a candidate, and returns the request that withdraws its value.
func releasing(t *testing.T, s *fakesidecar.Sidecar, x *Candidate) (put *fakesidecar.Call, done <-chan error) {
	t.Helper()
	released := make(chan error, 1)
	go func() { released <- x.Release(background, poll) }()
	put = s.Next(renewal)
	if value, given := put.Values["value"]; !given || value[0] != "" {
		t.Errorf("the value is not withdrawn: %v", put.Values)
	}
	return put, released
}

func TestCandidate_Release_KeepsWhatWasSaid(t *testing.T) {
	for _, state := range []string{"leading", "standby"} { // a standby may have been elected as it was released
		fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
			x := standing(s, &clock{})
			enters(t, s, state)
			if state == "standby" {
				s.Next(renewal)
			}
			put, done := releasing(t, s, x)
			wantLeader(t, x, "")
			answer(put, "leading")
			began := time.Now()
			del := s.Next(release)
			if took := time.Since(began); took != poll {
				t.Errorf("%s: it gave up the lead after %s", state, took)
			}
			del.Released()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestCandidate_StandbyReleased_AtOnce(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		x := standing(s, &clock{})
		enters(t, s, "standby")
		s.Next(renewal)
		began := time.Now()
		put, _ := releasing(t, s, x)
		answer(put, "standby")
		s.Next(release).Released()
		if took := time.Since(began); took != 0 {
			t.Errorf("left the queue after %s", took)
		}
	})
}

func TestCandidate_StandbyAnsweredAtOnce_Pauses(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		x := standing(s, &clock{})
		enters(t, s, "standby")
		began := time.Now()
		for range 20 { // as a sidecar does that is about to stop
			answer(s.Next(renewal), "standby")
		}
		if took := time.Since(began); took < 19*shortestPause {
			t.Errorf("20 requests within %s", took)
		}
		leave(x)
	})
}

// Otherwise the group could publish the value after it has been withdrawn.
func TestCandidate_ReleasedWhilePublishing_Waits(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		x := standing(s, &clock{})
		answer(s.Next(enter), "leading")
		put := s.Next(renewal)
		go func() { _ = x.Release(background, poll) }()
		s.Quiet()
		answer(put, "leading")
		if put = s.Next(renewal); put.Values.Get("value") != "" {
			t.Errorf("asked with %v", put.Values)
		}
		answer(put, "leading")
		s.Next(release).Released()
	})
}

func TestCandidate_Refused_IsReported(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		reported := make(chan error, 1)
		c := &clock{began: time.Now()}
		x := Stand(s.Client(), Options{Election: "boss", Value: "me", TTL: ttl, Clock: c.now, Report: func(err error) { reported <- err }})
		s.Next(enter).Refuse(403, "forbidden")
		if err := <-reported; !errors.Is(err, client.ErrForbidden) {
			t.Errorf("reported %v", err)
		}
		leave(x)
	})
}

func TestCandidate_ReleasedWithoutSidecar_ReturnsInTime(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		x := standing(s, &clock{})
		enters(t, s, "leading")
		s.Down.Store(true)
		began := time.Now()
		if err := x.Release(background, poll); err == nil || time.Since(began) > ttl {
			t.Errorf("it returned %v after %s", err, time.Since(began))
		}
		synctest.Wait()
	})
}
