//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func awaitResponse(t *testing.T, what string, c <-chan testcluster.Response) testcluster.Response {
	t.Helper()
	select {
	case a := <-c:
		return a
	case <-time.After(testenv.Timeout):
		t.Fatalf("%s got no response within %s", what, testenv.Timeout)
	}
	return testcluster.Response{}
}

// startStandbyWait sends a candidate's renewal with a wait. It returns once the renewal has been applied, which it
// detects by the value that the renewal sets.
func startStandbyWait(t *testing.T, n *testcluster.Node, path, lease, value string) <-chan testcluster.Response {
	t.Helper()
	c := n.DoAsync("PUT", path, "lease", lease, "wait", "1h", "value", value)
	testcluster.Eventually(t, testenv.Timeout, "the standby's value "+value, func() error {
		a := n.Get(path + "?page_size=1000")
		for _, candidate := range a.Body.Standbys {
			if candidate.Value == value {
				return nil
			}
		}
		return fmt.Errorf("%s", a)
	})
	return c
}

// TestLongPoll_StandbyElected_ReturnsImmediately checks that a waiting standby learns promptly that it has been
// elected, through any sidecar and across a Raft failover.
func TestLongPoll_StandbyElected_ReturnsImmediately(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	path := "/v1/elections/chief"
	leads := g.Nodes[0].Post(path, "ttl", "5m", "owner", "c0").Want(t, 201).Body
	for i, n := range g.Nodes {
		name := fmt.Sprint("c", i+1)
		standby := n.Post(path, "ttl", "5m", "owner", name).Want(t, 201).Body
		if standby.State != "standby" || standby.Position != 1 {
			t.Fatalf("%+v", standby)
		}
		waits := startStandbyWait(t, n, path, standby.Lease, name)
		select {
		case a := <-waits:
			t.Fatalf("long poll returned before anything changed: %s", a)
		case <-time.After(200 * time.Millisecond):
		}
		term, from := highestTerm(g), time.Now()
		g.Nodes[(i+1)%3].Delete(path, "lease", leads.Lease).Want(t, 200)
		a := awaitResponse(t, "the standby", waits).Want(t, 200)
		wantPrompt(t, g, term, from, a.ReceivedAt, "notifying a standby that it leads")
		if a.Body.State != "leading" || a.Body.Token <= leads.Token || a.Body.ValidFor <= 0 {
			t.Fatalf("%s", a)
		}
		leads = a.Body
		n.Head("/health/leader/chief").Want(t, 200)
		for _, other := range g.NodesExcept(n) {
			// A sidecar that renewed for the previous leader learns of the resignation when its replica applies it.
			testcluster.Eventually(t, testenv.Timeout, other.Name+" to say that none of its candidates leads", func() error {
				if a := other.Get("/health/leader/chief"); a.Status != 503 || a.Body.Code != "not_leader" {
					return fmt.Errorf("%s", a)
				}
				return nil
			})
		}
		g.Nodes[(i+2)%3].Put(path, "lease", leads.Lease).Want(t, 200)
	}

	// A wait that times out also gets a response. It is longer than the TTL here, because the sidecar keeps the lease
	// alive while the caller waits.
	runAttempts(t, func(t *testing.T, try *attempt) {
		ttl, wait := try.scale(time.Second), try.scale(2500*time.Millisecond)
		brief := g.Nodes[1].Post(path, "ttl", ttl.String(), "owner", "brief").Want(try, 201).Body
		defer g.Nodes[2].Delete(path, "lease", brief.Lease) // it may already have expired
		a := g.Nodes[1].Put(path, "lease", brief.Lease, "wait", wait.String()).Want(try, 200)
		if took := a.ReceivedAt.Sub(a.SentAt); a.Body.State != "standby" || took < wait {
			t.Errorf("after %s: %s", took, a)
		}
	})

	leader := g.Leader()
	follower, third := g.NodesExcept(leader)[0], g.NodesExcept(leader)[1]
	standby := follower.Post(path, "ttl", "5m", "owner", "last").Want(t, 201).Body
	waits := startStandbyWait(t, follower, path, standby.Lease, "last")
	leader.Kill()
	resigned := third.Delete(path, "lease", leads.Lease).Want(t, 200)
	a := awaitResponse(t, "the standby, after a change of Raft leader", waits).Want(t, 200)
	if a.Body.State != "leading" {
		t.Errorf("after the leader had resigned: %s", a)
	}
	testenv.CheckDuration(t, "the response after a failover", a.ReceivedAt.Sub(resigned.ReceivedAt), time.Second)
}

