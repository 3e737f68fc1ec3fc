package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"time"
)

// dataPoint is one measurement of a cost at a given scale.
type dataPoint struct {
	ScaledQuantity string  `json:"of"` // the scaled quantity: locks, nodes or waiters
	Count          int     `json:"count"`
	Cost           string  `json:"cost"`
	Value          float64 `json:"value"`
}

// The scales at which costs are measured.
var (
	lockCounts   = []int{1, 10, 100, 1_000, 10_000, 100_000, 1_000_000}
	nodeCounts   = []int{3, 10, 25, 50, 100, 200, 400, 800}
	waiterCounts = []int{1, 10, 100, 1_000, 10_000}
)

const (
	growthRunDuration = 5 * time.Second
	preloadClients    = 128  // clients that acquire the locks
	waitersPerNode    = 1500 // connections that one address may open to a node
)

// runGrowth measures how costs grow with the number of locks, of nodes, and of waiters for one lock.
func runGrowth(ctx context.Context, o options) error {
	o.duration = growthRunDuration
	o.warmup = time.Second
	o.targetNodes = "all"
	for _, grow := range []func(context.Context, options, func(dataPoint)) error{
		measureLockScaling, measureNodeScaling, measureWaiterScaling,
	} {
		err := grow(ctx, o, func(p dataPoint) {
			if o.json {
				_ = json.NewEncoder(os.Stdout).Encode(p)
			} else {
				fmt.Printf("%9d %-8s  %10.2f  %s\n", p.Count, p.ScaledQuantity, p.Value, p.Cost)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// measureWithoutErrors is like measure, but fails if any request fails, because the remaining samples would not be
// representative.
func measureWithoutErrors(ctx context.Context, cl *cluster, o options, clients int) (result, error) {
	r, err := measure(ctx, cl, o, clients)
	if err == nil && r.Errors > 0 {
		err = fmt.Errorf("%s with %d clients: %d requests failed, first: %s", o.workloadName, clients, r.Errors, r.Error)
	}
	return r, err
}

func measureLockScaling(ctx context.Context, o options, emit func(dataPoint)) error {
	cl, err := startCluster(ctx, 3, o.timing)
	if err != nil {
		return err
	}
	defer cl.stop()
	held := 0
	for _, count := range lockCounts {
		if err := cl.preloadLocks(held, count-1); err != nil { // the client below acquires one more
			return err
		}
		held = count - 1
		o.workloadName = "acquire"
		r, err := measureWithoutErrors(ctx, cl, o, 1)
		if err != nil {
			return err
		}
		emit(dataPoint{"locks", count, "acquire latency, p50 (ms)", r.P50})
		emit(dataPoint{"locks", count, "acquire latency, p99 (ms)", r.P99})
		emit(dataPoint{"locks", count, "memory per node (MiB)", float64(cl.totalResidentBytes()) / 3 / (1 << 20)})
		if count >= minSnapshotLocks {
			took, r, err := measureSnapshot(ctx, cl)
			if err != nil {
				return err
			}
			emit(dataPoint{"locks", count, "snapshot time (s)", took.Seconds()})
			emit(dataPoint{"locks", count, "acquire during a snapshot, p99 (ms)", r.P99})
		}
		restarts, err := measureRestarts(ctx, cl)
		if err != nil {
			return err
		}
		emit(dataPoint{"locks", count, "node restart time, p50 (s)", restarts.P50 / 1000})
	}
	return nil
}

// preloadLocks acquires one lock for each number in the range [from, to).
func (cl *cluster) preloadLocks(from, to int) error {
	l := &loadRun{}
	for i := range min(preloadClients, to-from) {
		c, err := dial(cl.apiAddrs[i%len(cl.apiAddrs)])
		if err != nil {
			return err
		}
		defer c.Close()
		l.clients = append(l.clients, &client{conn: c, number: i})
	}
	return l.forEachClient(func(c *client) error {
		for i := from + c.number; i < to; i += len(l.clients) {
			if err := c.doExpectingStatus("acquire", http.MethodPost, fmt.Sprintf("/v1/locks/held-%d", i), "ttl=24h",
				http.StatusCreated); err != nil {
				return err
			}
		}
		return nil
	})
}

func measureNodeScaling(ctx context.Context, o options, emit func(dataPoint)) error {
	for _, count := range nodeCounts {
		r, _, err := measureCrowd(ctx, o, count)
		if err != nil {
			return err
		}
		for _, p := range r.dataPoints() {
			emit(p)
		}
	}
	return nil
}

func measureWaiterScaling(ctx context.Context, o options, emit func(dataPoint)) error {
	for _, count := range waiterCounts {
		cl, err := startCluster(ctx, max(3, (count+waitersPerNode-1)/waitersPerNode), o.timing)
		if err != nil {
			return err
		}
		o.workloadName = "handover"
		r, err := measureWithoutErrors(ctx, cl, o, count+1)
		cl.stop()
		if err != nil {
			return err
		}
		emit(dataPoint{"waiters", count, "lock handoff time (ms)", 1000 / r.PerSecond})
	}
	return nil
}
