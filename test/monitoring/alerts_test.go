//go:build e2e

package monitoring_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// These tests look at pending alerts, which have the same labels as firing ones.

func TestAlerts_ClustersInOneJob_AreSeparatedByNamespace(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "prometheus")
	start := func() *testcluster.Cluster {
		return testcluster.Start(t, 1, "--ops-addr", "127.0.0.1:0", "--metrics-names", "mail")
	}
	shop, blog, unlabeled := start(), start(), start()
	p := startPrometheusForNamespaces(t, shop, "prometheus",
		map[string]*testcluster.Cluster{"shop": shop, "blog": blog, "": unlabeled})
	const path, lease = "/v1/elections/mail", "lease-0123456789-0123456789"
	for _, cluster := range []*testcluster.Cluster{shop, blog, unlabeled} {
		cluster.Nodes[0].Post(path, "ttl", "1h", "lease", lease).Want(t, 201)
	}
	p.await(`sum(sidelock_election_is_leader) == 3`, `count(count by (cluster_id) (sidelock_cluster_info)) == 3`)

	shop.Nodes[0].Delete(path, "lease", lease).Want(t, 200)
	unlabeled.Nodes[0].Kill()
	p.await(`ALERTS{alertname="SidelockElectionWithoutLeader", namespace="shop", name="mail"}`,
		`ALERTS{alertname="SidelockDown", namespace=""}`, `count(ALERTS{severity="critical"}) == 2`,
		`absent_over_time(ALERTS{alertname="SidelockMultipleClusters"}[1h])`)
}

func TestAlerts_UnjoinedNode_IsCriticalOnlyWithRoleProxy(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "prometheus")
	flags := []string{"--ops-addr", "127.0.0.1:0"}
	cluster := testcluster.Start(t, 1, flags...)
	neverStarted := cluster.AddNode("never-started")
	flags = slices.Concat(flags, testcluster.JoinArgs(neverStarted))
	cluster.Nodes = cluster.NodesExcept(neverStarted)
	cluster.AddNode("voter", slices.Concat(flags, []string{"--bootstrap-expect", "3"})...).Start()
	proxy := cluster.AddNode("proxy", slices.Concat(flags, []string{"--role", "proxy"})...)
	proxy.Start()
	p := startPrometheus(t, cluster, "prometheus")
	const critical = `ALERTS{alertname="SidelockNodeUnavailable", severity="critical"}`
	p.await(critical, `count(sidelock_raft_has_leader) == 3 and count(sidelock_raft_quorum_at_risk) == 1`)

	proxy.Kill()
	p.await(`absent(`+critical+`)`, `count(ALERTS{alertname="SidelockNodeUnavailable", severity="warning"}) == 1`)
}

func TestElectionMetric_UnlistedName_HasSeriesButNoCriticalAlert(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "prometheus")
	flags := []string{"--ops-addr", "127.0.0.1:0", "--peer-insecure"}
	cluster := testcluster.Start(t, 1, flags...)
	voter := cluster.Nodes[0]
	proxy := cluster.AddNode("proxy",
		slices.Concat(flags, testcluster.JoinArgs(voter), []string{"--role", "proxy", "--bootstrap-expect", "1"})...)
	proxy.Start()
	p := startPrometheus(t, cluster, "prometheus")
	cluster.AwaitReady()
	voter.Post("/v1/elections/billing", "ttl", "1h").Want(t, 201)
	proxy.Post("/v1/elections/billing", "ttl", "1h").Want(t, 201)
	const isLeader = `sidelock_election_is_leader{name="billing"}`
	p.await(isLeader+` == 1 unless on (instance) `+onProxy, isLeader+` == 0 and on (instance) `+onProxy,
		`max(sidelock_election_series_truncated) == 0`)

	// Only the standby's series remains. The second sample of an alert shows that all rules have seen the outage.
	voter.Kill()
	p.await(`count_over_time(ALERTS{alertname="SidelockTargetDown"}[1h]) >= 2`, `max(`+isLeader+`) == 0`,
		`absent_over_time(ALERTS{alertname="SidelockElectionWithoutLeader"}[1h])`)
}

func TestElectionMetric_WithAPIKeys_HasOnlyListedNames(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "prometheus")
	keys := filepath.Join(t.TempDir(), "keys.yaml")
	writeFile(t, keys, `keys: [{name: web, verbs: [read], prefixes: [web], sha256: `+strings.Repeat("a", 64)+`}]`)
	cluster := testcluster.NewUnstarted(t, 1,
		"--ops-addr", "127.0.0.1:0", "--api-auth-file", keys, "--metrics-names", "mail")
	node := cluster.Nodes[0]
	node.Start()
	p := startPrometheus(t, cluster, "prometheus")
	node.AwaitReady()
	for _, name := range []string{"billing", "mail"} {
		node.AdminRequest("POST", "/v1/elections/"+name, "ttl", "1h").Want(t, 201)
	}
	p.await(`sidelock_election_is_leader{name="mail"} == 1`, `absent({name="billing"})`)
}
