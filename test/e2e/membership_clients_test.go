//go:build e2e

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// steadyTTL returns the TTL of a steadyHolder. On an idle machine, it only has to outlast a third of itself, a cluster
// outage and an unresponsive sidecar in sequence.
func steadyTTL() time.Duration {
	if testenv.Timing() {
		return 25 * time.Second
	}
	return time.Hour
}

// steadyHolder is a client that holds one lock for the whole test. If its sidecar stops, it resumes on another with
// the same lease. It must never lose the lock, whatever happens to the cluster.
type steadyHolder struct {
	*worker
	path, lease string
	node        *testcluster.Node // the node that serves its stream; nil if it uses renewals
	held        chan struct{}     // closed once the lock is granted
	token       uint64
	reconnects  int // number of times it had to reopen its stream
	violations  []string
}

func (s *steadyHolder) addViolation(format string, args ...any) {
	s.violations = append(s.violations, s.path+": "+fmt.Sprintf(format, args...))
}

// recordToken records the first token and checks that later ones are the same.
func (s *steadyHolder) recordToken(token uint64) {
	switch {
	case s.token == 0:
		s.token = token
		close(s.held)
	case token != s.token:
		s.addViolation("held with token %d, then with token %d", s.token, token)
	}
}

// isLostStatus reports whether an HTTP status means that the lock was lost.
func isLostStatus(status int) bool {
	return status == http.StatusConflict || status == http.StatusGone || status == http.StatusLocked ||
		status == http.StatusNotFound
}

// holdByRenewal acquires the lock and keeps renewing it through random sidecars.
func (s *steadyHolder) holdByRenewal(ctx context.Context) {
	for ctx.Err() == nil && s.token == 0 {
		a := s.send(requestTimeout, "POST", s.path, "lease", s.lease, "ttl", steadyTTL().String())
		if a.Status < 300 && a.Err == nil {
			s.recordToken(a.Body.Token)
		}
	}
	for ctx.Err() == nil {
		switch a := s.send(requestTimeout, "PUT", s.path, "lease", s.lease); {
		case a.Err != nil:
			sleep(ctx, 50*time.Millisecond)
		case a.Status == http.StatusOK:
			s.recordToken(a.Body.Token)
			sleep(ctx, steadyRenewInterval)
		case isLostStatus(a.Status):
			s.addViolation("lost: %s", a)
			return
		default:
			sleep(ctx, 50*time.Millisecond)
		}
	}
}

// holdByStream holds the lock with a stream, and switches sidecars only when the stream breaks.
func (s *steadyHolder) holdByStream(ctx context.Context) {
	for ctx.Err() == nil {
		done := s.followStream(ctx)
		if done {
			return
		}
		if s.token != 0 { // until the lock is granted, the client stays with its own sidecar
			s.reconnects++
			s.node = s.randomNode()
		}
		sleep(ctx, 20*time.Millisecond)
	}
}

// followStream holds the lock through one sidecar until the stream breaks. It returns true if there is no point in
// trying another sidecar.
func (s *steadyHolder) followStream(ctx context.Context) (done bool) {
	stream := s.node.WithStreamTimeout(requestTimeout).Hold(s.path, "lease", s.lease, "ttl", steadyTTL().String())
	s.countOutcome(stream.Response, "GET")
	if stream.Status != http.StatusOK {
		if s.token != 0 && isLostStatus(stream.Status) {
			s.addViolation("lost: %s", stream.Response)
			return true
		}
		return false
	}
	for ctx.Err() == nil {
		f, err := stream.Next(100 * time.Millisecond)
		switch {
		case errors.Is(err, testcluster.ErrFrameTimeout):
		case err != nil:
			return false
		case f.Event == "held":
			s.recordToken(f.Token)
		case f.Event == "lost", f.Event == "queued" && s.token != 0:
			s.addViolation("its stream at %s received %s", s.node.Name, f)
			return true
		}
	}
	return true // the stream stays open and holds the lock until the test finishes
}

// durabilityClient acquires long-lived locks and releases some of them. The others must still be held at the end of
// the test.
type durabilityClient struct {
	*worker
	locks []durableLock // guarded by h.mu while the client runs
}

// durableLock is a lock that was granted to a durabilityClient.
type durableLock struct {
	name, lease string
	token       uint64
	released    bool
}

func (c *durabilityClient) run(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		lock := durableLock{name: fmt.Sprintf("kept-%d-%d", c.id, i), lease: fmt.Sprintf("own-lease-of-keeper-%d-%05d", c.id, i)}
		a := c.sendWithRetry("POST", "/v1/locks/"+lock.name, "ttl", "1h", "lease", lock.lease, "owner", "keeper")
		if a.Status == 201 || a.Status == 200 {
			lock.token = a.Body.Token
			if i%4 == 0 {
				a := c.sendWithRetry("DELETE", "/v1/locks/"+lock.name, "lease", lock.lease)
				lock.released = a.Status == 200
			}
			if i%4 != 0 || lock.released {
				c.h.mu.Lock()
				c.locks = append(c.locks, lock)
				c.h.mu.Unlock()
			}
		}
		sleep(ctx, c.randomDuration(20*time.Millisecond, 120*time.Millisecond))
	}
}

// checkDurableLocks verifies every acknowledged grant and release of the durability clients, reading through the
// running nodes in turn. It returns the number of locks checked.
func (tr *traffic) checkDurableLocks(g *testcluster.Cluster) (count int) {
	tr.t.Helper()
	nodes := runningNodes(g)
	for _, k := range tr.durabilityClients {
		for i, lock := range k.locks {
			want := fmt.Sprint([]uint64{lock.token})
			if lock.released {
				want = "[]"
			}
			a := nodes[i%len(nodes)].Get("/v1/locks/"+lock.name).Want(tr.t, 200)
			have := []uint64{}
			for _, h := range a.Body.Holders {
				have = append(have, h.Token)
			}
			if fmt.Sprint(have) != want {
				tr.addViolation("%s: the tokens that hold it are %v, want %s: %s", lock.name, have, want, a)
			}
			count++
		}
	}
	return count
}

// checkSteady checks that s still holds its lock by renewing it once more.
func (tr *traffic) checkSteady(g *testcluster.Cluster, s *steadyHolder) {
	tr.t.Helper()
	nodes := runningNodes(g)
	a := nodes[s.id%len(nodes)].Put(s.path, "lease", s.lease).Want(tr.t, 200)
	if a.Body.Token != s.token {
		tr.addViolation("%s was held with token %d to the end: %s", s.path, s.token, a)
	}
}

// runningNodes returns the nodes that have a live process.
func runningNodes(g *testcluster.Cluster) (nodes []*testcluster.Node) {
	for _, n := range g.Nodes {
		if n.Running() {
			nodes = append(nodes, n)
		}
	}
	return nodes
}
