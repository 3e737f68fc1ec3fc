//go:build e2e

package hostile_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// The keys web-0 and web-1 attack together. The key pay belongs to the bystanders.
const authFile = `keys:
  - {name: web-0, key: web-0` + keySuffix + `, verbs: [read, write], prefixes: [web]}
  - {name: web-1, key: web-1` + keySuffix + `, verbs: [read, write], prefixes: [web]}
  - {name: pay, key: pay` + keySuffix + `, verbs: [read, write], prefixes: [pay]}
`

const (
	keySuffix  = "-test-key-7c1e9a40d5b38f62e07a"
	largeLease = lease.ExplicitIDPrefix + "lease-with-many-long-names"
)

// keyCatalog lists the attacks of two API keys. Half of the clients use a follower, and half use a proxy.
var keyCatalog = []behavior{
	{"large reads", overLimitClients, false, withWebKeys(get("/v1/elections/web.e?page_size=1000"),
		get("/v1/elections/web.e?page_size=1000&index=1&wait=1h")), readAll},
	{"large reads that are abandoned", heavyClients, false, withWebKeys(get("/v1/elections/web.e?page_size=1000")), disconnect},
	{"lists of values and backups that are read slowly", heavyClients, false,
		withWebKeys(get("/v1/values?page_size=1000"), get("/v1/backup")), readSlowly},
	{"proxied events", overLimitClients, false, withWebKeys(get("/v1/events")), readAll},
	{"renewals of a large lease", overLimitClients, false, withWebKeys(put("/v1/leases/"+largeLease, "")), readAll},
	{"values, some without their last byte", overLimitClients, false,
		withWebKeys(putValue("web.x", 2000), trimLast(putValue("web.x", 5000), 1)), readAll},
}

func putValue(name string, size int) string { return put("/v1/values/"+name, "value="+filler(size)) }

func withKey(name, request string) string {
	return strings.Replace(request, "\r\n", "\r\nAuthorization: Bearer "+name+keySuffix+"\r\n", 1)
}

// withWebKeys returns a generator that sends each of the requests with both keys to both attacked nodes.
func withWebKeys(requests ...string) func(int) string {
	return func(n int) string { return withKey(fmt.Sprint("web-", n/2%2), requests[n/4%len(requests)]) }
}

func TestKeyCatalog_ThroughFollowerAndProxy_OtherKeyIsServed(t *testing.T) {
	cluster, follower, proxy := startClusterWithKeys(t)
	createLargeData(t, follower)
	var holds []*testcluster.Stream
	var all []*bystander
	for _, n := range []*testcluster.Node{follower, proxy} {
		lock := "/v1/locks/pay." + n.Name
		header := http.Header{"Authorization": {"Bearer pay" + keySuffix}}
		hold := n.OpenStream("POST", lock+"/hold", header, "ttl", bystanderTTL()).WantStarted(t)
		holds = append(holds, hold)
		for name, request := range map[string]string{
			"renewal":     put(lock, "lease="+hold.Await(testenv.Timeout, "held").Lease),
			"long poll":   get(lock + "?index=1&wait=1s"),
			"large list":  get("/v1/values?prefix=pay"),
			"large write": putValue("pay.state", 5000),
		} {
			all = append(all, &bystander{name: name + " through " + n.Name, addr: n.API, request: withKey("pay", request),
				renews: name == "renewal"})
		}
	}
	duration := max(*attackDuration, 3*time.Second) // longer than a request waits for a budget
	runCatalog(t, cluster, keyCatalog, all, holds, duration, func(*behavior) []string { return []string{follower.API, proxy.API} })
}

func startClusterWithKeys(t *testing.T) (cluster *testcluster.Cluster, follower, proxy *testcluster.Node) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keys.yaml")
	if err := os.WriteFile(file, []byte(authFile), 0o600); err != nil {
		t.Fatal(err)
	}
	flags := []string{"--api-auth-file", file, "--peer-insecure"}
	cluster = testcluster.NewUnstarted(t, 3, flags...)
	flags = append(flags, "--role", "proxy", "--bootstrap-expect", "3")
	proxy = cluster.AddNode("proxy", append(testcluster.JoinArgs(cluster.Nodes...), flags...)...)
	for _, n := range cluster.Nodes {
		n.Env = []string{goMemLimitEnv}
		n.Start()
	}
	for _, n := range cluster.Nodes {
		n.AwaitReady()
	}
	follower = cluster.Nodes[0]
	if leader := follower.AdminRequest("GET", "/v1/cluster").Body.RaftLeader; leader != nil && leader.Name == follower.Name {
		follower = cluster.Nodes[1]
	}
	return cluster, follower, proxy
}

// createLargeData creates what keyCatalog and its bystanders read.
func createLargeData(t *testing.T, n *testcluster.Node) {
	t.Helper()
	send := func(count int, key string, request func(int) string) {
		for i := range count {
			client := bystander{addr: n.API, request: withKey(key, request(i))}
			if _, err := client.retryUntilSuccess(); err != nil {
				t.Fatal(err)
			}
		}
	}
	send(4, "pay", func(i int) string { return putValue(fmt.Sprint("pay.", i), lease.MaxLockValueBytes) })
	send(100, "web-0", func(i int) string { return putValue(fmt.Sprint("web.", i), lease.MaxLockValueBytes) })
	send(65, "web-0", always(post("/v1/elections/web.e", "ttl=1h&metadata.k="+filler(lease.MaxMetadataBytes-1))))
	send(1, "web-0", always(post("/v1/leases", "ttl=1h&lease="+largeLease)))
	send(lease.MaxClaimsPerLease, "web-0", numbered("/v1/locks/web.%d"+filler(240), "lease="+largeLease))
}
