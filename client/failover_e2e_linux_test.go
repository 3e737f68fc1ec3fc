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

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// startCentralCluster starts three sidecars on the same port, and returns a client for a host name that resolves to
// all of them.
func startCentralCluster(t *testing.T) (*testcluster.Cluster, *Client) {
	t.Helper()
	g := testcluster.NewUnstartedWithLinks(t, 3, "--allow-host", "locks.example.com", "--drain-timeout", "1m")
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
func findHoldingSidecar(g *testcluster.Cluster, name string) (keeper *testcluster.Node, err error) {
	for _, n := range g.Nodes {
		if !n.RunningUnpaused() || !isHeldThrough(n, name) {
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

// awaitHoldingSidecar waits until exactly one sidecar holds the lock and accept returns true for it. It returns an
// error if the lock is lost first.
func awaitHoldingSidecar(t *testing.T, g *testcluster.Cluster, l *Lock, accept func(*testcluster.Node) bool) (*testcluster.Node, error) {
	t.Helper()
	var keeper *testcluster.Node
	testcluster.Eventually(t, testenv.Timeout, "one sidecar to hold the lock", func() (err error) {
		if l.Context().Err() != nil {
			return nil
		}
		if keeper, err = findHoldingSidecar(g, l.Name()); err == nil && !accept(keeper) {
			return fmt.Errorf("%s holds it, and it is valid for %v", keeper.Name, l.UntilDeadline())
		}
		return err
	})
	return keeper, context.Cause(l.Context())
}

func TestFailover_CentralSidecarFails_LockMovesBeforeDeadline(t *testing.T) {
	t.Parallel()
	g, c := startCentralCluster(t)
	checkLockSurvivesFaults(t, g, c)
}

// The entries are loopback addresses, so the connections are direct, and closing one could release the lock.
func TestFailover_ListedSidecarFails_LockMovesBeforeDeadline(t *testing.T) {
	t.Parallel()
	g := testcluster.NewUnstartedWithLinks(t, 3, "--drain-timeout", "1m")
	var entries []string
	for _, n := range g.Nodes {
		n.Start()
		entries = append(entries, n.API)
	}
	g.AwaitReady()
	checkLockSurvivesFaults(t, g, mustNew(t, strings.Join(entries, ",")))
}

// checkLockSurvivesFaults makes the sidecar in use fail in several ways. The lock uses the same grace period as
// `sidelock run`.
func checkLockSurvivesFaults(t *testing.T, g *testcluster.Cluster, c *Client) {
	const ttl = 10 * time.Second
	options := LockOptions{TTL: ttl, Grace: ttl/5 + defaultGrace(ttl)}
	lock := mustHold(t, c, "job", options)
	for _, fault := range []struct {
		what         string
		begin, after func(*testcluster.Node)
	}{
		{"hangs", (*testcluster.Node).Pause, (*testcluster.Node).Resume},
		{"dies", (*testcluster.Node).Kill, func(n *testcluster.Node) { n.Start() }},
		{"stops", (*testcluster.Node).Terminate, func(n *testcluster.Node) { n.Wait(); n.Start() }},
		{"is cut off", func(n *testcluster.Node) { g.Links.Isolate(n.Name) }, func(*testcluster.Node) { g.Links.HealAll() }},
	} {
		retryOnSlowMachine(t, func() error {
			if lock.Context().Err() != nil {
				_ = lock.Release(t.Context()) // it returns the loss
				lock = mustHold(t, c, "job", options)
			}
			first, err := awaitHoldingSidecar(t, g, lock, func(*testcluster.Node) bool { return true })
			if err != nil {
				return err
			}
			fault.begin(first)
			defer g.AwaitReady()
			defer fault.after(first)
			began := time.Now()
			if _, err := awaitHoldingSidecar(t, g, lock, func(n *testcluster.Node) bool {
				return n != first && !time.Now().Add(lock.UntilDeadline()).Before(began.Add(ttl))
			}); err != nil {
				return fmt.Errorf("a sidecar %s: %w", fault.what, err)
			}
			t.Logf("a sidecar %s: all is renewed after %v", fault.what, time.Since(began))
			return mustHold(t, c, "new", LockOptions{}).Release(t.Context())
		})
	}
	if err := lock.Release(t.Context()); err != nil && (testenv.Timing() || !errors.Is(err, ErrLost)) {
		t.Error(err)
	}
}
