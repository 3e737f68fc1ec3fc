//go:build e2e

package conformance

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// startEntries returns a server list with one entry on host for each target. The entry that a client connects to first
// leads to the first target, and so on, so the client meets the targets in this order wherever it starts.
func startEntries(t *testing.T, host string, targets ...string) string {
	t.Helper()
	var entries []string
	var used atomic.Int64
	for range targets {
		l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		entries = append(entries, l.Addr().String())
		target := sync.OnceValue(func() string { return targets[used.Add(1)-1] })
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				go relayConnection(c, target())
			}
		}()
	}
	return strings.Join(entries, ",")
}

// relayConnection connects c to the address to, until either side closes its connection.
func relayConnection(c net.Conn, to string) {
	defer c.Close()
	upstream, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(upstream, c)
		_ = upstream.Close()
	}()
	_, _ = io.Copy(c, upstream)
}

// It takes three hung entries to outlast the timeout for outages in every client.
func TestFirstRequest_AllEntriesButOneHang_Succeeds(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			var healthy string
			var env []string
			if scheme == "https" {
				n := startTLSNode(t)
				healthy, env = n.API, []string{"SIDELOCK_API_KEY=" + tlsNodeAPIKey, n.caEnv}
			} else {
				healthy = testcluster.Start(t, 1).Nodes[0].API
			}
			unresponsive, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts, but nothing responds
			if err != nil {
				t.Fatal(err)
			}
			defer unresponsive.Close()
			hung := unresponsive.Addr().String()
			host, _, _ := net.SplitHostPort(healthy) // the certificate is valid only for this host
			startClient := func(l language) *program {
				return start(t, l, append(env, "SIDELOCK_SERVER="+startEntries(t, host, hung, hung, hung, healthy)))
			}

			var lockers, readers []*program
			for _, l := range languages(t) {
				locker, reader := startClient(l), startClient(l)
				locker.send("trylock", "try", locker.lockName("try"), longTTL)
				locker.send("lock", "no-wait", locker.lockName("no-wait"), 0, longTTL)
				reader.send("leader", "read", "any")
				lockers, readers = append(lockers, locker), append(readers, reader)
			}
			for i := range lockers {
				lockers[i].await("try", "acquired")
				lockers[i].await("no-wait", "acquired")
				readers[i].await("read", "leader")
			}
		})
	}
}

// A node that is cut off responds to keepalives, and takes the whole timeout for outages to reject a request.
func TestFirstRequest_TwoEntriesCutOff_Succeeds(t *testing.T) {
	t.Parallel()
	cluster := testcluster.StartWithLinks(t, 3)
	healthy := cluster.Leader()
	cutOff := cluster.NodesExcept(healthy)[0]
	startClient := func(l language) *program {
		list := startEntries(t, "127.0.0.1", cutOff.API, cutOff.API, healthy.API)
		return start(t, l, []string{"SIDELOCK_SERVER=" + list})
	}
	var holders, newcomers []*program
	for _, l := range languages(t) {
		p := startClient(l)
		p.acquire("old", p.lockName("old"), longTTL)
		holders, newcomers = append(holders, p), append(newcomers, startClient(l))
	}

	cluster.Links.Isolate(cutOff.Name)
	for i, p := range newcomers {
		p.send("trylock", "new", p.lockName("new"), longTTL)
		holders[i].send("finish", "old")
	}
	f := newFixture(t, nil, "", "http://"+healthy.API)
	for _, p := range holders {
		p.await("old", "done")
		if f.holderCount(p.lockName("old")) != 0 {
			t.Errorf("%s: the release returned before it had tried each entry", p.name)
		}
	}
	for _, p := range newcomers {
		p.await("new", "acquired")
	}
}

// The pipeline stays healthy, so only the rejected request itself can make the client try the other entry.
func TestFirstRequest_EntryRejectsValues_LoadsThroughAnother(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.API})
	rejecting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/values/") {
			writeProblem(w, http.StatusServiceUnavailable, "no_leader")
			return
		}
		_ = http.NewResponseController(w).EnableFullDuplex()
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(rejecting.Close)
	for _, l := range languages(t) {
		list := startEntries(t, "127.0.0.1", rejecting.Listener.Addr().String(), n.API)
		p := start(t, l, []string{"SIDELOCK_SERVER=" + list})
		p.acquire("a", p.lockName("value"), longTTL)
		p.send("load", "a")
		p.await("a", "loaded")
		p.finish("a")
	}
}

// Clients that choose at random fail this test with a probability of 16^-9, and the second one usually ends it.
func TestFirstRequest_NewClients_StartAtDifferentEntries(t *testing.T) {
	t.Parallel()
	const entryCount, maxClients = 16, 10
	for _, l := range languages(t) {
		t.Run(l.name, func(t *testing.T) {
			var first atomic.Pointer[string]
			var entries []string
			for range entryCount {
				server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					first.CompareAndSwap(nil, &r.Host)
					writeProblem(w, http.StatusForbidden, "forbidden")
				}))
				t.Cleanup(server.Close)
				entries = append(entries, server.URL)
			}
			used := map[string]bool{}
			for i := 0; i < maxClients && len(used) < 2; i++ {
				p := start(t, l, []string{"SIDELOCK_SERVER=" + strings.Join(entries, ",")})
				p.send("leader", "read", "any")
				p.await("read", "forbidden")
				used[*first.Swap(nil)] = true
			}
			if len(used) < 2 {
				t.Errorf("%d clients all started at %v", maxClients, used)
			}
		})
	}
}
