//go:build e2e

package e2e_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// nodesByRaftRole returns the Raft leader and one follower. The guarantees must hold whichever of them fails.
func nodesByRaftRole(g *testcluster.Cluster) map[string]*testcluster.Node {
	leader := g.Leader()
	return map[string]*testcluster.Node{"Raft leader": leader, "follower": g.NodesExcept(leader)[0]}
}

// raftRoles returns the roles to test. By default that is only the Raft leader; -long adds a follower.
func raftRoles() []string {
	if *long {
		return []string{"Raft leader", "follower"}
	}
	return []string{"Raft leader"}
}

// forEachRaftRole runs test once per role, each time on a new cluster.
func forEachRaftRole(t *testing.T, start func(testing.TB) *testcluster.Cluster,
	test func(*testing.T, *testcluster.Cluster, *testcluster.Node)) {
	t.Helper()
	for _, role := range raftRoles() {
		t.Run(role, func(t *testing.T) {
			parallel(t)
			g := start(t)
			test(t, g, nodesByRaftRole(g)[role])
		})
	}
}

// attemptEachRaftRole combines forEachRaftRole and runAttempts.
func attemptEachRaftRole(t *testing.T, start func(testing.TB) *testcluster.Cluster,
	test func(*testing.T, *attempt, *testcluster.Cluster, *testcluster.Node)) {
	t.Helper()
	for _, role := range raftRoles() {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			runAttempts(t, func(t *testing.T, try *attempt) {
				g := start(t)
				test(t, try, g, nodesByRaftRole(g)[role])
			})
		})
	}
}

func startThreeNodes(t testing.TB) *testcluster.Cluster { t.Helper(); return testcluster.Start(t, 3) }

func startThreeLinkedNodes(t testing.TB) *testcluster.Cluster {
	t.Helper()
	return testcluster.StartWithLinks(t, 3)
}

// maxExpiryDelay is how long after its TTL a lease may expire if the Raft leader also fails. It covers the guaranteed
// 1 s, the time without a leader, and a busy machine.
const maxExpiryDelay = 6 * time.Second

// wantAfterDeadline checks that a grant came after the last deadline that the former holder received. With -timing,
// it must come at most maxExpiryDelay later.
func wantAfterDeadline(t *testing.T, what string, deadline time.Time, granted time.Time) {
	t.Helper()
	late := granted.Sub(deadline)
	if late < 0 {
		t.Errorf("%s: granted to another %s before the last deadline that its holder received", what, -late)
	}
	testenv.CheckDuration(t, what+": the next grant after the holder's last deadline", late, maxExpiryDelay)
}

// wantFrame returns the next frame of the given kind from the stream of a holder. It fails t if the holder is lost
// first.
func wantFrame(t testing.TB, s *testcluster.Stream, event string) testcluster.Frame {
	t.Helper()
	f := s.Await(testenv.Timeout, event, "lost")
	if f.Event != event {
		t.Fatalf("%s\ngot %s, want %s", s.Response, f, event)
	}
	return f
}

// lastDeadline returns the deadline established by the last renewal. All frames after that renewal refer to the same
// instant, apart from the 0.1% that at_ms deducts from the time between them.
func lastDeadline(frames []testcluster.Frame) (last time.Time) {
	for _, f := range frames {
		if f.ValidFor == 0 {
			continue
		}
		if d := f.SafeDeadline(); f.Event != "jeopardy" || last.IsZero() || d.Before(last) {
			last = d
		}
	}
	return last
}

