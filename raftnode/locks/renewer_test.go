package locks

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// slowCluster applies each command after a delay.
type slowCluster struct {
	*fakeCluster
	latency time.Duration
}

func (c slowCluster) Propose(cluster string, p *replica.Proposal, opts replica.QueueOptions) error {
	time.AfterFunc(c.latency, func() { _ = c.fakeCluster.Propose(cluster, p, opts) })
	return nil
}

func holdWithTTL(t *testing.T, s *Service, ttl time.Duration) Hold {
	t.Helper()
	c := acquireCmd(lease.KindLock, "l", "holder")
	c.TTL = ttl
	h, out, err := s.Hold(t.Context(), c, 0)
	if h == nil {
		t.Fatal(out.Code, err)
	}
	return h
}

func TestRenewer_EveryCommitIsSlow_KeepsHold(t *testing.T) {
	for ttl, latency := range map[time.Duration]time.Duration{
		15 * time.Second: 4500 * time.Millisecond,
		time.Minute:      14 * time.Second,
	} {
		withService(t, func(t *testing.T, g *fakeCluster, s *Service) {
			if _, err := s.Do(t.Context(), acquireCmd(lease.KindLock, "opens-the-session", "other")); err != nil {
				t.Fatal(err)
			}
			s.cfg.State = slowCluster{g, latency}
			h := holdWithTTL(t, s, ttl)
			for start := time.Now(); time.Since(start) < 3*ttl; time.Sleep(100 * time.Millisecond) {
				// By default, sidelock run starts to stop its command when 22% of the TTL is left.
				if state := h.State(); state.ValidFor < ttl/4 {
					t.Fatalf("TTL %v: after %v, the hold is valid for only %v", ttl, time.Since(start), state.ValidFor)
				}
			}
		})
	}
}

func TestRenewer_NoLeader_ReportsCauseBeforeJeopardy(t *testing.T) {
	withService(t, func(t *testing.T, g *fakeCluster, s *Service) {
		const ttl = 30 * time.Second
		h := holdWithTTL(t, s, ttl)
		g.down.Store(true)
		time.Sleep(ttl / 2)
		if got := h.State().LastRenewalCode; got != replica.CodeNoLeader {
			t.Errorf("got the code %q, want %q", got, replica.CodeNoLeader)
		}
	})
}

func TestRenewer_SeveralBatchesAndSlowCommits_KeepsAllHolds(t *testing.T) {
	withService(t, func(t *testing.T, g *fakeCluster, s *Service) {
		const ttl = 15 * time.Second
		if _, err := s.Do(t.Context(), acquireCmd(lease.KindLock, "opens-the-session", "other")); err != nil {
			t.Fatal(err)
		}
		s.cfg.State = slowCluster{g, 4 * time.Second}
		var acquires sync.WaitGroup
		holds := make([]Hold, 3*lease.MaxRenewalsPerCommand)
		for i := range holds {
			c := acquireCmd(lease.KindLock, fmt.Sprint("l", i), "holder")
			c.Lease = lease.ID(fmt.Sprintf("%022d", i))
			c.TTL = ttl
			acquires.Go(func() { holds[i], _, _ = s.Hold(t.Context(), c, 0) })
		}
		acquires.Wait()
		if slices.Contains(holds, nil) {
			t.Fatal("an acquire failed")
		}
		for range 2 * ttl / time.Second {
			time.Sleep(time.Second)
			for i, h := range holds {
				if reason := h.State().LostReason; reason != "" {
					t.Fatalf("hold %d was lost: %s", i, reason)
				}
			}
		}
	})
}
