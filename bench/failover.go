package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// failoverResult summarizes how long a cluster was unavailable over several failures of its Raft leader.
type failoverResult struct {
	Nodes   int     `json:"nodes"`
	Clients int     `json:"clients"`
	Trials  int     `json:"trials"`
	Median  float64 `json:"median_ms"`
	P90     float64 `json:"p90_ms"`
	Worst   float64 `json:"worst_ms"`
}

const failoverHeader = "failover   nodes   clients    trials    median ms    p90 ms    worst ms"

func (r failoverResult) String() string {
	return fmt.Sprintf("%-10s %5d  %8d  %8d  %11.1f  %8.1f  %10.1f",
		"", r.Nodes, r.Clients, r.Trials, r.Median, r.P90, r.Worst)
}

// The values of -fault.
const (
	// faultKill kills the process. The kernel closes its connections, so the other nodes notice immediately.
	faultKill = "kill"
	// faultFreeze suspends the process. Its connections stay open and silent, as they do when a host fails, so the
	// other nodes must wait for a timeout.
	faultFreeze = "freeze"
)

// The pause before each fault is faultInterval plus up to faultJitter, so that faults are not synchronized with
// heartbeats and election timers.
const (
	faultInterval = 300 * time.Millisecond
	faultJitter   = 500 * time.Millisecond
)

// measureFailover repeatedly kills or freezes the Raft leader, and measures how long the cluster is unavailable.
// o.failover is the number of trials. Meanwhile, clients acquire and release locks through all nodes.
func measureFailover(ctx context.Context, cl *cluster, o options, clients int) (failoverResult, error) {
	loading, stop := context.WithCancel(ctx)
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for i := range clients {
		load.Go(func() { cl.generateLoad(loading, i) })
	}
	var gaps []time.Duration
	for trial := range o.failoverTrials {
		sleep(ctx, faultInterval+rand.N(faultJitter))
		gap, err := cl.failLeader(ctx, o, trial)
		if err != nil {
			return failoverResult{}, err
		}
		gaps = append(gaps, gap)
		if err := cl.waitReady(ctx); err != nil {
			return failoverResult{}, err
		}
	}
	slices.Sort(gaps)
	at := func(i int) float64 { return float64(gaps[i].Microseconds()) / 1000 }
	n := len(gaps)
	return failoverResult{
		Nodes:   o.nodes,
		Clients: clients,
		Trials:  n,
		Median:  at(n / 2),
		P90:     at(n * 9 / 10),
		Worst:   at(n - 1),
	}, nil
}

// failLeader injects o.fault into the Raft leader and returns the time until an acquire through another node
// succeeds. It then resumes or restarts the failed node.
func (cl *cluster) failLeader(ctx context.Context, o options, trial int) (time.Duration, error) {
	leader, err := cl.raftLeaderIndex()
	if err != nil {
		return 0, err
	}
	survivor := cl.apiAddrs[(leader+1+trial%(o.nodes-1))%o.nodes]
	if o.targetNodes == "proxy" {
		survivor = cl.apiAddrs[len(cl.apiAddrs)-1]
	}
	sig := syscall.SIGKILL
	if o.fault == faultFreeze {
		sig = sigFreeze
	}
	process := cl.nodes[leader].Process
	start := time.Now()
	if err := process.Signal(sig); err != nil {
		return 0, err
	}
	err = acquireFreeLock(ctx, survivor)
	gap := time.Since(start)
	if o.fault == faultFreeze {
		return gap, errors.Join(err, process.Signal(sigResume))
	}
	_ = cl.nodes[leader].Wait() // reports the signal
	return gap, errors.Join(err, cl.startNode(leader))
}

// acquireFreeLock acquires a lock, retrying immediately whenever the request is rejected. Each attempt uses a new
// name, because an attempt with an unknown outcome may have acquired its lock.
func acquireFreeLock(ctx context.Context, addr string) error {
	for ctx.Err() == nil {
		c, err := dial(addr)
		if err != nil {
			return err
		}
		status, err := c.do(http.MethodPost, fmt.Sprintf("/v1/locks/trial-%d", rand.Uint64()), "ttl=5s")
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
		conn, err := dial(cl.apiAddrs[node%len(cl.apiAddrs)])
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
		if err := runFailoverCluster(ctx, o); err != nil {
			return err
		}
	}
	return nil
}

// runFailoverCluster starts a cluster of o.nodes members and prints one row for each client count.
func runFailoverCluster(ctx context.Context, o options) error {
	cl, err := startCluster(ctx, o.nodes, o.timing)
	if err != nil {
		return err
	}
	defer cl.stop()
	if o.targetNodes == "proxy" {
		if err := cl.addProxy(ctx); err != nil {
			return err
		}
	}
	for _, clients := range o.clientCounts {
		r, err := measureFailover(ctx, cl, o, clients)
		if err != nil {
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
	return nil
}
