package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

type options struct {
	workloadName   string
	clientCounts   []int
	nodes          int
	duration       time.Duration
	warmup         time.Duration
	rate           int
	leases         int
	targetNodes    string
	timing         string
	language       string
	json           bool
	netHTTP        bool
	growth         bool
	failoverTrials int
	fault          string
	clusterSizes   []int // used by -failover
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	o, err := parseFlags()
	if err == nil {
		start := run
		switch {
		case *crowdSizes != "":
			start = runCrowd
		case o.failoverTrials > 0:
			start = runFailover
		case o.growth:
			start = runGrowth
		}
		err = start(ctx, o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parseFlags() (options, error) {
	var o options
	names := append(slices.Sorted(maps.Keys(workloads)), "idle", "hold", "keep", "restart")
	names = slices.Concat(names, electionWorkloads, slices.Sorted(maps.Keys(failoverSchedules)))
	clients := flag.String("clients", "1,64,256", "comma-separated client counts, one run for each")
	flag.StringVar(&o.workloadName, "work", "acquire", "workload: "+strings.Join(names, ", "))
	flag.StringVar(&o.language, "language", "go", "client library for the keep workload: go, python, java or javascript")
	flag.IntVar(&o.nodes, "nodes", 3, "number of nodes")
	flag.DurationVar(&o.duration, "for", 10*time.Second, "duration of each run")
	flag.DurationVar(&o.warmup, "warmup", 2*time.Second, "duration of the unmeasured warmup before each run")
	flag.IntVar(&o.rate, "rate", 0, "requests per second on a fixed schedule (open loop); 0 means closed loop")
	flag.IntVar(&o.leases, "leases", 10000, "number of held locks for the renew, read, hold, keep and restart workloads")
	flag.StringVar(&o.targetNodes, "via", "all",
		"nodes that receive requests: all, leader or follower; with -failover, all or proxy")
	flag.StringVar(&o.timing, "raft-timing", "lan", "Raft timing profile of the cluster")
	flag.IntVar(&o.failoverTrials, "failover", 0, "measure this many failovers of the Raft leader instead of a workload")
	flag.StringVar(&o.fault, "fault", faultKill, "how -failover fails the leader: kill (SIGKILL) or freeze (SIGSTOP)")
	flag.BoolVar(&o.growth, "growth", false,
		"measure how costs scale with the number of locks, nodes and waiters instead of a workload (about 13 minutes)")
	flag.BoolVar(&o.json, "json", false, "print JSON lines instead of a table")
	flag.BoolVar(&o.netHTTP, "net-http", false, "send plain HTTP requests with net/http instead of a minimal client")
	flag.Parse()
	set := map[string]bool{}
	flag.Visit(func(f *flag.Flag) { set[f.Name] = true })
	o.clusterSizes = []int{o.nodes}
	if o.failoverTrials > 0 && !set["nodes"] {
		o.clusterSizes = []int{3, 5}
	}
	if o.failoverTrials > 0 && !set["clients"] {
		*clients = "0,64"
	}
	if (o.workloadName == "keep" || o.workloadName == "restart" || slices.Contains(electionWorkloads, o.workloadName)) && !set["clients"] {
		*clients = "64"
	}
	if _, ok := failoverSchedules[o.workloadName]; ok {
		if o.nodes < 3 {
			return o, fmt.Errorf("invalid -nodes %d: must be at least 3 for -work %s", o.nodes, o.workloadName)
		}
		*clients = "1"
	}
	for _, s := range strings.Split(*clients, ",") {
		n, err := strconv.Atoi(s)
		if err != nil || n < 0 || n == 0 && o.failoverTrials == 0 && o.workloadName != "idle" {
			return o, fmt.Errorf("invalid -clients %q: must be comma-separated positive numbers", *clients)
		}
		o.clientCounts = append(o.clientCounts, n)
	}
	if !slices.Contains(names, o.workloadName) {
		return o, fmt.Errorf("invalid -work %q: must be one of %s", o.workloadName, strings.Join(names, ", "))
	}
	if o.fault != faultKill && o.fault != faultFreeze {
		return o, fmt.Errorf("invalid -fault %q: must be kill or freeze", o.fault)
	}
	if o.failoverTrials > 0 && o.targetNodes != "all" && o.targetNodes != "proxy" {
		return o, fmt.Errorf("invalid -via %q: must be all or proxy with -failover", o.targetNodes)
	}
	return o, nil
}

func run(ctx context.Context, o options) error {
	var flags []string
	if o.workloadName == "idle-election" { // TLS adds to the traffic
		secretFile, err := writePeerSecret()
		if err != nil {
			return err
		}
		defer os.Remove(secretFile)
		flags = append(flags, "--peer-secret-file", secretFile)
	}
	cl, err := startCluster(ctx, o.nodes, o.timing, flags...)
	if err != nil {
		return err
	}
	defer cl.stop()
	if !o.json {
		fmt.Println(resultHeader)
	}
	for _, clients := range o.clientCounts {
		var r result
		switch o.workloadName {
		case "idle":
			r = measureIdle(ctx, cl, o)
		case "hold":
			r, err = measureMemoryPerLock(cl, o, clients)
		case "keep":
			r, err = measureKeep(ctx, cl, o, clients)
		case "observe-leader", "observe-value", "stream-leader", "stream-value", "idle-election":
			r, err = measureElection(ctx, cl, o, clients)
		case "expiry", "expiry-once", "expiry-burst", "expiry-spread":
			r, err = measureExpiry(ctx, cl, o)
		case "restart":
			if err = cl.preloadLocks(0, o.leases-1); err == nil { // measureRestarts acquires one more
				r, err = measureRestarts(ctx, cl)
			}
		default:
			r, err = measure(ctx, cl, o, clients)
		}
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
