package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

func TestBackpressure_QueueFull_RejectsAsOverloaded(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		tc.mustAcquire(l, lockCommand("l", "holder", tc.timing.MinTTL*60, 1))
		tc.mustAcquire(f, lockCommand("m", "other", tc.timing.MinTTL*60, 1))
		r := l.runningNode().replica.ActiveLeaderTerm()
		l.clock.freeze() // stall the batcher
		tc.sleep(500 * time.Millisecond)
		filling := func() *replica.Proposal {
			return &replica.Proposal{Command: []byte{0}, OnResult: func(lease.Result, error) {}}
		}
		var all []*replica.Proposal
		for p := filling(); r.Push(p, replica.QueueOptions{}) == nil; p = filling() {
			all = append(all, p)
		}
		for _, h := range []*testHost{l, f} {
			if _, err := h.runningNode().Acquire(timeoutCtx(time.Second), lockCommand("n", "late"+h.name, tc.timing.MinTTL, 1),
				0); errorCode(err) != CodeOverloaded {
				t.Errorf("%s: %v", h.name, err)
			}
		}
		back := make(chan error, 1)
		go func() {
			_, err := f.runningNode().Do(timeoutCtx(10*time.Second), lease.Command{Op: lease.OpRenew, Kind: lease.KindLock, Name: "m",
				Lease: leaseIDFor("other")})
			back <- err
		}()
		tc.sleep(250 * time.Millisecond)
		for _, p := range all { // the filler proposals are not valid commands
			p.TryTakeOwnership()
		}
		l.clock.thaw()
		if err := <-back; err != nil {
			t.Errorf("a renewal under load: %v", err)
		}
	})
}

func TestBackpressure_ForwardedCommands_AreChargedToTheirCaller(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		tc.mustAcquire(f, lockCommand("m", "other", time.Hour, 1))
		term := l.runningNode().replica.ActiveLeaderTerm()
		l.clock.freeze() // stall the batcher
		defer l.clock.thaw()
		tc.sleep(500 * time.Millisecond)
		for full := false; !full; {
			p := &replica.Proposal{Caller: "greedy"}
			p.TryTakeOwnership() // it is not a valid command
			full = term.Push(p, replica.QueueOptions{}) != nil
		}
		for _, caller := range []budget.Caller{"greedy", "modest"} {
			ctx := budget.WithCaller(timeoutCtx(200*time.Millisecond), caller)
			_, err := f.runningNode().Do(ctx, lease.Command{Op: lease.OpStoreLockValue, Name: "v"})
			if (errorCode(err) == CodeOverloaded) != (caller == "greedy") {
				t.Errorf("%s: %v", caller, err)
			}
		}
	})
}
