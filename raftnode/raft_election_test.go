package raftnode

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"
)

// Two voters that are far apart each collect a quorum of pre-votes long before the other's rejection arrives.
func TestRaftElection_DistantVoters_NoSplitVote(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		leader, term := tc.leader(), tc.highestTerm()
		var v []*testHost // the followers, sorted by ID
		for _, h := range tc.hosts {
			if h != leader {
				v = append(v, h)
			}
		}
		slices.SortFunc(v, func(a, b *testHost) int { return cmp.Compare(a.runningNode().raftID(), b.runningNode().raftID()) })
		apart := func(a, b *testHost, oneWay time.Duration) {
			tc.net.Delay(a.name, b.name, oneWay)
			tc.net.Delay(b.name, a.name, oneWay)
		}
		for i, a := range v {
			for _, b := range v[:i] {
				apart(a, b, 60*time.Millisecond)
			}
		}
		apart(v[0], v[2], time.Millisecond)
		apart(v[1], v[3], time.Millisecond)
		apart(v[2], v[3], 100*time.Millisecond)
		tc.sleep(5 * time.Second)
		if tc.highestTerm() != term || tc.leader() != leader {
			t.Fatal("the leader changed too early")
		}
		start := time.Now()
		leader.kill()
		tc.awaitNewLeader(leader)
		took := time.Since(start)
		tc.sleep(5 * time.Second)
		if tc.highestTerm() != term+1 {
			t.Errorf("%d elections, want 1; a new leader after %v, and raft's heartbeat timeout is %v", tc.highestTerm()-term, took,
				tc.timing.HeartbeatTimeout)
		}
	}, func(tc *testCluster) { tc.timing = WANTiming })
}

// slowLogHandler is a log handler that is slow to write one particular message.
type slowLogHandler struct {
	slog.Handler
	message string
	delay   time.Duration
}

func (l slowLogHandler) Enabled(context.Context, slog.Level) bool { return true }
func (l slowLogHandler) Handle(_ context.Context, r slog.Record) error {
	if r.Message == l.message {
		time.Sleep(l.delay)
	}
	return nil
}
func (l slowLogHandler) WithAttrs([]slog.Attr) slog.Handler { return l }
func (l slowLogHandler) WithGroup(string) slog.Handler      { return l }

func TestRaftElection_SlowLogger_NoSplitVote(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		term := tc.highestTerm()
		tc.leader().kill()
		tc.sleep(5 * time.Second)
		if tc.highestTerm() != term+1 {
			t.Errorf("%d elections, want 1", tc.highestTerm()-term)
		}
	}, func(tc *testCluster) {
		tc.configureDeps = func(d *Deps) {
			d.Logger = slog.New(slowLogHandler{slog.DiscardHandler, "triggered an election", time.Second})
		}
	})
}
