package raftnode

import (
	"context"
	"log/slog"
	"testing"
	"time"
)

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
