package client

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// winElection wins an election and returns its first stream.
func (s *fakeSidecar) winElection(c *Client, o LeaseOptions) (*Leadership, *fakeRequest) {
	s.t.Helper()
	won := make(chan *Leadership, 1)
	go func() {
		l, err := c.Campaign(background, "scheduler", "10.0.0.1:80", o)
		if err != nil {
			s.t.Error(err)
		}
		won <- l
	}()
	stream := s.expect("POST /v1/elections/scheduler/hold")
	stream.sendLines(`{"event":"standby","position":1,"lease":"` + stream.lease + `"}`)
	time.Sleep(time.Second)
	stream.sendLeading(7)
	l := <-won
	s.releases = append(s.releases, l.Release)
	return l, stream
}

func (c *fakeRequest) sendLeading(token int) {
	c.sendLines(fmt.Sprintf(`{"event":"leading","lease":%q,"token":%d,"ttl_ms":15000,"valid_for_ms":15000}`, c.lease, token))
}

func TestCampaign_BlocksUntilElected(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		var positions []int
		l, stream := s.winElection(s.newClient(), LeaseOptions{TTL: 15 * time.Second,
			OnQueued: func(p int) { positions = append(positions, p) }})
		if f := stream.form; f.Get("value") != "10.0.0.1:80" || f.Has("wait") {
			t.Errorf("asked with %v", f)
		}
		if l.Token() != 7 || l.leaseID != stream.lease || l.Name() != "scheduler" || fmt.Sprint(positions) != "[1]" ||
			l.validFor() < 14*time.Second {
			t.Errorf("%v, valid for %s, positions %v", l, l.validFor(), positions)
		}
		done := make(chan error, 1)
		go func() { done <- l.Release(background) }()
		s.expect("DELETE /v1/elections/scheduler").respond(200, `{"name":"scheduler","state":"released"}`)
		if err := <-done; err != nil || context.Cause(l.Context()) != ErrReleased {
			t.Errorf("%v, cause %v", err, context.Cause(l.Context()))
		}
	})
}

func TestCampaign_Resumed_DoesNotResetValue(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, stream := s.winElection(s.newClient(), LeaseOptions{})
		done := make(chan error, 1)
		go func() { done <- l.SetValue(background, "10.0.0.2:80") }()
		put := s.expect("PUT /v1/elections/scheduler")
		if put.lease != l.leaseID || put.form.Get("value") != "10.0.0.2:80" {
			t.Errorf("set with %v", put.form)
		}
		put.respond(200,
			fmt.Sprintf(`{"name":"scheduler","state":"leading","lease":%q,"token":7,"ttl_ms":15000,"valid_for_ms":15000}`,
				put.lease))
		if err := <-done; err != nil {
			t.Error(err)
		}
		stream.abort()
		again := s.expect("POST /v1/elections/scheduler/hold")
		if again.form.Has("value") || again.form.Has("wait") || again.lease != stream.lease {
			t.Errorf("resumed with %v", again.form)
		}
		again.sendLeading(7)
		wantNotCanceled(t, l.Context())
		go func() { done <- l.Release(background) }()
		s.expect("DELETE /v1/elections/scheduler").respondReleased()
		<-done
	})
}

func TestSetValue_Empty_IsSent(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, _ := s.winElection(s.newClient(), LeaseOptions{})
		go func() { _ = l.SetValue(background, "") }()
		if put := s.expect("PUT /v1/elections/scheduler"); !put.form.Has("value") {
			t.Errorf("set with %v", put.form)
		}
		go func() { _ = l.Release(background) }()
		s.expect("DELETE /v1/elections/scheduler").respondReleased()
	})
}

func TestSetValue_LeadershipLost_StopsRetrying(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, stream := s.winElection(s.newClient(), LeaseOptions{})
		done := make(chan error, 1)
		go func() { done <- l.SetValue(background, "x") }()
		s.expect("PUT /v1/elections/scheduler").reject(503, "no_leader")
		stream.sendLines(`{"event":"lost","reason":"force_released","message":"wrong one"}`)
		err := <-done
		var lost *LostError
		if !errors.As(err, &lost) || lost.Message != "wrong one" || lost.Kind != KindElection {
			t.Errorf("%v", err)
		}
		go func() { done <- l.Release(background) }()
		synctest.Wait()
		for len(s.requests) > 0 { // a SetValue attempt may have been in flight
			if c := <-s.requests; c.route == "DELETE /v1/elections/scheduler" {
				c.respondReleased()
			}
		}
		<-done
	})
}

// Without the release, the successor would have to wait for the deadline.
func TestCampaign_TransferredWhileDisconnected_ResignsAfterWork(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, stream := s.winElection(s.newClient(), LeaseOptions{})
		stream.abort()
		s.expect("POST /v1/elections/scheduler/hold").reject(410, "lease_ended", `"reason":"transferred"`)
		<-l.Context().Done()
		s.expectNoRequest() // the work is stopping
		if l.UntilDeadline() == 0 {
			t.Error("the work has no time to stop")
		}
		done := make(chan error, 1)
		go func() { done <- l.Release(background) }()
		s.expect("DELETE /v1/elections/scheduler").respondReleased()
		if lost, ok := errors.AsType[*LostError](<-done); !ok || lost.Reason != reasonTransferred {
			t.Errorf("Release() = %v, want a loss with the reason transferred", lost)
		}
	})
}
