//go:build e2e

package monitoring_test

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const dashboardFile = "../../deploy/grafana/sidelock.json"

// TestDashboardAndAlerts_UseExistingSeries has Prometheus scrape three sidecars during a Raft election and under
// load. Every dashboard query must return data, and the metrics must reflect what happened.
func TestDashboardAndAlerts_UseExistingSeries(t *testing.T) {
	t.Parallel()
	const program = "prometheus"
	testenv.Require(t, program)
	queries := dashboardQueries(t)
	cluster := testcluster.Start(t, 3, slices.Concat(peerTLSArgs(t), []string{
		"--ops-addr", "127.0.0.1:0", "--metrics-names", "deploy-waited,deploy-forgotten,deploy-queue,chief,mail"})...)
	p := startPrometheus(t, cluster, program)
	testcluster.Eventually(t, testenv.Timeout, "the first scrapes", func() error {
		return p.checkHasData(`count(sidelock_raft_term) == 3`)
	})
	forceElection(t, cluster)

	queries = append(queries,
		`max(changes(sidelock_raft_term[1h])) > 0`,
		`count(sidelock_role{role="voter"} == 1) == 3`,
		`sum(increase(sidelock_grants_ended_total{reason="expired"}[1m])) > 0`,
		`sum(increase(sidelock_grants_ended_total{reason="released"}[1m])) > 0`,
		`sum(increase(sidelock_grants_total{kind="election"}[1m])) > 0`,
		`sum(increase(sidelock_grants_total{name="deploy-waited"}[1m])) > 0`,
		`sum(increase(sidelock_grants_ended_total{name="deploy-forgotten", reason="expired"}[1m])) > 0`,
		`max(sidelock_resource_waiters{name="deploy-queue"}) == 1`, `count(sidelock_resource_holders{kind="election", name="chief"}) == 3`,
		`sum(sidelock_holds{state="holding"}) == 1`, `sum(sidelock_holds{state="waiting"}) == 1`, `sum(sidelock_streams) == 2`,
		`max(sidelock_leases) / max(sidelock_leases_limit) > 0`, `max(sidelock_state_bytes) / max(sidelock_state_limit_bytes) > 0`,
		`min(sidelock_filesystem_size_bytes - sidelock_filesystem_free_bytes) > 0`,
		`max(sidelock_round_overdue_seconds{name="nightly"}) == 0`,
		`max(sidelock_replica_staleness_seconds) < 5`, `min(sidelock_ready) == 1`,
		`count(sidelock_raft_quorum_at_risk == 0) == 3`)
	load := newLoadGenerator(t, cluster)
	for deadline := time.Now().Add(testenv.Timeout); len(queries) > 0; {
		load.runIteration()
		queries = slices.DeleteFunc(queries, func(query string) bool { return p.checkHasData(query) == nil })
		if time.Now().After(deadline) {
			for _, query := range queries {
				t.Error(p.checkHasData(query))
			}
			break
		}
	}
	p.wantAlerts()
}

type dashboardPanel struct {
	Type, Title string
	Targets     []struct{ Expr string }
}

type dashboard struct {
	Time   struct{ From string }
	Panels []dashboardPanel
}

func readDashboard(t *testing.T) dashboard {
	t.Helper()
	var board dashboard
	if err := json.Unmarshal([]byte(readFile(t, dashboardFile)), &board); err != nil {
		t.Fatal(err)
	}
	return board
}

// expandVariables substitutes Grafana's variables in a query.
func (d dashboard) expandVariables(query string) string {
	return strings.NewReplacer("$cluster", ".*", "$job", "sidelock", "$instance", ".*", "$__rate_interval", "1m",
		"$__interval", "1s", "$__range", strings.TrimPrefix(d.Time.From, "now-")).Replace(query)
}

// dashboardQueries returns the queries of all panels, with Grafana's variables substituted.
func dashboardQueries(t *testing.T) (queries []string) {
	t.Helper()
	board := readDashboard(t)
	for _, panel := range board.Panels {
		if (panel.Type == "row") != (len(panel.Targets) == 0) {
			t.Errorf("panel %q: a %s with %d queries", panel.Title, panel.Type, len(panel.Targets))
		}
		for _, target := range panel.Targets {
			query := board.expandVariables(target.Expr)
			if strings.Contains(query, "$") {
				t.Errorf("panel %q has a variable that this test does not know: %s", panel.Title, target.Expr)
			}
			queries = append(queries, query)
		}
	}
	if len(queries) < 40 {
		t.Errorf("only %d queries were found in %s", len(queries), dashboardFile)
	}
	return queries
}

func TestDashboard_EverySelector_HonorsClusterVariable(t *testing.T) {
	t.Parallel()
	selector := regexp.MustCompile(`\{[^}]*\}`)
	for _, panel := range readDashboard(t).Panels {
		for _, target := range panel.Targets {
			for _, matchers := range selector.FindAllString(target.Expr, -1) {
				if !strings.Contains(matchers, `cluster=~"$cluster"`) {
					t.Errorf("panel %q mixes clusters: %s", panel.Title, target.Expr)
				}
			}
		}
	}
}

// wantAlerts checks that Prometheus has loaded every alert and can evaluate it, and that the alerts use only existing
// series.
func (p *prometheus) wantAlerts() {
	p.t.Helper()
	var names []string
	if err := p.get("/api/v1/label/__name__/values", nil, &names); err != nil {
		p.t.Fatal(err)
	}
	alerts := alertRules(parseYAML(p.t, rulesFile))
	for _, rule := range alerts {
		expr := field(rule, "expr").Value
		for _, name := range regexp.MustCompile(`sidelock_\w+`).FindAllString(expr, -1) {
			if !slices.Contains(names, name) {
				p.t.Errorf("%s is no series: %s", name, expr)
			}
		}
	}
	testcluster.Eventually(p.t, testenv.Timeout, "every alert to be evaluated", func() error {
		var rules struct {
			Groups []struct {
				Rules []struct{ Name, Health, LastError, State string }
			}
		}
		if err := p.get("/api/v1/rules", nil, &rules); err != nil {
			return err
		}
		if len(rules.Groups) != 1 || len(rules.Groups[0].Rules) != len(alerts) {
			p.t.Fatalf("Prometheus has other rules than the file: %+v", rules)
		}
		for _, r := range rules.Groups[0].Rules {
			if r.Health != "ok" {
				return fmt.Errorf("%+v", r)
			}
		}
		return nil
	})
}

// forceElection pauses the Raft leader until the cluster has elected another one.
func forceElection(t *testing.T, cluster *testcluster.Cluster) {
	t.Helper()
	old := cluster.Leader()
	old.Pause()
	cluster.Leader()
	old.Resume()
	cluster.AwaitReady()
}

// peerTLSArgs returns the flags for mutual TLS between peers, so that the certificate expiry metrics have data.
func peerTLSArgs(t *testing.T) []string {
	t.Helper()
	ca, dir := testca.New(t), t.TempDir()
	cert, key := ca.IssueServerCert(t, func(c *x509.Certificate) {
		c.URIs = []*url.URL{{Scheme: "sidelock", Host: "deploy"}}
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	})
	var args []string
	for flag, content := range map[string][]byte{"--peer-tls-ca": ca.PEM(), "--peer-tls-cert": cert, "--peer-tls-key": key} {
		path := filepath.Join(dir, strings.TrimLeft(flag, "-"))
		writeFile(t, path, string(content))
		args = append(args, flag, path)
	}
	return args
}
