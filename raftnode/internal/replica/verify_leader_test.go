package replica

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// fakeHeartbeatSender is the leader of a cluster with the voters self, b and c, and one non-voter. The test supplies
// the peers' acknowledgments.
type fakeHeartbeatSender struct {
	sent       atomic.Uint64
	heartbeats atomic.Int64
	down       chan struct{}
}

func (f *fakeHeartbeatSender) servers() []raft.Server {
	return []raft.Server{{ID: "self"}, {ID: "b"}, {ID: "c"}, {ID: "non-voter", Suffrage: raft.Nonvoter}}
}
func (f *fakeHeartbeatSender) nextSeq() uint64                 { return f.sent.Add(1) }
func (f *fakeHeartbeatSender) isLeaderInTerm(term uint64) bool { return term == 7 }
func (f *fakeHeartbeatSender) sendHeartbeats() {
	f.sent.Add(1)
	f.heartbeats.Add(1)
}
func (f *fakeHeartbeatSender) Done() <-chan struct{} { return f.down }

func TestVerifyLeader_StaleOrNonVoterAcks_DoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeHeartbeatSender{down: make(chan struct{})}
		f.sent.Store(100)
		c := newLeaderVerifier(f, new(TermProbers), "self", 7, verifyLeaderTimeout)
		startVerify := func() chan error {
			done := make(chan error, 1)
			go func() { done <- c.verify(context.Background()) }()
			synctest.Wait()
			return done
		}
		wantPending := func(done chan error, why string) {
			t.Helper()
			synctest.Wait()
			select {
			case err := <-done:
				t.Fatalf("%s confirmed the leader (%v)", why, err)
			default:
			}
		}
		first := startVerify()
		c.recordAck("b", 7, 100)
		wantPending(first, "an ack of a request sent before the verification")
		c.recordAck("non-voter", 7, 1000)
		wantPending(first, "a non-voter's ack")
		c.recordAck("unknown", 7, 1000)
		wantPending(first, "a non-member's ack")
		c.recordAck("self", 7, 1000)
		wantPending(first, "the leader's own ack, counted twice")
		c.recordAck("b", 6, 1000)
		wantPending(first, "an ack from another term")

		second := startVerify()
		c.recordAck("b", 7, f.sent.Load())
		if err := <-first; err != nil {
			t.Errorf("after a voter's ack of a later request: got %v, want nil", err)
		}
		wantPending(second, "an ack of a request sent between the two verifications")
		c.recordAck("c", 7, f.sent.Load()+1)
		if err := <-second; err != nil {
			t.Errorf("the second question: %v", err)
		}
	})
}

func TestIsQuorum_CountsOnlyVoters(t *testing.T) {
	servers := []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}, {ID: "x", Suffrage: raft.Nonvoter},
		{ID: "y", Suffrage: raft.Nonvoter},
		{ID: "z", Suffrage: raft.Nonvoter}}
	for _, c := range []struct {
		self raft.ServerID
		acks map[raft.ServerID]uint64
		want bool
	}{
		{"a", nil, false},
		{"a", map[raft.ServerID]uint64{"x": 9, "y": 9, "z": 9}, false},
		{"a", map[raft.ServerID]uint64{"b": 7}, false},
		{"a", map[raft.ServerID]uint64{"b": 8}, true},
		{"x", map[raft.ServerID]uint64{"b": 8, "y": 8}, false},
		{"x", map[raft.ServerID]uint64{"b": 8, "c": 8}, true},
	} {
		if got := isQuorum(servers, c.self, func(id raft.ServerID) bool { return c.acks[id] > 7 }); got != c.want {
			t.Errorf("self %s, acks %v: got %v, want %v", c.self, c.acks, got, c.want)
		}
	}
}

func TestAwaitAcks_RaftShutDown_Returns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &fakeHeartbeatSender{down: make(chan struct{})}
		c := newLeaderVerifier(m, new(TermProbers), "a", 7, verifyLeaderTimeout)
		start := time.Now()
		time.AfterFunc(time.Millisecond, func() { close(m.down) })
		c.awaitAcks(func() bool { return false }, time.After(verifyRetryInterval), time.After(verifyLeaderTimeout))
		if took := time.Since(start); took != time.Millisecond {
			t.Errorf("returned after %v, want 1ms", took)
		}
	})
}

// slowHeartbeatSender sends its heartbeats immediately, but returns only when resume is closed.
type slowHeartbeatSender struct {
	fakeHeartbeatSender
	resume chan struct{}
}

func (s *slowHeartbeatSender) sendHeartbeats() {
	s.sent.Add(1)
	<-s.resume
}

func TestTriggerHeartbeats_DuringEarlierCall_SendsOnceMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender := &slowHeartbeatSender{resume: make(chan struct{})}
		v := newLeaderVerifier(sender, new(TermProbers), "self", 7, verifyLeaderTimeout)
		for range 5 {
			v.triggerHeartbeats()
			synctest.Wait()
		}
		close(sender.resume)
		synctest.Wait()
		if got := sender.sent.Load(); got != 2 {
			t.Errorf("sent %d rounds of heartbeats, want 2", got)
		}
	})
}

func TestVerifyLeader_Sender_ConfirmsOnlyAsVoterInSameTerm(t *testing.T) {
	for _, c := range []struct {
		what string
		self raft.ServerID
		term uint64
		from ReadSender
		want bool
	}{
		{"a voter", "self", 7, ReadSender{"b", 7}, true},
		{"a voter that has voted in a later term", "self", 7, ReadSender{"b", 8}, false},
		{"a voter that has not started Raft", "self", 7, ReadSender{"b", 0}, false},
		{"a demoted voter", "self", 7, ReadSender{"non-voter", 7}, false},
		{"a removed voter", "self", 7, ReadSender{"unknown", 7}, false},
		{"the leader itself", "self", 7, ReadSender{"self", 7}, false},
		{"a voter, to a demoted leader", "non-voter", 7, ReadSender{"b", 7}, false},
		{"a voter, to a leader that has stepped down", "self", 6, ReadSender{"b", 6}, false},
	} {
		v := newLeaderVerifier(new(fakeHeartbeatSender), new(TermProbers), c.self, c.term, verifyLeaderTimeout)
		if got := v.isConfirmedBy(c.from); got != c.want {
			t.Errorf("%s: confirmed = %v, want %v", c.what, got, c.want)
		}
	}
}

type fakeTermProber chan func(uint64)

func (p fakeTermProber) ProbeTerm(done func(uint64)) { p <- done }

func TestVerifyLeader_TermProbe_ConfirmsOnlyItsRoundAndTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender, probers, probes := new(fakeHeartbeatSender), new(TermProbers), make(fakeTermProber, 4)
		probers.Set("b", probes)
		probers.Set("c", probes)
		v := newLeaderVerifier(sender, probers, "self", 7, verifyLeaderTimeout)
		go func() { (<-probes)(7) }()
		if err := v.verify(t.Context()); err != nil || sender.heartbeats.Load() != 0 {
			t.Errorf("got %v after %d heartbeats, want success without any", err, sender.heartbeats.Load())
		}
		go func() {
			earlier, current := <-probes, <-probes
			earlier(7)
			current(8)
		}()
		if err := v.verify(t.Context()); !errors.Is(err, ErrNoQuorum) || sender.heartbeats.Load() == 0 {
			t.Errorf("got %v after %d heartbeats, want ErrNoQuorum after some", err, sender.heartbeats.Load())
		}
	})
}
