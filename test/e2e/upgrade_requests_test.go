//go:build e2e && long

// This file has the requests with which TestPreviousRelease_RollingUpgradeAndRollback_KeepsEverything checks each step.

package e2e_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const keptName = "untouched"

// keptState is what the previous release has stored under keptName. It must outlast every step.
type keptState struct {
	lease                  string
	lockToken, leaderToken uint64
}

func createKeptState(t *testing.T, n *testcluster.Node) (k keptState) {
	t.Helper()
	runRound(t, n, keptName, 0, "round", "monday")
	k.lease = n.Post("/v1/leases", "owner", "batch", "ttl", "1h").Want(t, 201).Body.Lease
	k.lockToken = n.Post("/v1/locks/"+keptName, "lease", k.lease).Want(t, 201).Body.Token
	n.Put("/v1/values/"+keptName, "value", "row 4", "token", fmt.Sprint(k.lockToken)).Want(t, 200)
	k.leaderToken = n.Post("/v1/elections/"+keptName, "owner", "chief", "ttl", "1h").Want(t, 201).Body.Token
	n.Post("/v1/elections/"+keptName, "owner", "standby", "ttl", "1h").Want(t, 201)
	return k
}

func (k keptState) check(t *testing.T, n *testcluster.Node) {
	t.Helper()
	n.Put("/v1/leases/"+k.lease).Want(t, 200)
	wantHolder(t, n, keptName, "batch", k.lockToken)
	n.Post("/v1/locks/"+keptName, "round", "monday").Want(t, 409, "round_done")
	if a := n.Get("/v1/values/"+keptName).Want(t, 200); a.Body.Value != "row 4" {
		t.Errorf("the value has changed: %s", a)
	}
	a := n.Get("/v1/elections/"+keptName).Want(t, 200)
	if a.Body.Leader == nil || a.Body.Leader.Token != k.leaderToken || len(a.Body.Standbys) != 1 {
		t.Errorf("the election has changed: %s", a)
	}
}

// checkLevel2Rules sends the requests whose effect changes at feature level 2, and checks that the new rules apply only
// if they are enabled. A replica that applied them too early would diverge from those of the previous release.
func checkLevel2Rules(t *testing.T, n *testcluster.Node, name string, enabled bool) {
	t.Helper()
	check := func(a testcluster.Response, oldStatus, newStatus int) {
		t.Helper()
		if enabled {
			a.Want(t, newStatus)
		} else {
			a.Want(t, oldStatus)
		}
	}
	for i := range lease.MaxRetainedRounds + 1 {
		runRound(t, n, name+"-job", 0, hourlyRound(i)...)
	}
	check(n.Post("/v1/locks/"+name+"-job", hourlyRound(0)...), 201, 422)

	election, value := "/v1/elections/"+name, "/v1/values/"+name
	n.Put(value, "value", "while free").Want(t, 200)
	leader := n.Post(election, "ttl", "1h").Want(t, 201)
	check(n.Put(value, "value", "without a token"), 200, 409)
	check(n.Delete(value), 200, 409)

	// A waiting campaign is elected. Another one renews, and then its first request disconnects.
	elected := n.DoAsync("POST", election, "ttl", "1h", "wait", "1h")
	awaitStandbys(t, n, election, 1)
	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	standby := "the-lease-of-the-standby-of-" + name
	n.DoAsyncContext(ctx, "POST", election, "ttl", "1h", "wait", "1h", "lease", standby)
	awaitStandbys(t, n, election, 2)
	n.Put(election, "lease", standby).Want(t, 200)
	disconnect()
	n.Delete(election, "lease", leader.Body.Lease).Want(t, 200)
	if a := <-elected; a.Body.State != "leading" {
		t.Errorf("the waiting campaign was not elected: %s", a)
	}
	if enabled {
		n.Put(election, "lease", standby).Want(t, 200)
	} else {
		awaitStandbys(t, n, election, 0)
		// This campaign keeps waiting, so that the next snapshots show which deadline each release gives it.
		n.DoAsyncContext(t.Context(), "POST", election, "ttl", "1h", "wait", "1h")
		awaitStandbys(t, n, election, 1)
	}
}

func awaitStandbys(t *testing.T, n *testcluster.Node, election string, want int) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, fmt.Sprint(want, " standbys"), func() error {
		if a := n.Get(election); a.Status != 200 || len(a.Body.Standbys) != want {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
}

// checkWatcherResumes checks that a watcher can move between two nodes without missing an event or getting the state.
func checkWatcherResumes(t *testing.T, from, to *testcluster.Node, name string) {
	t.Helper()
	name += "-watched"
	watch := func(n *testcluster.Node) *testcluster.Stream {
		s := n.Events("prefix", name).WantStarted(t)
		s.Await(testenv.Timeout, "state")
		return s
	}
	defer watch(to).Close() // a proxy has events only while it has a watcher
	s := watch(from)
	defer s.Close()
	held := from.Post("/v1/locks/"+name, "ttl", "1h").Want(t, 201)
	id := s.Await(testenv.Timeout, "granted").ID
	from.Delete("/v1/locks/"+name, "lease", held.Body.Lease).Want(t, 200)
	if f := firstFrameAfter(t, to, id, name); f.Event != "released" {
		t.Errorf("a watcher that moves from %s to %s after %s got %s, want the release", from.Name, to.Name, id, f)
	}
}

// currentEventID returns the position of a new watcher.
func currentEventID(t *testing.T, n *testcluster.Node) string {
	t.Helper()
	s := n.Events("prefix", keptName).WantStarted(t)
	defer s.Close()
	return s.Await(testenv.Timeout, "state").ID
}

// firstFrameAfter resumes a stream of events, and returns its first frame that is a state, a grant or a release.
func firstFrameAfter(t *testing.T, n *testcluster.Node, id, prefix string) testcluster.Frame {
	t.Helper()
	s := n.Events("after", id, "prefix", prefix).WantStarted(t)
	defer s.Close()
	return s.Await(testenv.Timeout, "state", "granted", "released")
}
