//go:build e2e

package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// startCentralCluster starts three sidecars on the same port, and returns a client for a host name that resolves to
// all of them.
func startCentralCluster(t *testing.T) (*chaos.Cluster, *Client) {
	t.Helper()
	g := chaos.NewUnstartedWithLinks(t, 3, "--allow-host", "locks.example.com", "--drain-timeout", "1m")
	_, port, _ := net.SplitHostPort(g.Nodes[0].API)
	var addresses []string
	for _, n := range g.Nodes {
		host, _, _ := net.SplitHostPort(n.API)
		addresses = append(addresses, host)
		n.API = net.JoinHostPort(host, port)
	}
	for _, n := range g.Nodes {
		n.Start()
	}
	g.AwaitReady()
	c, err := New("http://locks.example.com:" + port)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	c.balancer.lookupHost = func(context.Context, string) ([]string, error) { return append([]string{}, addresses...), nil }
	return g, c
}

// findHoldingSidecar returns the only sidecar that holds the lock for a client.
func findHoldingSidecar(g *chaos.Cluster, name string) (keeper *chaos.Node, err error) {
	for _, n := range g.Nodes {
		if !n.RunningUnpaused() || !strings.Contains(n.Get("/v1/clients", "prefix", name).RawBody, `"state":"held"`) {
			continue
		}
		if keeper != nil {
			return nil, fmt.Errorf("%s and %s keep %s", keeper.Name, n.Name, name)
		}
		keeper = n
	}
	if keeper == nil {
		return nil, errors.New("no sidecar keeps " + name)
	}
	return keeper, nil
}

// The lock uses the same grace period as `sidelock run`.
func TestFailover_CentralSidecarFails_LockMovesBeforeDeadline(t *testing.T) {
	t.Parallel()
	g, c := startCentralCluster(t)
	const ttl = 10 * time.Second
	lock := mustHold(t, c, "job", LockOptions{TTL: ttl, Grace: ttl/5 + defaultGrace(ttl)})
	for _, fault := range []struct {
		what         string
		begin, after func(*chaos.Node)
	}{
		{"hangs", (*chaos.Node).Pause, (*chaos.Node).Resume},
		{"dies", (*chaos.Node).Kill, func(n *chaos.Node) { n.Start() }},
		{"stops", (*chaos.Node).Terminate, func(n *chaos.Node) { n.Wait(); n.Start() }},
		{"is cut off", func(n *chaos.Node) { g.Links.Isolate(n.Name) }, func(*chaos.Node) { g.Links.HealAll() }},
	} {
		var first *chaos.Node
		chaos.Eventually(t, ttl, "one sidecar to keep the lock", func() (err error) {
			first, err = findHoldingSidecar(g, "job")
			return err
		})
		fault.begin(first)
		began := time.Now()
		chaos.Eventually(t, ttl, "another sidecar to renew", func() error {
			if n, err := findHoldingSidecar(g, "job"); err != nil || n == first {
				return fmt.Errorf("%v, %v", n, err)
			}
			if lock.Context().Err() != nil {
				t.Fatalf("a sidecar %s: %v", fault.what, context.Cause(lock.Context()))
			}
			if time.Now().Add(lock.UntilDeadline()).Before(began.Add(ttl)) {
				return errors.New("the lock has the deadline that it had")
			}
			return nil
		})
		t.Logf("a sidecar %s: all is renewed after %v", fault.what, time.Since(began))
		mustRelease(t, mustHold(t, c, "new", LockOptions{}))
		fault.after(first)
		g.AwaitReady()
	}
	mustRelease(t, lock)
}
