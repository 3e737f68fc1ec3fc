package client

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/test/support/fakesidecar"
)

// winElection wins an election and returns its first stream.
func (s *fakeSidecar) winElection(c *Client, o HoldOptions) (*Leadership, *fakesidecar.Request) {
	s.T.Helper()
	won := make(chan *Leadership, 1)
	go func() {
		l, err := c.Campaign(background, "scheduler", "10.0.0.1:80", o)
		if err != nil {
			s.T.Error(err)
		}
		won <- l
	}()
	stream := s.Expect("POST /v1/elections/scheduler/hold")
	stream.SendLines(`{"event":"standby","position":1,"lease":"` + stream.Lease + `"}`)
	time.Sleep(time.Second)
	stream.SendLeading(7)
	l := <-won
	s.releases = append(s.releases, l.Release)
	return l, stream
}

func TestCampaign_BlocksUntilElected(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		var positions []int
		l, stream := s.winElection(s.newClient(), HoldOptions{TTL: 15 * time.Second,
			OnQueued: func(p int) { positions = append(positions, p) }})
		if f := stream.Form; f.Get("value") != "10.0.0.1:80" || f.Has("wait") {
			t.Errorf("asked with %v", f)
		}
		if l.Token() != 7 || l.leaseID != stream.Lease || l.Name() != "scheduler" || fmt.Sprint(positions) != "[1]" ||
			l.validFor() < 14*time.Second {
			t.Errorf("%v, valid for %s, positions %v", l, l.validFor(), positions)
		}
		done := make(chan error, 1)
		go func() { done <- l.Release(background) }()
		s.Expect("DELETE /v1/elections/scheduler").Respond(200, `{"name":"scheduler","state":"released"}`)
		if err := <-done; err != nil || context.Cause(l.Context()) != ErrReleased {
			t.Errorf("%v, cause %v", err, context.Cause(l.Context()))
		}
	})
}

func TestCampaign_Resumed_DoesNotResetValue(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, stream := s.winElection(s.newClient(), HoldOptions{})
		done := make(chan error, 1)
		go func() { done <- l.SetValue(background, "10.0.0.2:80") }()
		put := s.Expect("PUT /v1/elections/scheduler")
		if put.Lease != l.leaseID || put.Form.Get("value") != "10.0.0.2:80" {
			t.Errorf("set with %v", put.Form)
		}
		put.Respond(200,
			fmt.Sprintf(`{"name":"scheduler","state":"leading","lease":%q,"token":7,"ttl_ms":15000,"valid_for_ms":15000}`,
				put.Lease))
		if err := <-done; err != nil {
			t.Error(err)
		}
		stream.Abort()
		again := s.Expect("POST /v1/elections/scheduler/hold")
		if again.Form.Has("value") || again.Form.Has("wait") || again.Lease != stream.Lease {
			t.Errorf("resumed with %v", again.Form)
		}
		again.SendLeading(7)
		wantNotCanceled(t, l.Context())
		go func() { done <- l.Release(background) }()
		s.Expect("DELETE /v1/elections/scheduler").RespondReleased()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestSetValue_Empty_IsSent(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, _ := s.winElection(s.newClient(), HoldOptions{})
		go func() { _ = l.SetValue(background, "") }()
		if put := s.Expect("PUT /v1/elections/scheduler"); !put.Form.Has("value") {
			t.Errorf("set with %v", put.Form)
		}
		go func() { _ = l.Release(background) }()
		s.Expect("DELETE /v1/elections/scheduler").RespondReleased()
	})
}

func TestSetValue_LeadershipLost_StopsRetrying(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, stream := s.winElection(s.newClient(), HoldOptions{})
		done := make(chan error, 1)
		go func() { done <- l.SetValue(background, "x") }()
		s.Expect("PUT /v1/elections/scheduler").Reject(503, "no_leader")
		stream.SendLines(`{"event":"lost","reason":"force_released","message":"wrong one"}`)
		err := <-done
		var lost *LostError
		if !errors.As(err, &lost) || lost.Message != "wrong one" || lost.Kind != KindElection {
			t.Errorf("%v", err)
		}
		released := make(chan struct{})
		go func() { _ = l.Release(background); close(released) }()
		synctest.Wait()
		for len(s.Requests) > 0 { // a SetValue attempt may have been in flight
			if c := <-s.Requests; c.Endpoint == "DELETE /v1/elections/scheduler" {
				c.RespondReleased()
			}
		}
		<-released
	})
}

// Without the release, the successor would have to wait for the deadline.
func TestCampaign_TransferredWhileDisconnected_ResignsAfterWork(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, stream := s.winElection(s.newClient(), HoldOptions{})
		stream.Abort()
		s.Expect("POST /v1/elections/scheduler/hold").Reject(410, "lease_ended", `"reason":"transferred"`)
		<-l.Context().Done()
		s.ExpectNoRequest() // the work is stopping
		if l.UntilDeadline() == 0 {
			t.Error("the work has no time to stop")
		}
		done := make(chan error, 1)
		go func() { done <- l.Release(background) }()
		s.Expect("DELETE /v1/elections/scheduler").RespondReleased()
		if lost, ok := errors.AsType[*LostError](<-done); !ok || lost.Reason != reasonTransferred {
			t.Errorf("Release() = %v, want a loss with the reason transferred", lost)
		}
	})
}
