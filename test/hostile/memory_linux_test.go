//go:build e2e && long

package hostile_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const (
	crowdDuration = 10 * time.Second
	// maxDelayByCrowd applies to a renewal of another key on a new connection. It is enforced only with -timing.
	maxDelayByCrowd = 2 * time.Second

	// The memory settings for an API with TLS. The Helm chart allows more, for a second key with many holds.
	goMemLimitEnvWithTLS = "GOMEMLIMIT=268MiB"
	memoryLimitWithTLS   = 384 << 20
)

func TestCrowd_ProxiesRenewLargeLease_LeaderMemoryIsBounded(t *testing.T) {
	n := startSharedNode(t, false)
	n.createLargeLease()
	var crowds []crowd
	for _, name := range testcluster.NumberedNames("proxy", 24) {
		proxy := n.cluster.AddNode(name, n.flags...)
		proxy.Start(append(testcluster.JoinArgs(n.Node), "--role", "proxy", "--bootstrap-expect", "1")...)
		proxy.AwaitReady()
		crowds = append(crowds, crowd{Addr: proxy.API, Clients: 144, Request: put("/v1/leases/"+largeLease, ""), Repeat: true})
	}
	n.checkUnderLoad(150<<20, crowds...)
}

func TestCrowd_FullStateAndAllConnections_MemoryIsBounded(t *testing.T) {
	for _, tt := range []struct {
		name                   string
		useTLS                 bool
		headerBytes, bodyBytes int
		maxMemory              int64
	}{
		{"large headers", false, 14000, 0, 215 << 20},
		{"small headers", false, 3500, 13000, memoryLimit},
		{"large TLS records", true, 3500, 13000, memoryLimitWithTLS},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := startSharedNode(t, tt.useTLS)
			const standby = "lease-of-a-standby-that-polls"
			n.send("web-0", "POST", "/v1/elections/web.e", "ttl=1h&metadata.k="+filler(lease.MaxMetadataBytes-1))
			n.send("web-0", "POST", "/v1/elections/web.e", "ttl=1h&lease="+standby)
			n.fillState()
			// A standby's long poll is essential, so it is served even above the key's share.
			poll := put("/v1/elections/web.e?wait=5m", `{"lease":"`+standby+`"`+strings.Repeat(" ", tt.bodyBytes)+"}")
			stalled := pipeline(20, `"op":"hold","name":"web.1","wait":"0s"`) + "ffff\r\n" + filler(16000)
			pad := func(request string) string {
				return strings.Replace(request, "\r\n", "\r\nX-Padding: "+filler(tt.headerBytes)+"\r\n", 1)
			}
			n.checkUnderLoad(tt.maxMemory,
				crowd{Addr: n.API, TLS: tt.useTLS, Clients: 660, Request: pad(stalled), Stall: true},
				crowd{Addr: n.API, TLS: tt.useTLS, Clients: 1300, Request: pad(poll), Repeat: true})
		})
	}
}

func TestCrowd_ConnectionFlood_OtherKeyConnects(t *testing.T) {
	n := startSharedNode(t, false)
	n.checkUnderLoad(160<<20, crowd{Addr: n.API, Clients: 5000, Request: get("/v1/locks/web.a")})
}

func TestCrowd_DeepAndWideJSON_MemoryIsBounded(t *testing.T) {
	n := startSharedNode(t, false)
	var crowds []crowd
	for _, value := range []string{strings.Repeat("[", 2000) + strings.Repeat("]", 2000), "[" + strings.Repeat("{},", 1300) + "{}]"} {
		for _, request := range []string{
			strings.Replace(post("/v1/locks/web.a", `{"metadata":`+value+"}"), "x-www-form-urlencoded", "json", 1),
			pipeline(4, `"op":"hold","metadata":`+value) + lastChunk,
		} {
			crowds = append(crowds, crowd{Addr: n.API, Clients: 460, Request: request, Repeat: true})
		}
	}
	n.checkUnderLoad(180<<20, crowds...)
}

// sharedNode is a voter of a cluster with the keys of authFile.
type sharedNode struct {
	*testcluster.Node
	t       *testing.T
	cluster *testcluster.Cluster
	flags   []string
	url     string
	client  http.Client
}

