package elector

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/fakesidecar"
	"github.com/sidelock/sidelock/test/support/fakesidecar/unaryclient"
)

const (
	campaign = "POST /v1/elections/scheduler"
	renewal  = "PUT /v1/elections/scheduler"
	release  = "DELETE /v1/elections/scheduler"
)

var background = context.Background()

func startElector(t *testing.T, s *fakesidecar.Sidecar, o client.HoldOptions) *Elector {
	t.Helper()
	e, err := Start(unaryclient.New(s), "scheduler", "10.0.0.1:80", o)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// startLeader returns an Elector that has won its election.
func startLeader(t *testing.T, s *fakesidecar.Sidecar, o client.HoldOptions) *Elector {
	t.Helper()
	e := startElector(t, s, o)
	asked := s.Expect(campaign)
	if err := e.IsLeader(background); err == nil {
		t.Error("it leads before it is elected")
	}
	asked.RespondGranted(200, 7)
	if err := e.IsLeader(background); err != nil {
		t.Errorf("elected: %v", err)
	}
	return e
}

// releaseElector releases an Elector that the test no longer needs.
func releaseElector(t *testing.T, s *fakesidecar.Sidecar, e *Elector) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- e.Release(background) }()
	s.Expect(release).RespondReleased()
	if err := <-done; err != nil {
		t.Errorf("Release: %v", err)
	}
	if err := e.IsLeader(background); err == nil {
		t.Error("it leads after its release")
	}
}

func TestElector_SidecarDown_LeadsUntilGracePeriod(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		e := startLeader(t, s, client.HoldOptions{Grace: 2 * time.Second})
		s.Down.Store(true)
		time.Sleep(13*time.Second - time.Millisecond)
		if err := e.IsLeader(background); err != nil {
			t.Errorf("IsLeader just before the grace period: %v", err)
		}
		time.Sleep(time.Millisecond)
		if err := e.IsLeader(background); !errors.Is(err, client.ErrLost) {
			t.Errorf("within the grace: %v", err)
		}
		go func() { _ = e.Release(background) }()
	})
}

func TestElector_LeadershipLost_CampaignsAfterGrace(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		e := startLeader(t, s, client.HoldOptions{Grace: 2 * time.Second})
		s.Expect(renewal).Reject(410, "lease_ended", `"reason":"force_released"`)
		lost := time.Now()
		if err := e.IsLeader(background); !errors.Is(err, client.ErrLost) {
			t.Errorf("after the loss: %v", err)
		}
		s.Expect(release).RespondReleased() // the successor need not wait for the deadline
		if took := time.Since(lost); took != 2*time.Second {
			t.Errorf("it resigned after %s, while a job may run", took)
		}
		s.Expect(campaign).RespondGranted(200, 8)
		if l, err := e.Leadership(); err != nil || l.Token() != 8 {
			t.Errorf("%v, %v", l, err)
		}
		releaseElector(t, s, e)
	})
}

func TestElector_Rejected_ReportsErrorAndRetries(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		e := startElector(t, s, client.HoldOptions{})
		s.Expect(campaign).Reject(403, "forbidden")
		again := s.Expect(campaign)
		if err := e.IsLeader(background); !errors.Is(err, client.ErrForbidden) {
			t.Errorf("IsLeader() = %v, want ErrForbidden", err)
		}
		again.RespondGranted(200, 7)
		if err := e.IsLeader(background); err != nil {
			t.Errorf("elected: %v", err)
		}
		releaseElector(t, s, e)
	})
}

func TestElector_ReleasedInQueue_LeavesQueue(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		e := startElector(t, s, client.HoldOptions{})
		s.Expect(campaign).RespondStandby()
		waits := s.Expect(renewal)
		releaseElector(t, s, e)
		if !waits.Canceled() {
			t.Error("it still waits in the queue")
		}
	})
}

func TestElector_LeadershipReleased_CampaignsAgain(t *testing.T) {
	fakesidecar.Run(t, func(t *testing.T, s *fakesidecar.Sidecar) {
		e := startLeader(t, s, client.HoldOptions{})
		l, err := e.Leadership()
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = l.Release(background) }()
		s.Expect(release).RespondReleased()
		if err := e.IsLeader(background); err == nil {
			t.Error("it leads after it has resigned")
		}
		s.Expect(campaign).RespondGranted(200, 8)
		if err := e.IsLeader(background); err != nil {
			t.Errorf("elected again: %v", err)
		}
		releaseElector(t, s, e)
	})
}

func TestStart_InvalidParameters_ReturnsError(t *testing.T) {
	c, err := client.New("")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Start(c, "a\nb", "", client.HoldOptions{}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("a name with a newline: %v", err)
	}
	if _, err = Start(c, "a", "", client.HoldOptions{Grace: time.Minute}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("a grace longer than the TTL: %v", err)
	}
}
