//go:build e2e

package conformance

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
)

// TestClient_ProgramFrozen_LosesOnlyGrantsWithMaxSilence freezes programs until their sidecar has given up on them.
// By default, that applies to leaders and standbys, but not to locks.
func TestClient_ProgramFrozen_LosesOnlyGrantsWithMaxSilence(t *testing.T) {
	f, programs := startWithSingleNode(t)
	for _, p := range programs {
		p.acquire("default", p.lockName("default"), ttl)
		p.acquire("bounded", p.lockName("bounded"), ttl, fmt.Sprint("max_silence=", ttl+1))
		p.send("lead", "exempt", p.lockName("exempt"), ttl, "value=exempt", "max_silence=off")
		p.send("lead", "leader", p.lockName("mailer"), ttl, "value=leader")
		p.await("exempt", "acquired")
		p.await("leader", "acquired")
		p.send("lead", "standby", p.lockName("exempt"), ttl)
		f.awaitElection(p.lockName("exempt"), "exempt", 1)
		p.signal(syscall.SIGSTOP)
	}
	for _, p := range programs {
		// This limit is longer than the TTL, so any hold that the sidecar would end after one TTL has ended too.
		f.awaitEvent(client.KindLock, p.lockName("bounded"), "client_silent")
		f.awaitElection(p.lockName("mailer"), "", 0)
		f.awaitElection(p.lockName("exempt"), "exempt", 0)
		if n := f.holderCount(p.lockName("default")); n != 1 {
			t.Errorf("%s: a lock without max_silence has %d holders, want 1", p.name, n)
		}
		p.signal(syscall.SIGCONT)
	}
	for _, p := range programs {
		// On a busy machine, a client may notice its deadline before it has read the sidecar's event.
		p.awaitLoss("leader", "client_silent", "deadline")
		p.awaitLoss("bounded", "client_silent", "deadline")
		p.await("bounded", "lost")
		p.awaitCount("leader", "acquired", 2)
		p.send("cancel", "exempt")
		p.await("standby", "acquired")
	}
}

// TestClient_IdleStandby_KeepsItsPosition checks that a program that holds nothing still sends keepalives.
func TestClient_IdleStandby_KeepsItsPosition(t *testing.T) {
	f, programs := startWithSingleNode(t)
	for _, p := range programs {
		election := p.lockName("idle")
		options := client.HoldOptions{TTL: longTTL * time.Second}
		leadership, err := f.competitor.Campaign(t.Context(), election, "leader", options)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = leadership.Release(context.Background()) })
		p.send("leader", "started", election)
		p.await("started", "leader")
		p.send("lead", "standby", election, ttl, "value=first")
		f.awaitElection(election, "leader", 1)
		f.startCompetitor(p, "standby", election, true)
	}
	<-time.After((ttl + 1) * time.Second) // the limit on silence must pass
	for _, p := range programs {
		state, err := admin.New(f.competitor).GetElection(t.Context(), p.lockName("idle"))
		if err != nil || len(state.Standbys) != 2 || state.Standbys[0].Value != "first" {
			t.Errorf("%s: the standby has lost its position: %+v, %v", p.name, state, err)
		}
	}
}

// TestClient_MaxHoldExceeded_ExpiresUnlessWorkStops runs tasks that ignore the loss, as a deadlocked one would.
func TestClient_MaxHoldExceeded_ExpiresUnlessWorkStops(t *testing.T) {
	f, programs := startWithSingleNode(t)
	for _, p := range programs {
		p.acquire("stuck", p.lockName("stuck"), shortTTL, "max_hold=2", "ignore_loss=true")
		p.acquire("slow", p.lockName("slow"), longTTL, "max_hold=2", "ignore_loss=true", "round=monday")
	}
	for _, p := range programs {
		f.awaitEvent(client.KindLock, p.lockName("stuck"), "expired")
		p.wantHolding("stuck")
		p.send("finish", "stuck")
		p.await("stuck", "lost")

		p.awaitLoss("slow", "max_hold_exceeded")
		if n := f.holderCount(p.lockName("slow")); n != 1 {
			t.Errorf("%s: the lock has %d holders while its work runs, want 1", p.name, n)
		}
		p.send("finish", "slow")
		p.await("slow", "lost")
		f.awaitEvent(client.KindLock, p.lockName("slow"), "released")
		history, err := admin.New(f.competitor).History(t.Context(), client.KindLock, p.lockName("slow"))
		if err != nil || len(history.AbnormalEvents) != 1 || history.AbnormalEvents[0].LossReason != "max_hold_exceeded" {
			t.Errorf("%s: the history is %+v, %v; want a release with the loss reason max_hold_exceeded", p.name, history, err)
		}
		if r := f.lockState(p.lockName("slow")).Round; r == nil || r.State != "lost" {
			t.Errorf("%s: the round is %+v, want it to be lost", p.name, r)
		}
	}
}
