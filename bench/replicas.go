package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/sidelock/sidelock/api"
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

// streamReplica observes through the event stream, for which the Go client has no method.
type streamReplica struct {
	sidelockReplica
	addr string // of its node's API
}

func (r *streamReplica) observe(ctx context.Context, report func(string)) error {
	url := "http://" + r.addr + "/v1/events?kind=election&prefix=" + electionName
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := new(http.Client).Do(req) // the stream has no timeout, and ends with ctx
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	var leader uint64 // its token
	for events := json.NewDecoder(resp.Body); ; {
		var e struct {
			Event, Value string
			Token        uint64         // zero for a standby
			Elections    []api.Election // of the state
		}
		if err := events.Decode(&e); err != nil {
			return fmt.Errorf("read the event stream: %w", err)
		}
		switch {
		case len(e.Elections) > 0 && e.Elections[0].Leader != nil:
			leader = e.Elections[0].Leader.Token
			report(e.Elections[0].Leader.Value)
		case e.Event == "granted", e.Event == "value_changed" && e.Token == leader:
			leader = e.Token
			report(e.Value)
		}
	}
}

// measureElection runs one of electionWorkloads with n replicas. In an idle election, each has a sidecar of its own.
func measureElection(ctx context.Context, cl *cluster, o options, n int) (r result, err error) {
	idle := o.workloadName == "idle-election"
	if idle {
		if err := cl.growTo(ctx, n); err != nil {
			return r, err
		}
	}
	replicas := make([]replica, n)
	for i := range replicas {
		addr := cl.apiAddrs[i%len(cl.apiAddrs)]
		c, err := sidelock.New("http://" + addr)
		if err != nil {
			return r, err
		}
		defer c.Close()
		replicas[i] = &sidelockReplica{client: c}
		if strings.HasPrefix(o.workloadName, "stream-") {
			replicas[i] = &streamReplica{sidelockReplica{client: c}, addr}
		}
	}
	r = result{Work: o.workloadName, Nodes: len(cl.nodes), Clients: n}
	if idle {
		r.Idle, err = measureIdleElection(ctx, cl, replicas)
		return r, err
	}
	stats, err := measureObservers(ctx, replicas, strings.HasSuffix(o.workloadName, "-leader"), cl.cpuTime)
	r.Count = len(stats.latencies)
	r.setStatistics(stats.latencies, stats.nodeCPU, stats.driverCPU, stats.elapsed)
	return r, err
}

// measureIdleElection returns the cost per second of an election in which nothing happens.
func measureIdleElection(ctx context.Context, cl *cluster, replicas []replica) (idleCost, error) {
	meter := idleMeter{voterAddr: cl.apiAddrs[0], voterDir: cl.dataDir(0), remoteAddrs: cl.peerAddrs, nodeCPU: cl.cpuTime}
	if len(cl.nodes) > firstProxy {
		meter.proxyDir = cl.dataDir(firstProxy)
	}
	cost, err := meter.measure(ctx, replicas)
	if meter.proxyDir != "" {
		err = errors.Join(err, cl.checkRole(firstProxy, "proxy"))
	}
	return cost, errors.Join(err, cl.waitReady(ctx)) // a dead node would look cheap
}