// TestHold_SidecarKilled_LastsForTTLAndResumes kills a sidecar through which three clients hold locks. One client
// does not reconnect, and its lock expires after the TTL. The other two resume on another sidecar and keep their
// tokens. One of them closes its stream, and its lock is freed only after the TTL because the first sidecar might
// still be holding it. The other releases, which frees its lock immediately.
func TestHold_SidecarKilled_LastsForTTLAndResumes(t *testing.T) {
	t.Parallel()
	attemptEachRaftRole(t, startThreeNodes, func(t *testing.T, try *attempt, g *testcluster.Cluster, lost *testcluster.Node) {
		ttl := try.scale(3 * time.Second)
		other, third := g.NodesExcept(lost)[0], g.NodesExcept(lost)[1]
		type place struct {
			path, lease string
			held        testcluster.Frame
			before      []testcluster.Frame
			stream      *testcluster.Stream
			waiting     *testcluster.Stream
		}
		places := map[string]*place{"away": {}, "gone on": {}, "returned": {}}
		i := 0
		for name, p := range places {
			p.path, p.lease = fmt.Sprint("/v1/locks/l", i), testLeaseID(i)
			i++
			p.stream = lost.Hold(p.path, "ttl", ttl.String(), "owner", name, "lease", p.lease).WantStarted(try)
			p.held = wantFrame(try, p.stream, "held")
			p.waiting = third.Hold(p.path, "ttl", "1h", "owner", "next").WantStarted(t)
		}
		lost.Kill()
		for name, p := range places {
			frames, err := p.stream.AwaitEnd(testenv.Timeout)
			if err == nil || hasEvent(frames, "lost") {
				try.Fatalf("%s: the stream of a killed sidecar closed with %v after %v", name, err, frames)
			}
			p.before = append([]testcluster.Frame{p.held}, frames...)
		}

		resume := func(name string) *testcluster.Stream {
			t.Helper()
			p := places[name]
			s := other.Hold(p.path, "ttl", ttl.String(), "owner", name, "lease", p.lease)
			s = wantResumed(t, try, s, p.waiting, p.before)
			if again := wantFrame(try, s, "held"); again.Token != p.held.Token || again.Lease != p.lease {
				t.Fatalf("%s: resumed as %s, held before as %s", name, again, p.held)
			}
			return s
		}
		goneOn, returned := resume("gone on"), resume("returned")
		goneOn.Close()
		next := places["away"].waiting.Await(ttl+testenv.Timeout, "held")
		wantAfterDeadline(t, "hold not resumed", lastDeadline(places["away"].before), next.ReceivedAt)
		places["gone on"].waiting.Await(ttl+testenv.Timeout, "held")

		lost.Start()
		lost.AwaitReady()
		// The first command opens the node's session and closes that of its previous incarnation.
		lost.Post("/v1/locks/its-first-command", "ttl", "5m").Want(t, 201)
		wantNotGranted(t, try, places["returned"].waiting, returned, places["returned"].before)
		wantHolder(try, lost, places["returned"].path[len("/v1/locks/"):], "returned", places["returned"].held.Token)
		term, released := highestTerm(g), time.Now()
		other.Delete(places["returned"].path, "lease", places["returned"].lease).Want(try, 200)
		next = places["returned"].waiting.Await(ttl+testenv.Timeout, "held")
		wantPrompt(t, g, term, released, next.ReceivedAt, "the grant after a resumed hold was released")
	})
}

// wantResumed is like [testcluster.Stream.WantStarted] for a holder that resumes after it has read the given frames. If its
// lease is gone, the test fails unless the waiter was granted the lock only after the holder's deadline.
func wantResumed(t *testing.T, try *attempt, holder, waiting *testcluster.Stream, read []testcluster.Frame) *testcluster.Stream {
	t.Helper()
	if holder.Body.Code == "lease_ended" {
		next := waiting.Await(testenv.Timeout, "held")
		wantAfterDeadline(t, holder.Response.String(), lastDeadline(read), next.ReceivedAt)
	}
	return holder.WantStarted(try)
}

// wantNotGranted checks that a holder, which has already read the given frames, has not lost its lock to a waiter. An
// expiry only ends the attempt, but a grant before the holder's deadline fails the test.
func wantNotGranted(t *testing.T, try *attempt, waiting, holder *testcluster.Stream, read []testcluster.Frame) {
	t.Helper()
	frames := slices.Concat(read, holder.TakeBufferedFrames())
	for _, f := range waiting.TakeBufferedFrames() {
		if f.Event == "held" {
			wantAfterDeadline(t, holder.Response.String(), lastDeadline(frames), f.ReceivedAt)
			try.Fatalf("the lock was granted to the waiter: %s", f)
		}
	}
	if hasEvent(frames, "lost") {
		try.Fatalf("the hold was lost: %v", frames)
	}
	holder.WantOpen()
}