// TestLongPoll_WaitingCampaign_LeadsOrStaysStandby checks each way in which a campaign's wait ends: its time is up, its
// client leaves, or it is elected, here after a Raft failover.
func TestLongPoll_WaitingCampaign_LeadsOrStaysStandby(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	path := "/v1/elections/chief"
	raftLeader := g.Leader()
	n, other := g.NodesExcept(raftLeader)[0], g.NodesExcept(raftLeader)[1]
	awaitStandbys := func(want int) {
		t.Helper()
		testcluster.Eventually(t, testenv.Timeout, fmt.Sprint(want, " standbys"), func() error {
			if a := other.Get(path); a.Status != 200 || len(a.Body.Standbys) != want {
				return fmt.Errorf("%s", a)
			}
			return nil
		})
	}
	first := other.Post(path, "ttl", "5m", "wait", "1h").Want(t, 201).Body

	const wait = 500 * time.Millisecond
	brief := n.Post(path, "ttl", "5m", "wait", wait.String()).Want(t, 201)
	if took := brief.ReceivedAt.Sub(brief.SentAt); brief.Body.State != "standby" || took < wait {
		t.Fatalf("after %s: %s", took, brief)
	}
	n.Delete(path, "lease", brief.Body.Lease).Want(t, 200)

	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	n.DoAsyncContext(ctx, "POST", path, "ttl", "5m", "wait", "1h")
	awaitStandbys(1)
	elected := n.DoAsync("POST", path, "ttl", "5m", "wait", "1h")
	awaitStandbys(2)
	disconnect()
	awaitStandbys(1)

	raftLeader.Kill()
	other.Delete(path, "lease", first.Lease).Want(t, 200)
	a := awaitResponse(t, "the waiting campaign", elected).Want(t, 201)
	if a.Body.State != "leading" || a.Body.Token <= first.Token || a.Body.ValidFor <= 0 {
		t.Fatalf("after the leader had resigned: %s", a)
	}
	n.Head("/health/leader/chief").Want(t, 200)
	other.Head("/health/leader/chief").Want(t, 503)
}

