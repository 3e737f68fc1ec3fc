package locks

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

func TestSessionTellsTheLowestOpenCommand(t *testing.T) {
	opened := 0
	open := func(context.Context) (string, lease.SessionID, error) {
		opened++
		return "cluster", lease.SessionID(opened), nil
	}
	s := session{opening: make(chan struct{}, 1)}
	next := func() identity {
		t.Helper()
		id, err := s.begin(t.Context(), open)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	a, b, c := next(), next(), next()
	want := func(got identity, seq, low uint64) {
		t.Helper()
		if got.Seq != seq || got.Low != low {
			t.Errorf("seq %d low %d, want %d %d", got.Seq, got.Low, seq, low)
		}
	}
	want(a, 1, 1)
	want(c, 3, 1)
	s.end(b)
	want(next(), 4, 1) // the first is still open
	s.end(a)
	want(next(), 5, 3)
	s.end(c)
	s.end(c)
	want(next(), 6, 4)
	s.lost(a)
	fresh := next()
	want(fresh, 1, 1)
	s.end(b) // of the session before
	s.lost(a)
	want(next(), 2, 1)
	if opened != 2 {
		t.Errorf("%d sessions were opened", opened)
	}
}

func TestSessionIsOpenedByOneForAll(t *testing.T) {
	s := session{opening: make(chan struct{}, 1)}
	release := make(chan struct{})
	opened := 0
	open := func(context.Context) (string, lease.SessionID, error) {
		opened++
		<-release
		if opened == 1 {
			return "", 0, errors.New("nobody leads")
		}
		return "cluster", 7, nil
	}
	errs := make(chan error, 20)
	for range 20 {
		go func() {
			_, err := s.begin(t.Context(), open)
			errs <- err
		}()
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for len(s.opening) == 0 {
	}
	if _, err := s.begin(gone, open); !errors.Is(err, context.Canceled) {
		t.Errorf("who has gone still waits: %v", err)
	}
	close(release)
	failed := 0
	for range 20 {
		if <-errs != nil {
			failed++
		}
	}
	if failed != 1 || opened != 2 {
		t.Errorf("%d of 20 failed, %d tried to open", failed, opened)
	}
}

// muteGroup applies commands and does not answer.
type muteGroup struct{ *memoryGroup }

func (g muteGroup) Propose(cluster string, p *replica.Proposal, r replica.Rank) error {
	return g.memoryGroup.Propose(cluster, &replica.Proposal{Command: p.Command, Done: func(lease.Result, error) { p.Claim() }}, r)
}

// TestSession_OpenedWithoutAnswers_IsOne: the group has room for [lease.MaxSessions].
func TestSession_OpenedWithoutAnswers_IsOne(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		s.cfg.Group = muteGroup{g}
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if out, err := s.Do(ctx, acquire(lease.Locks, "l", "a")); err == nil {
				t.Fatalf("%+v", out)
			}
			cancel()
		}
		if n := g.state.Counts().Sessions; n != 1 {
			t.Errorf("%d sessions", n)
		}
		s.cfg.Group = g
		if out, err := s.Do(t.Context(), acquire(lease.Locks, "l", "a")); err != nil || out.Standing != lease.Holding {
			t.Errorf("%+v %v", out, err)
		}
	})
}
