package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// failoverResult summarizes how long a cluster was unavailable over several kills of its Raft leader.
type failoverResult struct {
	Nodes   int     `json:"nodes"`
	Clients int     `json:"clients"`
	Trials  int     `json:"trials"`
	Median  float64 `json:"median_ms"`
	P90     float64 `json:"p90_ms"`
	Worst   float64 `json:"worst_ms"`
}

const failoverHeader = "failover   nodes   clients    trials    median ms    p90 ms    worst ms"

func (o failoverResult) String() string {
	return fmt.Sprintf("%-10s %5d  %8d  %8d  %11.1f  %8.1f  %10.1f",
		"", o.Nodes, o.Clients, o.Trials, o.Median, o.P90, o.Worst)
}

// killInterval is the pause between the recovery of the killed node and the next kill.
const killInterval = 300 * time.Millisecond

// measureFailover kills the Raft leader with SIGKILL o.failover times and measures the time from each kill to the
// first successful acquire through a surviving node. Meanwhile, clients acquire and release locks through all nodes.
func measureFailover(ctx context.Context, cl *cluster, o options, clients int) (failoverResult, error) {
	loading, stop := context.WithCancel(ctx)
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for i := range clients {
		load.Go(func() { cl.generateLoad(loading, i) })
	}
	var gaps []time.Duration
	for trial := range o.failover {
		sleep(ctx, killInterval)
		leader, err := cl.leader()
		if err != nil {
			return failoverResult{}, err
		}
		survivor := cl.api[(leader+1+trial%(o.nodes-1))%o.nodes]
		killed := time.Now()
		if err := cl.nodes[leader].Process.Signal(syscall.SIGKILL); err != nil {
			return failoverResult{}, err
		}
		if err := acquireOnce(ctx, survivor, fmt.Sprintf("trial-%d", trial)); err != nil {
			return failoverResult{}, err
		}
		gaps = append(gaps, time.Since(killed))
		cl.nodes[leader].Wait()
		if err := cl.start(leader); err != nil {
			return failoverResult{}, err
		}
		if err := cl.waitReady(ctx); err != nil {
			return failoverResult{}, err
		}
	}
	slices.Sort(gaps)
	at := func(i int) float64 { return float64(gaps[i].Microseconds()) / 1000 }
	n := len(gaps)
	return failoverResult{Nodes: o.nodes, Clients: clients, Trials: n,
		Median: at(n / 2), P90: at(n * 9 / 10), Worst: at(n - 1)}, nil
}

// acquireOnce acquires a free lock, retrying immediately whenever the request is rejected.
func acquireOnce(ctx context.Context, addr, name string) error {
	for ctx.Err() == nil {
		c, err := dial(addr)
		if err != nil {
			return err
		}
		status, err := c.do(http.MethodPost, "/v1/locks/"+name, "ttl=1s")
		c.Close()
		if err != nil {
			return err
		}
		if status == http.StatusCreated {
			return nil
		}
	}
	return ctx.Err()
}

// generateLoad acquires and releases a lock until ctx is done. After an error it fails over to the next node.
func (cl *cluster) generateLoad(ctx context.Context, number int) {
	for node := number; ctx.Err() == nil; node++ {
		conn, err := dial(cl.api[node%len(cl.api)])
		if err != nil {
			sleep(ctx, 10*time.Millisecond)
			continue
		}
		c := &client{conn: conn, number: number}
		for err == nil && ctx.Err() == nil {
			_, err = acquireRelease(c)
		}
		conn.Close()
	}
}

// runFailover prints one row for each combination of cluster size and client count.
func runFailover(ctx context.Context, o options) error {
	if !o.json {
		fmt.Println(failoverHeader)
	}
	for _, o.nodes = range o.clusterSizes {
		cl, err := startCluster(ctx, o.nodes, o.timing)
		if err != nil {
			return err
		}
		for _, clients := range o.clients {
			r, err := measureFailover(ctx, cl, o, clients)
			if err != nil {
				cl.stop()
				return err
			}
			if o.json {
				err = json.NewEncoder(os.Stdout).Encode(r)
			} else {
				_, err = fmt.Println(r)
			}
			if err != nil {
				return err
			}
		}
		cl.stop()
	}
	return nil
}
