package cli

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/cli/internal/supervisor"
	"github.com/sidelock/sidelock/server/config"
	"github.com/sidelock/sidelock/test/support/testenv"
	"golang.org/x/net/dns/dnsmessage"
)

// deadServer is an address at which nothing listens.
const deadServer = "http://127.0.0.1:1"

// serveCluster starts a healthy sidecar, and returns its URL. The pairs of strings are replaced in its status.
func serveCluster(t *testing.T, replacements ...string) string {
	s := newFakeSidecar(t)
	s.on("GET /v1/cluster", 200, strings.NewReplacer(replacements...).Replace(clusterJSON(leaderOne, "0", voterOne)))
	s.on("GET /v1/locks", 200, `{"locks":[],"next":null}`)
	return s.URL
}

func TestStatus_ServerList_ComparesEntries(t *testing.T) {
	t.Parallel()
	first, second := serveCluster(t), serveCluster(t)
	foreign := serveCluster(t, `"id":"c1"`, `"id":"c2"`)
	unjoined := serveCluster(t, `"id":"c1"`, `"id":null`)
	cutOff := serveCluster(t, healthyJSON, `{"state":"interrupted","message":"interrupted: no leader","available":false}`)
	for name, c := range map[string]struct {
		servers []string
		code    int
		want    []string
	}{
		"one cluster":    {[]string{first, second}, ExitOK, []string{"healthy: "}},
		"two clusters":   {[]string{deadServer, first, second, foreign}, ExitFailed, []string{first, "c1", foreign, "c2"}},
		"one is down":    {[]string{deadServer, first}, ExitDegraded, []string{"degraded: ", deadServer}},
		"one is new":     {[]string{first, unjoined}, ExitDegraded, []string{"degraded: ", unjoined}},
		"one is cut off": {[]string{cutOff, first}, ExitDegraded, []string{"degraded: ", cutOff, "no leader"}},
		"none grants":    {[]string{deadServer, cutOff}, ExitFailed, []string{"interrupted: ", deadServer}},
		"all are down":   {[]string{deadServer, "127.0.0.1:2"}, ExitFailed, []string{deadServer, "127.0.0.1:2"}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, output := range []string{"--output=json", ""} {
				out := invoke(t, []string{"SIDELOCK_SERVER=" + strings.Join(c.servers, ", ")}, strings.Fields("status "+output)...)
				if out.code != c.code || strings.Contains(out.stdout, "healthy: ") != (c.code == ExitOK) {
					t.Errorf("exit code %d, want %d\n%s%s", out.code, c.code, out.stdout, out.stderr)
				}
				mustContain(t, out.stdout+out.stderr, c.want...)
			}
		})
	}
}

func TestServerList_CommandForOneNode_IsRejected(t *testing.T) {
	t.Parallel()
	env := []string{"SIDELOCK_SERVER=" + serveCluster(t) + "," + serveCluster(t)}
	for _, command := range []string{"status --ready", "backup --stale", "limits --max-leases 1000", "member remove n1"} {
		out := invoke(t, env, strings.Fields(command)...)
		if out.code != ExitUsage {
			t.Errorf("%s: exit code %d, want %d: %s", command, out.code, ExitUsage, out.stderr)
		}
		mustContain(t, out.stderr, "SIDELOCK_SERVER", "list")
	}
}

func TestServerList_EntryIsDown_UsesAnother(t *testing.T) {
	t.Parallel()
	k := newAuthSidecar(t, true)
	list := "127.0.0.1:1, " + strings.TrimPrefix(k.URL, "https://")
	env := []string{"SIDELOCK_SERVER=" + list, "SIDELOCK_API_KEY=" + testKey, "SIDELOCK_API_CA=" + writeCAFile(t, k)}
	for _, command := range []string{"locks", "force-release nightly --token 42 --message stuck"} {
		if out := invoke(t, env, strings.Fields(command)...); out.code != ExitOK {
			t.Errorf("%s: exit code %d: %s", command, out.code, out.stderr)
		}
	}
}

// nodeState is how a node of [serveNodes] behaves.
type nodeState int

const (
	nodeHealthy  nodeState = iota
	nodeCutOff             // knows no Raft leader, and has an old lock in its replica
	nodeStopping           // is unavailable although it knows the Raft leader
	nodeFrozen
)

