package raftnode

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// Raft reports every failed attempt to reach the member, but the node must log only one warning.
func TestLogging_MemberCrashes_WarnsOnce(t *testing.T) {
	var log bytes.Buffer
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		log.Reset()
		f := tc.follower()
		f.crash()
		tc.sleep(time.Minute)
		want := "member is unreachable\" node=" + tc.leader().name
		if lines := strings.Count(log.String(), "\n"); lines != 1 || !strings.Contains(log.String(), want) ||
			!strings.Contains(log.String(), "name="+f.name) {
			t.Errorf("%d lines:\n%s", lines, &log)
		}
		f.start()
		tc.sleep(5 * time.Second)
		if strings.Count(log.String(), "WARN") != 1 {
			t.Errorf("%s", &log)
		}
	}, func(tc *testCluster) {
		tc.configureDeps = func(d *Deps) {
			d.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		}
	})
}

// After a fast restart, some peers still consider the old process alive.
func TestLogging_FastRestart_IsNotReportedAsDuplicate(t *testing.T) {
	var log bytes.Buffer
	runCluster(t, 3, func(tc *testCluster) {
		for i := range 12 {
			tc.sleep(3*time.Second + time.Duration(i)*23*time.Millisecond)
			f := tc.follower()
			if i%2 == 0 {
				f = tc.leader()
			}
			[]func(){f.kill, f.stop, f.crash}[i%3]()
			f.start()
			tc.awaitReady()
		}
		if strings.Contains(log.String(), "cluster rejected this node") || strings.Contains(log.String(), "duplicate_node") {
			t.Errorf("%s", &log)
		}
	}, func(tc *testCluster) {
		tc.configureDeps = func(d *Deps) {
			d.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelInfo}))
		}
	})
}