// The client of the first request has received no lease ID, so nobody could resign that candidate.
func TestLongPoll_WaitingCampaignsNodeCrashes_RetryIsElected(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 1)
	n, path := g.Nodes[0], "/v1/elections/mail"
	first := n.Post(path, "owner", "web-0", "ttl", "1h").Want(t, 201).Body
	n.DoAsync("POST", path, "owner", "web-1", "ttl", "1h", "wait", "5m")
	testcluster.Eventually(t, testenv.Timeout, "the standby", func() error {
		if a := n.Get(path); len(a.Body.Standbys) != 1 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	n.Kill()
	n.Start()
	g.AwaitReady()
	n.Delete(path, "lease", first.Lease).Want(t, 200)
	retry := n.DoAsync("POST", path, "owner", "web-1-retry", "ttl", "1h", "wait", "5m")
	if a := awaitResponse(t, "the retry", retry).Want(t, 201); a.Body.State != "leading" {
		t.Errorf("the retry did not lead: %s", a)
	}
}

// longPollResult is what a client observed while long-polling a lock through one sidecar after another.
type longPollResult struct {
	owners []string // of the holders seen, in order
	err    error
}

func followByIndex(ctx context.Context, g *testcluster.Cluster, path string, first int, last string) (p longPollResult) {
	index := uint64(0)
	for i := first; ctx.Err() == nil; i++ {
		a := g.Nodes[i%len(g.Nodes)].Do(ctx, "GET", path, "index", fmt.Sprint(index), "wait", "1h")
		if a.Status != 200 {
			sleep(ctx, 20*time.Millisecond)
			continue
		}
		if a.Body.Index < index {
			p.err = fmt.Errorf("index %d after %d: %s", a.Body.Index, index, a)
			return p
		}
		index = a.Body.Index
		if len(a.Body.Holders) == 0 {
			continue
		}
		owner := a.Body.Holders[0].Owner
		if n := len(p.owners); n == 0 || p.owners[n-1] != owner {
			p.owners = append(p.owners, owner)
		}
		if owner == last {
			return p
		}
	}
	p.err = ctx.Err()
	return p
}

// TestLongPoll_AnySidecar_MissesNoChange checks that a client that polls with the index of its last response promptly
// sees the current state, regardless of which sidecar it uses and which node is the Raft leader.
func TestLongPoll_AnySidecar_MissesNoChange(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	path := "/v1/locks/job"

	// A change wakes all long polls, and a renewal wakes none.
	held := g.Nodes[0].Post(path, "ttl", "5m", "owner", "o0").Want(t, 201).Body
	now := g.Nodes[0].Get(path).Want(t, 200).Body.Index
	var polls []<-chan testcluster.Response
	for _, n := range g.Nodes {
		polls = append(polls, n.DoAsync("GET", path, "index", fmt.Sprint(now), "wait", "1h"))
	}
	g.Nodes[1].Put(path, "lease", held.Lease).Want(t, 200)
	select {
	case a := <-polls[0]:
		t.Errorf("a renewal woke the long poll: %s", a)
	case <-time.After(300 * time.Millisecond):
	}
	term, from := highestTerm(g), time.Now()
	g.Nodes[2].Delete(path, "lease", held.Lease).Want(t, 200)
	for i, c := range polls {
		a := awaitResponse(t, "a long poll", c).Want(t, 200)
		wantPrompt(t, g, term, from, a.ReceivedAt, "the response to a long poll at "+g.Nodes[i].Name)
		if a.Body.State != "free" || a.Body.Index <= now {
			t.Errorf("%s", a)
		}
	}
	now = g.Nodes[0].Get(path).Want(t, 200).Body.Index
	if a := g.Nodes[1].Get(path, "index", fmt.Sprint(now), "wait", "200ms").Want(t,
		200); a.ReceivedAt.Sub(a.SentAt) < 200*time.Millisecond || a.Body.Index != now {
		t.Errorf("unexpected response to a long poll that should have timed out: %s", a)
	}

	// Clients that switch sidecars on every poll still see the final holder.
	ctx, cancel := context.WithTimeout(t.Context(), 2*testenv.Timeout)
	defer cancel()
	results := make(chan longPollResult)
	const followers, changes = 6, 30
	last := fmt.Sprint("o", changes)
	for i := range followers {
		go func() { results <- followByIndex(ctx, g, path, i, last) }()
	}
	leader := g.Leader()
	alive := g.NodesExcept(leader)
	for i := 1; i <= changes; i++ {
		if i == changes/2 {
			leader.Kill()
		}
		n := alive[i%2]
		grant := n.Post(path, "ttl", "5m", "owner", fmt.Sprint("o", i), "wait", "20s").Want(t, 201).Body
		if i < changes {
			alive[(i+1)%2].Delete(path, "lease", grant.Lease).Want(t, 200)
		}
	}
	done := time.Now()
	for range followers {
		p := <-results
		if p.err != nil {
			t.Errorf("a watcher failed with %v after seeing %v", p.err, p.owners)
		}
		testenv.CheckDuration(t, "notifying a watcher about the last change", time.Since(done), 5*time.Second)
		before := 0
		for _, o := range p.owners {
			var n int
			if _, err := fmt.Sscanf(strings.TrimPrefix(o, "o"), "%d", &n); err != nil || n <= before {
				t.Errorf("holders out of order: %v", p.owners)
			}
			before = n
		}
	}
}