func startSharedNode(t *testing.T, useTLS bool) *sharedNode {
	write := func(content []byte) string {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	n := &sharedNode{t: t, url: "http://"}
	n.flags = []string{"--api-auth-file", write([]byte(authFile)), "--peer-insecure", testcluster.StableLeaderFlag}
	env := goMemLimitEnv
	if useTLS {
		env = goMemLimitEnvWithTLS
		cert, key := testca.New(t).IssueServerCert(t)
		n.flags = append(n.flags, "--api-tls-cert", write(cert), "--api-tls-key", write(key))
		n.url = "https://"
	}
	n.cluster = testcluster.NewEmptyCluster(t)
	n.Node = n.cluster.AddNode("n1", n.flags...)
	n.Env = []string{env}
	n.Start("--bootstrap-expect", "1")
	n.url += n.API
	n.connect()
	return n
}

// connect sets up the client, and waits until the node is ready.
func (n *sharedNode) connect() {
	n.client.Timeout = testenv.Timeout
	n.client.Transport = &http.Transport{TLSClientConfig: crowdTLS, MaxIdleConnsPerHost: 64}
	n.t.Cleanup(n.client.CloseIdleConnections)
	n.send("pay", "GET", "/readyz", "")
}

// send retries a request until it succeeds.
func (n *sharedNode) send(key, method, path, form string) {
	for start := time.Now(); !n.t.Failed(); <-time.After(checkInterval) {
		req, _ := http.NewRequest(method, n.url+path, strings.NewReader(form))
		req.Header.Set("Authorization", "Bearer "+key+keySuffix)
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		var body []byte
		resp, err := n.client.Do(req)
		if err == nil {
			body, err = io.ReadAll(resp.Body)
			resp.Body.Close()
		}
		if err == nil && resp.StatusCode < 300 {
			return
		}
		if time.Since(start) > testenv.Timeout {
			n.t.Errorf("%s %s: %v %s", method, path, err, body)
		}
	}
}

func (n *sharedNode) createLargeLease() {
	n.send("web-0", "POST", "/v1/leases", "ttl=1h&lease="+largeLease)
	for i := range lease.MaxClaimsPerLease {
		n.send("web-0", "POST", fmt.Sprint("/v1/locks/web.", i, filler(245)), "lease="+largeLease)
	}
}

// fillState fills the cluster nearly to its limits, which takes two keys.
func (n *sharedNode) fillState() {
	const clients = 64
	var wg sync.WaitGroup
	for c := range clients {
		wg.Go(func() {
			for i := c; i < 33_000; i += clients {
				n.send(fmt.Sprint("web-", c%2), "POST", fmt.Sprint("/v1/locks/web.", i), "ttl=1h&metadata.k="+filler(400))
			}
		})
	}
	wg.Wait()
	for i := range 180 {
		n.send("web-0", "PUT", fmt.Sprint("/v1/values/web.value.", i), "value="+filler(lease.MaxLockValueBytes))
	}
}

// checkUnderLoad runs the crowds with one key and keep-alive, while another key renews a lease on ever new connections.
func (n *sharedNode) checkUnderLoad(maxMemory int64, crowds ...crowd) {
	const id = "sl_explicit-lease-of-the-other-key-0"
	n.send("pay", "POST", "/v1/leases", "ttl=1h&lease="+id)
	for i := range crowds {
		crowds[i].Request = withKey("web-0", strings.Replace(crowds[i].Request, connectionClose, "", 1))
	}
	startCrowds(n.t, crowds)
	var slowest time.Duration
	for start := time.Now(); time.Since(start) < crowdDuration; <-time.After(checkInterval) {
		n.client.CloseIdleConnections()
		sent := time.Now()
		n.send("pay", "PUT", "/v1/leases/"+id, "")
		slowest = max(slowest, time.Since(sent))
	}
	testenv.CheckDuration(n.t, "renewal of another key", slowest, maxDelayByCrowd)
	peak := n.PeakMemory()
	n.t.Logf("peak memory: %d MiB; slowest renewal: %d ms", peak>>20, slowest.Milliseconds())
	if peak > maxMemory {
		n.t.Errorf("the node took %d MiB, want at most %d", peak>>20, maxMemory>>20)
	}
}
