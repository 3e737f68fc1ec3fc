package main

// The peers module compiles this file too, through a symbolic link, so that the same code measures sidelock and etcd.
// Importing it from this module would change the versions of the dependencies that etcd is built with.

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// loadGenerator repeats an operation from several clients and records its latency.
type loadGenerator struct {
	clients          int
	rate             int // operations per second of all clients together; 0 means closed loop
	warmup, duration time.Duration
	step             func(client int) (time.Duration, error) // performs one operation and returns its latency
	nodeCPU          func() time.Duration                    // returns the cumulative CPU time of the nodes
}

// loadStats is the result of a run. Only the errors include the warmup.
type loadStats struct {
	latencies                   []time.Duration // of the successful operations, in ascending order
	errors                      int
	firstErr                    error
	elapsed, nodeCPU, driverCPU time.Duration
}

// run generates the load. An open loop completes its whole schedule, even if that takes longer than g.duration,
// because it would otherwise omit the slowest operations. The result is meaningless if ctx is canceled.
func (g loadGenerator) run(ctx context.Context) (total loadStats) {
	start := time.Now()
	perClient := make([]loadStats, g.clients)
	var wg sync.WaitGroup
	for i := range perClient {
		wg.Go(func() { perClient[i] = g.runClient(ctx, i, start) })
	}
	sleep(ctx, g.warmup-time.Since(start))
	nodes, driver := g.nodeCPU(), ownCPU()
	sleep(ctx, g.warmup+g.duration-time.Since(start))
	total.elapsed = g.duration
	if g.rate > 0 {
		wg.Wait()
		total.elapsed = time.Since(start) - g.warmup
	}
	total.nodeCPU, total.driverCPU = g.nodeCPU()-nodes, ownCPU()-driver
	wg.Wait()
	for _, s := range perClient {
		total.latencies = append(total.latencies, s.latencies...)
		total.errors += s.errors
		total.firstErr = cmp.Or(total.firstErr, s.firstErr)
	}
	slices.Sort(total.latencies)
	return total
}

// runClient runs one client's loop. In an open loop, the clients take turns on one evenly spaced schedule, and latency
// is measured from the scheduled start. This avoids coordinated omission, as in Gil Tene's wrk2.
func (g loadGenerator) runClient(ctx context.Context, client int, start time.Time) (s loadStats) {
	end := g.warmup + g.duration
	for n := client; ctx.Err() == nil; n += g.clients {
		at := time.Since(start)
		if g.rate > 0 {
			at = time.Duration(n) * time.Second / time.Duration(g.rate)
		}
		if at >= end {
			break
		}
		var late time.Duration
		if g.rate > 0 {
			sleep(ctx, at-time.Since(start))
			late = time.Since(start) - at
		}
		switch took, err := g.step(client); {
		case err != nil:
			s.errors++
			s.firstErr = cmp.Or(s.firstErr, err)
		case at >= g.warmup:
			s.latencies = append(s.latencies, late+took)
		}
	}
	return s
}

const (
	keepTTL    = 15 * time.Second // the default of sidelock's clients
	keepWarmup = 3 * time.Second
	// keepDuration covers a whole number of bursts of renewals: one every 5 s for sidelock, and every 5.5 s for etcd.
	keepDuration = 55 * time.Second
)

// measureKeepCPU returns the CPU time that the nodes and a client use, in microseconds per second. The arguments return
// cumulative CPU times.
func measureKeepCPU(ctx context.Context, nodeCPU, clientCPU func() time.Duration) (nodes, client float64) {
	sleep(ctx, keepWarmup)
	nodesBefore, clientBefore := nodeCPU(), clientCPU()
	sleep(ctx, keepDuration)
	perSecond := func(d time.Duration) float64 { return float64(d.Microseconds()) / keepDuration.Seconds() }
	return perSecond(nodeCPU() - nodesBefore), perSecond(clientCPU() - clientBefore)
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

func ownCPU() time.Duration { return processCPU(os.Getpid()) }

// processCPU returns the CPU time of a process, or zero if the system has no /proc. It sums over the threads because
// /proc/PID/stat counts in units of 10 ms, which is more than an idle node uses in a second.
func processCPU(pid int) (total time.Duration) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // fails only for a malformed pattern
	for _, t := range threads {
		b, _ := os.ReadFile(t) // fails if the thread has exited
		running, _, _ := strings.Cut(string(b), " ")
		ns, _ := strconv.Atoi(running)
		total += time.Duration(ns)
	}
	return total
}