// serveNodes starts a node for each state, and returns a value for --server: a list or one DNS name, which also has a dead
// address. The client picks addresses at random, so the nodes take on the states in the order in which they are contacted.
func serveNodes(t *testing.T, useDNS bool, states ...nodeState) string {
	var mu sync.Mutex
	var contacted []net.Addr
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		addr := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		mu.Lock()
		i := slices.IndexFunc(contacted, func(a net.Addr) bool { return a.String() == addr.String() })
		if i < 0 {
			i, contacted = len(contacted), append(contacted, addr)
		}
		mu.Unlock()
		respondAsNode(w, r, states[i])
	})
	prefix, port := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256)), "0"
	var urls, labels []string
	for i := range len(states) + 1 {
		ip := prefix + strconv.Itoa(i+1)
		if i < len(states) {
			l, err := net.Listen("tcp", net.JoinHostPort(ip, port))
			if errors.Is(err, syscall.EADDRNOTAVAIL) {
				testenv.Unavailable(t, "this system has only one loopback address")
			} else if err != nil {
				t.Fatal(err)
			}
			_, port, _ = net.SplitHostPort(l.Addr().String())
			server := &httptest.Server{Listener: l, Config: &http.Server{Handler: handler}}
			server.Start()
			t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
		}
		urls, labels = append(urls, "http://"+ip+":"+port), append(labels, strings.ReplaceAll(ip, ".", "-"))
	}
	if useDNS {
		return "http://" + strings.Join(labels, ".") + ".test:" + port
	}
	return strings.Join(urls, ",")
}

// respondAsNode serves the lock "current" from the cluster, and the lock "outdated" from an unavailable node's replica.
func respondAsNode(w http.ResponseWriter, r *http.Request, state nodeState) {
	const unavailableJSON = `{"state":"unavailable","message":"unavailable: no majority","available":false}`
	cluster, lock := clusterJSON(leaderOne, "0", voterOne), "current"
	if state != nodeHealthy {
		cluster, lock = strings.Replace(cluster, healthyJSON, unavailableJSON, 1), "outdated"
	}
	switch path := r.URL.Path; {
	case state == nodeFrozen:
		<-r.Context().Done()
	case path == "/v1/cluster":
		respond(w, 200, cluster)
	case path == "/v1/cluster/leader" && state != nodeCutOff:
		respond(w, 200, `{"raft_leader":`+leaderOne+`,"term":3}`)
	case state != nodeHealthy && r.URL.Query().Get("consistency") != "local":
		respond(w, 503, `{"code":"no_leader","title":"No Raft leader","status":503}`)
	case path == "/readyz":
		respond(w, 200, `{"ready":true}`)
	default:
		respond(w, 200, `{"locks":[`+strings.ReplaceAll(nightlyHeld, "nightly", lock)+`],"next":null}`)
	}
}

// dialFakeDNS connects to a DNS server that resolves 127-0-0-1.127-0-0-2.test to those two addresses, and knows only
// names of that form.
func dialFakeDNS(context.Context, string, string) (net.Conn, error) {
	conn, server := net.Pipe()
	go func() {
		defer server.Close()
		const lengthBytes = 2
		var m dnsmessage.Message
		query := make([]byte, 1024)
		if n, err := server.Read(query); err != nil || m.Unpack(query[lengthBytes:n]) != nil {
			return
		}
		m.Response, m.Authoritative = true, true
		q := m.Questions[0]
		for label := range strings.SplitSeq(q.Name.String(), ".") {
			if ip, err := netip.ParseAddr(strings.ReplaceAll(label, "-", ".")); err == nil && q.Type == dnsmessage.TypeA {
				m.Answers = append(m.Answers, dnsmessage.Resource{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
					Body:   &dnsmessage.AResource{A: ip.As4()},
				})
			}
		}
		if response, err := m.Pack(); err == nil { // after a failed write, the lookup fails
			_, _ = server.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
		}
	}()
	return conn, nil
}

