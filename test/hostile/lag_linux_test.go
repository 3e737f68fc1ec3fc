//go:build e2e && long

package hostile_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// busyCluster is a cluster in which the key web-0 overloads one voter.
type busyCluster struct {
	eventCluster    // sends requests to the writer
	busy            *testcluster.Node
	writer          *testcluster.Node // another voter
	mayCloseStreams bool              // a node may close a stale stream, so that its client resumes on a better replica
}

// One key keeps a follower busy, and writes through another node. If the follower cannot keep up with the log, the delay
// of its events grows for as long as the load lasts.
func TestCrowd_BusyFollower_OtherKeyGetsEventsInTime(t *testing.T) {
	for _, tt := range []struct {
		name   string
		crowds func(*busyCluster) []crowd
	}{
		{"large reads", (*busyCluster).largeReads},
		{"slow queries", (*busyCluster).slowQueries},
		{"renewals", (*busyCluster).renewals},
		{"value watchers", (*busyCluster).valueWatchers},
		{"probes", (*busyCluster).probes},
		{"pipelines", (*busyCluster).pipelines},
		{"slow commands", (*busyCluster).slowCommands},
		{"event streams", (*busyCluster).eventStreams},
		{"filtered streams", (*busyCluster).filteredStreams},
	} {
		t.Run(tt.name, func(t *testing.T) {
			cluster, follower, proxy := startClusterWithKeys(t)
			writer := cluster.Nodes[slices.IndexFunc(cluster.Nodes, func(n *testcluster.Node) bool { return n != follower })]
			c := &busyCluster{eventCluster: eventCluster{t, []*testcluster.Node{writer}}, busy: follower, writer: writer}
			c.checkUnderLoad(proxy, tt.crowds(c), 5*time.Second)
		})
	}
}

// The Raft leader never lags, so it throttles nothing, and its events do not have to wait for replication.
func TestCrowd_BusyStreamsOnLeader_OtherKeyGetsEventsInTime(t *testing.T) {
	cluster, follower, proxy := startClusterWithKeys(t)
	name := follower.AdminRequest("GET", "/v1/cluster").Body.RaftLeader.Name
	leader := cluster.Nodes[slices.IndexFunc(cluster.Nodes, func(n *testcluster.Node) bool { return n.Name == name })]
	c := &busyCluster{eventCluster: eventCluster{t, []*testcluster.Node{follower}}, busy: leader, writer: follower, mayCloseStreams: true}
	c.checkUnderLoad(proxy, []crowd{repeat(leader, heavyClients, get("/v1/events")), c.churn(16)}, time.Second)
}

// repeat returns clients of the key web-0 that keep sending a request on one connection each.
func repeat(n *testcluster.Node, clients int, request string) crowd {
	request = withKey("web-0", strings.Replace(request, connectionClose, "", 1))
	return crowd{Addr: n.API, Clients: clients, Request: request, Repeat: true}
}

func (c *busyCluster) largeWrites() crowd {
	return repeat(c.writer, 8, putValue("web.value", lease.MaxLockValueBytes))
}

// churn causes events, by acquiring and releasing locks.
func (c *busyCluster) churn(clients int) crowd {
	return repeat(c.writer, clients, pipeline(300, `"op":"hold","name":"web.churn.#","mode":"shared","wait":"0s"`)+
		chunk(300, `"op":"cancel","request_id":#`)+lastChunk)
}

// probes have no key, and do not wait for their responses.
func (c *busyCluster) probes() []crowd {
	requests := strings.Repeat(strings.Replace(get("/livez"), connectionClose, "", 1), 2000) + get("/livez")
	return []crowd{{Addr: c.busy.API, Clients: 1000, Request: requests}, c.largeWrites()}
}

// valueWatchers are blocking queries that return at once, with large responses.
func (c *busyCluster) valueWatchers() []crowd {
	c.send(1, "web-0", always(putValue("web.value", lease.MaxLockValueBytes)))
	return []crowd{repeat(c.busy, 1200, get("/v1/values/web.value?version=1&wait=1m&consistency=local")), c.largeWrites()}
}

func (c *busyCluster) largeReads() []crowd {
	c.send(1000, "web-0", numbered("/v1/locks/web.%d"+filler(200), "ttl=1h"))
	return []crowd{repeat(c.busy, 200, get("/v1/locks?prefix=web&page_size=1000&consistency=local")), c.largeWrites()}
}

// slowQueries scan thousands of leases, and have empty results.
func (c *busyCluster) slowQueries() []crowd {
	c.send(10_000, "web-0", numbered("/v1/locks/web.%d", "ttl=1h"))
	return []crowd{repeat(c.busy, 1200, get("/v1/leases?prefix=web.none&consistency=local")), c.largeWrites()}
}

func (c *busyCluster) createLargeLease() {
	c.send(1, "web-0", always(post("/v1/leases", "ttl=1h&lease="+largeLease)))
	c.send(lease.MaxClaimsPerLease, "web-0", numbered("/v1/locks/web.%d"+filler(240), "lease="+largeLease))
}

func (c *busyCluster) renewals() []crowd {
	c.createLargeLease()
	return []crowd{repeat(c.busy, 1300, put("/v1/leases/"+largeLease, "")), c.largeWrites()}
}

