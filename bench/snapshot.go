package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

const (
	// minSnapshotLocks is the smallest state whose snapshot lasts long enough to be observed from the outside.
	minSnapshotLocks     = 10_000
	snapshotPollInterval = 2 * time.Millisecond
	snapshotWaitTimeout  = 2 * time.Minute
)

// interval is the period during which a snapshot was written or a request was in flight.
type interval struct{ start, end time.Time }

func (iv interval) duration() time.Duration { return iv.end.Sub(iv.start) }

func (iv interval) overlaps(other interval) bool {
	return iv.start.Before(other.end) && other.start.Before(iv.end)
}

// measureSnapshot acquires and releases a lock on the Raft leader until the growing log makes the leader take a
// snapshot. It returns how long the snapshot took, and the latencies of the acquires that overlapped with it.
func measureSnapshot(ctx context.Context, cl *cluster) (time.Duration, result, error) {
	leader, err := cl.raftLeaderIndex()
	if err != nil {
		return 0, result{}, err
	}
	conn, err := dial(cl.apiAddrs[leader])
	if err != nil {
		return 0, result{}, err
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(ctx, snapshotWaitTimeout)
	defer cancel()
	var acquires []interval
	loadErr := make(chan error, 1)
	go func() {
		defer cancel()
		var err error
		acquires, err = acquireUntilDone(ctx, &client{conn: conn})
		loadErr <- err
	}()
	snapshot, err := awaitSnapshot(ctx, cl.dataDir(leader))
	cancel()
	if err := errors.Join(<-loadErr, err); err != nil {
		return 0, result{}, err
	}

	var samples []time.Duration
	for _, a := range acquires {
		if a.overlaps(snapshot) {
			samples = append(samples, a.duration())
		}
	}
	if len(samples) == 0 {
		return 0, result{}, fmt.Errorf("no acquire was in flight during a snapshot of %s", snapshot.duration())
	}
	var r result
	r.setStatistics(samples, 0, 0, snapshot.duration())
	return snapshot.duration(), r, nil
}

// acquireUntilDone acquires and releases a lock until ctx is done, and returns the interval of each acquire.
func acquireUntilDone(ctx context.Context, c *client) ([]interval, error) {
	var acquires []interval
	for ctx.Err() == nil {
		start := time.Now()
		took, err := acquireRelease(c)
		if err != nil {
			return nil, err
		}
		acquires = append(acquires, interval{start, start.Add(took)})
	}
	return acquires, nil
}

// awaitSnapshot waits until a node has written a snapshot from start to finish. A node writes each snapshot into a
// directory with the extension .tmp, and renames the directory once its content is durable.
func awaitSnapshot(ctx context.Context, dataDir string) (interval, error) {
	pattern := filepath.Join(dataDir, "snapshots", "*.tmp")
	awaitWriting := func(want bool) time.Time {
		for ctx.Err() == nil {
			if unfinished, _ := filepath.Glob(pattern); (len(unfinished) > 0) == want { // the pattern is well-formed
				break
			}
			sleep(ctx, snapshotPollInterval)
		}
		return time.Now()
	}
	awaitWriting(false) // skip a snapshot that has already started
	start := awaitWriting(true)
	end := awaitWriting(false)
	if err := ctx.Err(); err != nil {
		return interval{}, fmt.Errorf("wait for a snapshot in %s: %w", dataDir, err)
	}
	return interval{start, end}, nil
}