func TestSeveralAddresses_ShowLocalViewOnlyIfNoneIsAvailable(t *testing.T) {
	t.Parallel()
	const label = "showing the sidecar's last known state"
	for name, states := range map[string][]nodeState{
		"cut off":             {nodeCutOff, nodeCutOff, nodeHealthy},
		"stopping":            {nodeStopping, nodeHealthy},
		"frozen":              {nodeFrozen, nodeFrozen, nodeHealthy},
		"cut off and frozen":  {nodeCutOff, nodeFrozen, nodeHealthy},
		"all cut off":         {nodeCutOff, nodeCutOff},
		"none is available":   {nodeFrozen, nodeCutOff, nodeFrozen},
		"stopping, no quorum": {nodeCutOff, nodeStopping},
	} {
		type result struct {
			code int
			text string
		}
		results := map[string]result{
			"locks":                     {ExitOK, "current"},
			"locks --output json":       {ExitOK, "current"},
			"member list --output json": {ExitOK, "all is well"},
		}
		if !slices.Contains(states, nodeHealthy) {
			results = map[string]result{"locks": {ExitOK, label}, "member list --output json": {ExitOK, "no majority"}}
			if !slices.Contains(states, nodeFrozen) { // which would take the client's full timeout
				results["locks --output json"] = result{ExitFailed, "no_leader"}
			}
		}
		for command, want := range results {
			for _, useDNS := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/dns=%t", name, command, useDNS), func(t *testing.T) {
					t.Parallel()
					// If the machine is too slow for the timeout, the test tries a longer one.
					host := newFakeHost()
					for host.timeoutOverride = 2 * testRetryTimeout; ; host.timeoutOverride *= 4 {
						env := []string{"SIDELOCK_SERVER=" + serveNodes(t, useDNS, states...)}
						out := invokeOnHost(t, host, env, strings.Fields(command)...)
						text := out.stdout + out.stderr
						if out.code == want.code && strings.Contains(text, want.text) &&
							strings.Contains(text, "outdated") == (want.text == label) &&
							strings.Contains(text, label) == (want.text == label) {
							return
						}
						if host.timeoutOverride > testTimeout/16 {
							t.Fatalf("exit code %d, want %d and %q:\n%s", out.code, want.code, want.text, text)
						}
					}
				})
			}
		}
	}
}

// slowGrant is a grant whose release succeeds after a delay, as it does when the client has to fail over.
type slowGrant struct {
	grant
	delay    time.Duration
	released bool
}

func (g *slowGrant) ReleaseStalled(ctx context.Context) error { return g.Release(ctx) }

func (g *slowGrant) Release(ctx context.Context) error {
	select {
	case <-time.After(g.delay):
		g.released = true
	case <-ctx.Done():
	}
	return ctx.Err()
}

func TestRelease_SeveralAddresses_LeavesTimeToTryEach(t *testing.T) {
	t.Parallel()
	const addresses, attemptTimeout = 7, 2500 * time.Millisecond
	for _, tt := range []struct {
		signaled     bool
		failed       time.Duration // addresses
		wantReleased bool
	}{
		{false, addresses - 1, true},
		{true, addresses / 2, true},
		{true, addresses - 1, false}, // whoever sent the signal is waiting
	} {
		synctest.Test(t, func(t *testing.T) {
			inv := &invocation{stderr: io.Discard, serverURL: strings.Repeat(deadServer+",", addresses-1) + deadServer}
			h := &holdRunner{invocation: inv, progress: newProgressReporter(inv, nil), names: []string{"nightly"}}
			defer h.progress.out.Flush()
			g := &slowGrant{delay: tt.failed * attemptTimeout}
			if h.release(g, supervisor.Result{StopRequested: tt.signaled}); g.released != tt.wantReleased {
				t.Errorf("%+v: released is %t", tt, g.released)
			}
		})
	}
}

func TestServerList_APIKeyInPlainText_WarnsOnceForEachRemoteEntry(t *testing.T) {
	t.Parallel()
	out := invoke(t, []string{"SIDELOCK_API_KEY=" + testKey}, "status", "--server", serveCluster(t)+",http://0.0.0.0:1")
	if n := strings.Count(out.stderr, "plain text"); n != 1 {
		t.Errorf("got %d warnings: %s", n, out.stderr)
	}
}

func TestAdminSocket_URLSyntaxInDataDir_IsEscaped(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "a,b#%") // t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := newFakeSidecar(t)
	s.on("GET /v1/cluster", 200, clusterJSON(leaderOne, "0", voterOne))
	s.on("PUT /v1/cluster/limits", 200, `{"max_leases":1000}`)
	s.listenUnix(t, filepath.Join(dir, config.AdminSocketName))
	if out := invoke(t, nil, "limits", "--max-leases", "1000", "--data-dir", dir); out.code != ExitOK {
		t.Errorf("exit code %d: %s", out.code, out.stderr)
	}
}