// pipelines send requests that the follower serves without waiting for the Raft leader.
func (c *busyCluster) pipelines() []crowd {
	return []crowd{repeat(c.busy, heavyClients, pipeline(2000, `"op":"keepalive"`)+lastChunk), c.largeWrites()}
}

// slowCommands each examine all claims of a large lease.
func (c *busyCluster) slowCommands() []crowd {
	c.createLargeLease()
	request := pipeline(250, `"op":"renew","name":"web.#`+filler(240)+`","lease":"`+largeLease+`"`) +
		chunk(250, `"op":"release","name":"web.other","lease":"`+largeLease+`"`) + lastChunk
	return []crowd{repeat(c.busy, heavyClients, request), repeat(c.writer, 8, request)}
}

func (c *busyCluster) eventStreams() []crowd {
	c.mayCloseStreams = true
	return []crowd{repeat(c.busy, heavyClients, get("/v1/events")), c.churn(2), c.largeWrites()}
}

// filteredStreams examine every event, and deliver none.
func (c *busyCluster) filteredStreams() []crowd {
	c.mayCloseStreams = true
	return []crowd{repeat(c.busy, heavyClients, get("/v1/events?prefix=web.none")), c.churn(2), c.largeWrites()}
}

// checkUnderLoad runs the crowds while the key pay renews a lease through the busy node, and watches its own grants.
// The limit on the delay of those events is enforced only with -timing.
func (c *busyCluster) checkUnderLoad(proxy *testcluster.Node, crowds []crowd, maxDelay time.Duration) {
	const (
		grants = 20 // one per second
		id     = "sl_explicit-lease-of-the-other-key-0"
	)
	t := c.t
	c.send(1, "pay", always(post("/v1/leases", "ttl=1h&lease="+id)))
	holder := &bystander{name: "renewal", addr: c.busy.API, request: withKey("pay", put("/v1/leases/"+id, ""))}
	streams := map[string]<-chan receivedEvent{"busy node": c.watch(c.busy), "proxy": c.watch(proxy)}
	for _, load := range crowds {
		c.wantAccepted(load)
	}
	for _, load := range crowds {
		startCrowds(t, []crowd{load}) // in one process, the readers would slow down the writers
	}
	var renewing sync.WaitGroup
	defer renewing.Wait()
	renewing.Go(func() { checkBystanders(t, []*bystander{holder}, grants*time.Second) })

	grantedAt := map[string]time.Time{}
	for i := range grants {
		<-time.After(time.Second)
		name := fmt.Sprint("pay.", i)
		c.send(1, "pay", always(post("/v1/locks/"+name, fmt.Sprintf("ttl=1h&lease=lease-%020d", i))))
		grantedAt[name] = time.Now()
	}
	for role, stream := range streams {
		var slowest time.Duration
		for range grants {
			event := c.next(stream)
			if event.Event == "state" {
				t.Fatalf("the %s skipped events, because a replica fell so far behind that it needed a snapshot", role)
			}
			slowest = max(slowest, event.at.Sub(grantedAt[event.Name]))
		}
		testenv.CheckDuration(t, "the slowest event on the "+role, slowest, maxDelay)
	}
}

// wantAccepted checks the start of the response to a crowd's request, because an invalid one would cause little load.
func (c *busyCluster) wantAccepted(load crowd) {
	conn := c.dial(c.busy, load.Request)
	defer conn.Close()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		c.t.Fatal(err)
	}
	line, _ := bufio.NewReader(resp.Body).ReadString('\n')
	if resp.StatusCode != http.StatusOK || strings.Contains(line, `"status":400`) {
		c.t.Fatalf("%.60q: status %d: %s", load.Request, resp.StatusCode, line)
	}
}

type receivedEvent struct {
	ID, Event, Name string
	at              time.Time
}

// watch returns the grants and states that the key pay receives from a node after its first state.
func (c *busyCluster) watch(n *testcluster.Node) <-chan receivedEvent {
	events := make(chan receivedEvent, 1000)
	query := ""
	stream := func() {
		req, _ := http.NewRequestWithContext(c.t.Context(), "GET", "http://"+n.API+"/v1/events"+query, nil)
		req.Header.Set("Authorization", "Bearer pay"+keySuffix)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return
		}
		defer resp.Body.Close()
		for in := json.NewDecoder(resp.Body); resp.StatusCode == http.StatusOK; {
			var event receivedEvent
			if in.Decode(&event) != nil {
				return
			}
			query = "?after=" + event.ID
			if event.Event == "granted" || event.Event == "state" {
				event.at = time.Now()
				events <- event
			}
		}
	}
	go func() {
		defer close(events)
		stream()
		for c.mayCloseStreams && c.t.Context().Err() == nil {
			<-time.After(checkInterval)
			stream()
		}
	}()
	c.next(events)
	return events
}

func (c *busyCluster) next(events <-chan receivedEvent) receivedEvent {
	select {
	case event, open := <-events:
		if open {
			return event
		}
		c.t.Fatal("the stream was closed")
	case <-time.After(testenv.Timeout):
		c.t.Fatal("timed out waiting for an event")
	}
	return receivedEvent{}
}
