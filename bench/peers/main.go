package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	name := flag.String("work", "acquire", "acquire, fresh, renew, read, handover, idle, hold or failover")
	clients := flag.Int("clients", 64, "number of clients")
	length := flag.Duration("for", 5*time.Second, "length of the run")
	results := flag.Bool("results", false, "measure sidelock and etcd in turn, and write bench/RESULTS.md")
	shortLocks := flag.Bool("short-locks", false, "measure many short locks, also with the build before pipelines")
	growth := flag.Bool("growth", false, "measure how the costs of sidelock grow, and draw bench/growth.svg")
	flag.Parse()
	var err error
	switch {
	case *results:
		err = writeResults(ctx, *length)
	case *shortLocks:
		err = writeShortLocks(ctx, *length)
	case *growth:
		err = writeGrowth(ctx)
	default:
		err = printEtcdMeasurement(ctx, *name, *clients, *length)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// printEtcdMeasurement runs one workload against etcd and prints the result.
func printEtcdMeasurement(ctx context.Context, name string, clients int, length time.Duration) error {
	c, err := startEtcd()
	if err != nil {
		return err
	}
	defer c.stop()
	r, err := c.measure(ctx, name, clients, length)
	if err == nil {
		fmt.Printf("etcd %s, %d clients: %+v\n", name, clients, r)
	}
	return err
}

// measurement is the result of running one workload. Each workload sets only some of the fields.
type measurement struct {
	PerSecond float64 `json:"per_second"`
	P50       float64 `json:"p50_ms"`
	P99       float64 `json:"p99_ms"`
	CPU       float64 `json:"nodes_cpu_us"` // all nodes, per operation (idle: per second)
	Memory    float64 `json:"memory_bytes"` // resident, per node (hold: per lock)
	Median    float64 `json:"median_ms"`    // failover
	Worst     float64 `json:"worst_ms"`     // failover
}

const (
	warmup         = 2 * time.Second
	heldLocks      = 100_000
	failoverTrials = 20
)

func (c *cluster) measure(ctx context.Context, name string, n int, length time.Duration) (measurement, error) {
	clients := make([]*client, n)
	for i := range clients {
		conn, err := connect(i)
		if err != nil {
			return measurement{}, err
		}
		defer conn.Close()
		clients[i] = &client{Client: conn, number: i, of: n}
	}
	switch w, ok := workloads[name]; {
	case ok:
		return c.load(ctx, w, clients, length)
	case name == "idle":
		return c.idle(ctx, length), nil
	case name == "hold":
		_, before := c.usage()
		err := holdLocks(ctx, clients, heldLocks)
		_, after := c.usage()
		return measurement{Memory: float64(after-before) / nodes / heldLocks}, err
	case name == "failover":
		return c.failOvers(ctx)
	}
	return measurement{}, fmt.Errorf("unknown work %q", name)
}

// idleWarmup is how long a cluster runs before its idle cost is measured. It matches the benchmark in the parent
// directory.
const idleWarmup = 10 * time.Second

func (c *cluster) idle(ctx context.Context, length time.Duration) measurement {
	sleepContext(ctx, idleWarmup)
	before, _ := c.usage()
	sleepContext(ctx, length)
	after, memory := c.usage()
	return measurement{CPU: float64((after - before).Microseconds()) / length.Seconds(), Memory: float64(memory) / nodes}
}

func (c *cluster) failOvers(ctx context.Context) (measurement, error) {
	var gaps []time.Duration
	for i := range failoverTrials {
		gap, err := c.failOver(ctx, i)
		if err != nil {
			return measurement{}, err
		}
		gaps = append(gaps, gap)
	}
	slices.Sort(gaps)
	return measurement{Median: millis(gaps[failoverTrials/2]), Worst: millis(gaps[failoverTrials-1])}, nil
}

// load runs a workload in a closed loop and measures it for length after a warmup.
func (c *cluster) load(ctx context.Context, w workload, clients []*client, length time.Duration) (measurement, error) {
	if w.prepare != nil {
		if err := forEachClient(clients, func(cl *client) error { return w.prepare(ctx, cl) }); err != nil {
			return measurement{}, fmt.Errorf("prepare: %w", err)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var counting atomic.Bool
	samples := make([][]time.Duration, len(clients))
	var wg sync.WaitGroup
	for i, cl := range clients {
		wg.Go(func() {
			for ctx.Err() == nil {
				if took, err := w.step(ctx, cl); err == nil && counting.Load() {
					samples[i] = append(samples[i], took)
				}
			}
		})
	}
	sleepContext(ctx, warmup)
	before, _ := c.usage()
	start := time.Now()
	counting.Store(true)
	sleepContext(ctx, length)
	counting.Store(false)
	took := time.Since(start)
	after, _ := c.usage()
	cancel()
	wg.Wait()
	latencies := slices.Concat(samples...)
	if len(latencies) == 0 {
		return measurement{}, errors.New("nothing succeeded")
	}
	slices.Sort(latencies)
	n := len(latencies)
	return measurement{PerSecond: float64(n) / took.Seconds(), P50: millis(latencies[n/2]), P99: millis(latencies[n*99/100]),
		CPU: float64((after - before).Microseconds()) / float64(n)}, nil
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

func sleepContext(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

func forEachClient(clients []*client, do func(*client) error) error {
	errs := make([]error, len(clients))
	var wg sync.WaitGroup
	for i, c := range clients {
		wg.Go(func() { errs[i] = do(c) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
