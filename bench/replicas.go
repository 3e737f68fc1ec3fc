package main

import (
	"context"
	"errors"

	sidelock "github.com/sidelock/sidelock/client"
)

// sidelockReplica is a replica that uses the Go client with its defaults.
type sidelockReplica struct {
	client     *sidelock.Client
	leadership *sidelock.Leadership
}

func (r *sidelockReplica) campaign(ctx context.Context, value string) (err error) {
	r.leadership, err = r.client.Campaign(ctx, electionName, value, sidelock.HoldOptions{})
	return err
}

func (r *sidelockReplica) setValue(ctx context.Context, value string) error {
	return r.leadership.SetValue(ctx, value)
}

func (r *sidelockReplica) resign(ctx context.Context) error { return r.leadership.Release(ctx) }

func (r *sidelockReplica) observe(ctx context.Context, report func(string)) error {
	for e, err := range r.client.Observe(ctx, electionName) {
		if err != nil {
			return err
		}
		report(e.Value)
	}
	return ctx.Err()
}

// measureElection runs one of electionWorkloads with n replicas. In an idle election, each has a sidecar of its own.
func measureElection(ctx context.Context, cl *cluster, o options, n int) (r result, err error) {
	idle := o.workloadName == "idle-election"
	for idle && len(cl.nodes) < n {
		if err := cl.addReadyNode(ctx); err != nil {
			return r, err
		}
	}
	replicas := make([]replica, n)
	for i := range replicas {
		c, err := sidelock.New("http://" + cl.apiAddrs[i%len(cl.apiAddrs)])
		if err != nil {
			return r, err
		}
		defer c.Close()
		replicas[i] = &sidelockReplica{client: c}
	}
	r = result{Work: o.workloadName, Nodes: len(cl.nodes), Clients: n}
	if idle {
		meter := idleMeter{voterAddr: cl.apiAddrs[0], voterDir: cl.dataDir(0), remoteAddrs: cl.peerAddrs, nodeCPU: cl.cpuTime}
		r.Idle, err = meter.measure(ctx, replicas)
		return r, errors.Join(err, cl.waitReady(ctx)) // a dead node would look cheap
	}
	stats, err := measureObservers(ctx, replicas, o.workloadName == "observe-leader", cl.cpuTime)
	r.Count = len(stats.latencies)
	r.setStatistics(stats.latencies, stats.nodeCPU, stats.driverCPU, stats.elapsed)
	return r, err
}
