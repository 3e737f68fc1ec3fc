package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
)

const (
	restartTrials = 5
	// restartLogEntries is the length of the log that a restarted node replays. It is too short to trigger a snapshot.
	restartLogEntries = 5000
)

// measureRestarts kills and restarts a follower several times, and reports the time from its start until it is ready.
// Each time, the follower restores all locks from the same snapshot, and replays about restartLogEntries entries.
func measureRestarts(ctx context.Context, cl *cluster) (result, error) {
	leader, err := cl.raftLeaderIndex()
	if err != nil {
		return result{}, err
	}
	follower := (leader + 1) % len(cl.nodes)
	if err := cl.prepareLog(ctx, leader, follower); err != nil {
		return result{}, fmt.Errorf("prepare the log: %w", err)
	}
	snapshot, commit, err := cl.logIndexes(follower)
	if err != nil {
		return result{}, err
	}
	var samples []time.Duration
	began := time.Now()
	for range restartTrials {
		took, err := cl.restartNode(ctx, follower)
		if err != nil {
			return result{}, err
		}
		samples = append(samples, took)
	}
	r := result{Work: "restart", Nodes: len(cl.nodes), Count: len(samples), LogEntries: commit - snapshot}
	r.setStatistics(samples, 0, 0, time.Since(began))
	latest, _, err := cl.logIndexes(follower)
	if err == nil && latest != snapshot {
		err = errors.New("the follower took a snapshot between two restarts")
	}
	return r, err
}

// prepareLog acquires and releases a lock until the follower has a snapshot that includes all earlier commands, and
// restartLogEntries entries after it.
func (cl *cluster) prepareLog(ctx context.Context, leader, follower int) error {
	_, preloaded, err := cl.logIndexes(leader)
	if err != nil {
		return err
	}
	conn, err := dial(cl.apiAddrs[leader])
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, snapshotWaitTimeout)
	defer cancel()
	for ctx.Err() == nil {
		snapshot, commit, err := cl.logIndexes(follower)
		if err != nil || snapshot >= preloaded && commit >= snapshot+restartLogEntries {
			return err
		}
		for range 10 {
			if _, err := acquireRelease(&client{conn: conn}); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// logIndexes returns the index of node i's latest snapshot, which is zero if it has none, and its commit index.
func (cl *cluster) logIndexes(i int) (snapshot, commit uint64, err error) {
	// The name of a complete snapshot is TERM-INDEX-TIMESTAMP. The pattern is well-formed, and the matches are sorted.
	if paths, _ := filepath.Glob(filepath.Join(cl.dataDir(i), "snapshots", "*-*-*[0-9]")); len(paths) > 0 {
		index := strings.Split(filepath.Base(paths[len(paths)-1]), "-")[1]
		if snapshot, err = strconv.ParseUint(index, 10, 64); err != nil {
			return 0, 0, err
		}
	}
	var status api.Cluster
	err = getJSON(cl.apiAddrs[i], "/v1/cluster", &status)
	return snapshot, status.CommitIndex, err
}

// restartNode kills and restarts node i, and returns the time from its start until it is ready.
func (cl *cluster) restartNode(ctx context.Context, i int) (time.Duration, error) {
	if err := cl.nodes[i].Process.Kill(); err != nil {
		return 0, err
	}
	_ = cl.nodes[i].Wait() // reports the signal
	start := time.Now()
	if err := cl.startNode(i); err != nil {
		return 0, err
	}
	err := cl.waitReady(ctx)
	return time.Since(start), err
}