func hasEvent(frames []testcluster.Frame, event string) bool {
	for _, f := range frames {
		if f.Event == event {
			return true
		}
	}
	return false
}

// TestDrain_QuorumLost_Exits stops all sidecars while a client holds a lock through one of them.
func TestDrain_QuorumLost_Exits(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3, "--drain-timeout", "10m")
	last := g.Nodes[2]
	last.Post("/v1/locks/job", "ttl", "10m").Want(t, 201)
	for _, n := range g.Nodes {
		n.Terminate()
	}
	for _, n := range g.Nodes {
		wantCleanExit(t, n)
	}
}

// TestDrain_OpenHolds_AreNotReleased gracefully stops a sidecar while a client holds a lock through it.
func TestDrain_OpenHolds_AreNotReleased(t *testing.T) {
	t.Parallel()
	start := func(t testing.TB) *testcluster.Cluster {
		t.Helper()
		return testcluster.Start(t, 3, "--drain-timeout", "2s")
	}
	attemptEachRaftRole(t, start, func(t *testing.T, try *attempt, g *testcluster.Cluster, stops *testcluster.Node) {
		ttl := try.scale(8 * time.Second)
		path, lease := "/v1/locks/job", testLeaseID(1)
		other, third := g.NodesExcept(stops)[0], g.NodesExcept(stops)[1]
		hold := stops.Hold(path, "ttl", ttl.String(), "owner", "worker", "lease", lease).WantStarted(try)
		held := wantFrame(try, hold, "held")
		stops.Hold("/v1/locks/other", "ttl", ttl.String(), "lease", testLeaseID(2)).WantStarted(try)
		waiting := third.Hold(path, "ttl", "1h", "owner", "next").WantStarted(t)

		asked := time.Now()
		stops.Terminate()
		frames, err := hold.AwaitEnd(testenv.Timeout)
		testcluster.WantEOF(t, err)
		if hasEvent(frames, "lost") || hasEvent(frames, "jeopardy") {
			try.Fatalf("a stopping sidecar alarmed its holder: %v", frames)
		}
		if took := time.Since(asked); took < 2*time.Second {
			t.Errorf("the stream of a holder closed %s after shutdown was requested, before its drain timeout", took)
		}
		frames = append([]testcluster.Frame{held}, frames...)
		if last := lastDeadline(frames); !last.After(time.Now()) {
			try.Fatalf("the last reported deadline had passed %s ago when the stream closed", time.Since(last))
		}
		again := other.Hold(path, "ttl", ttl.String(), "owner", "worker", "lease", lease)
		again = wantResumed(t, try, again, waiting, frames)
		if f := wantFrame(try, again, "held"); f.Token != held.Token {
			t.Errorf("resumed as %s, held before as %s", f, held)
		}
		wantCleanExit(t, stops)
		wantNotGranted(t, try, waiting, again, frames)
		wantHolder(try, other, "job", "worker", held.Token)
		// A close releases the lock again once the deadlines from the stopped sidecar have passed.
		testcluster.Eventually(try, ttl+testenv.Timeout, "the hold to be released on disconnect", func() error {
			if a := other.Get(path); len(a.Body.Holders) != 1 || a.Body.Holders[0].OnDisconnect != api.OnDisconnectRelease {
				return errors.New(a.String())
			}
			return nil
		})
		term, closed := highestTerm(g), time.Now()
		again.Close()
		next := waiting.Await(ttl+testenv.Timeout, "held")
		wantDisconnected(try, other, "job")
		wantPrompt(t, g, term, closed, next.ReceivedAt, "the grant after a hold that had moved was closed")
	})
}
