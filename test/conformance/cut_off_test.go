//go:build e2e

package conformance

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// withHostsFile returns a command prefix that gives a program its own /etc/hosts.
func withHostsFile(t *testing.T, content string) []string {
	hosts := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(hosts, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	prefix := []string{"unshare", "--map-root-user", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts}
	if out, err := exec.Command(prefix[0], append(prefix[1:], "true")...).CombinedOutput(); err != nil {
		testenv.Unavailable(t, "cannot mount a private hosts file with unshare: %v %s", err, out)
	}
	return prefix
}

// queueBehindCompetitor has each program's tasks "waiter" and "standby" wait without a limit. The returned function frees
// their lock and election, and waits for both grants.
func (f *fixture) queueBehindCompetitor(programs []*program) (handOver func()) {
	f.t.Helper()
	var blocker api.LeaseGrant
	f.do(http.MethodPost, "/v1/leases", url.Values{"ttl": {"1h"}}, &blocker)
	for _, p := range programs {
		name := p.lockName("contended")
		f.do(http.MethodPost, "/v1/locks/"+name, url.Values{"lease": {blocker.Lease}}, new(any))
		f.do(http.MethodPost, "/v1/elections/"+name, url.Values{"lease": {blocker.Lease}, "value": {"competitor"}}, new(any))
		p.send("lock", "waiter", name, "-", longTTL)
		p.send("lead", "standby", name, longTTL, "value=standby")
		f.awaitQueueLength(name, 1)
		f.awaitElection(name, "competitor", 1)
		p.acquire("barrier", p.lockName("barrier"), longTTL) // its response follows the positions
		p.finish("barrier")                                  // a holder would move the connection for its own sake
	}
	return func() {
		f.t.Helper()
		f.do(http.MethodDelete, "/v1/leases/"+blocker.Lease, nil, new(any))
		for _, p := range programs {
			p.await("waiter", "acquired")
			p.await("standby", "acquired")
		}
	}
}

func (f *fixture) do(method, path string, params url.Values, result any) {
	f.t.Helper()
	if err := f.competitor.Do(f.t.Context(), method, path, params, result); err != nil {
		f.t.Fatal(err)
	}
}

func TestClient_NodeCutOff_WaitersMoveToAnotherAddress(t *testing.T) {
	t.Parallel()
	cluster := testcluster.StartWithLinks(t, 3, "--allow-host", "locks.test")
	cutOff, healthy := cluster.Nodes[0], cluster.Nodes[1]
	addrs := testcluster.FreeAddresses(t, 2)
	firstIP, port, _ := net.SplitHostPort(addrs[0])
	secondIP, _, _ := net.SplitHostPort(addrs[1])
	startProxy(t, "tcp", addrs[0], cutOff.API)
	prefix := withHostsFile(t, fmt.Sprintf("127.0.0.1 localhost\n%s locks.test\n%s locks.test\n", firstIP, secondIP))
	var programs []*program
	remote, env := languages(t), []string{"SIDELOCK_SERVER=http://locks.test:" + port, "RESOLV_MULTI=on"}
	for i := range remote {
		remote[i].command = slices.Concat(prefix, remote[i].command)
		programs = append(programs, start(t, remote[i], env))
	}
	f := newFixture(t, nil, "", "http://"+healthy.API)
	handOver := f.queueBehindCompetitor(programs)
	var newcomers []*program // connected, but with nothing that would make them move
	for _, l := range remote {
		p := start(t, l, env)
		p.acquire("connect", p.lockName("connect"), longTTL)
		p.finish("connect")
		newcomers = append(newcomers, p)
	}
	startProxy(t, "tcp", net.JoinHostPort(secondIP, port), healthy.API) // only now, so that all have chosen the first

	cluster.Links.Isolate(cutOff.Name)
	f.awaitConnectedClients(2 * len(programs))
	for _, p := range newcomers {
		p.send("lock", "new", p.lockName("new"), "-", longTTL)
	}
	for _, p := range newcomers {
		p.await("new", "acquired")
	}
	handOver()
}

// A wait that ends during the outage must not report the lock as held, because that is unknown.
func TestClient_OnlyNodeCutOff_WaitsOrReportsUnavailable(t *testing.T) {
	t.Parallel()
	const waitSeconds = 25 // the sidecar needs up to 7 s to report the outage
	cluster := testcluster.StartWithLinks(t, 3)
	programs := startAll(t, "http://"+cluster.Nodes[0].API)
	f := newFixture(t, nil, "", "http://"+cluster.Nodes[1].API)
	handOver := f.queueBehindCompetitor(programs)
	for _, p := range programs {
		p.send("lock", "impatient", p.lockName("contended"), waitSeconds, longTTL)
	}
	for _, p := range programs {
		f.awaitQueueLength(p.lockName("contended"), 2)
	}

	cluster.Links.Isolate(cluster.Nodes[0].Name)
	for _, p := range programs {
		p.await("impatient", "unavailable")
		p.wantCount("standby", "acquired", 0)
		p.wantCount("waiter", "acquired", 0)
	}
	cluster.Links.HealAll()
	handOver()
}
