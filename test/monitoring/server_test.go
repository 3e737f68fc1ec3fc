//go:build e2e

package monitoring_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// prometheus is a Prometheus server started for one test.
type prometheus struct {
	t       *testing.T
	baseURL string
}

// startPrometheus starts a server that scrapes the cluster several times a second and evaluates the alerts. The
// kernel chooses all ports.
func startPrometheus(t *testing.T, cluster *testcluster.Cluster, program string) *prometheus {
	t.Helper()
	return startPrometheusForNamespaces(t, cluster, program, map[string]*testcluster.Cluster{"": cluster})
}

// startPrometheusForNamespaces scrapes several clusters in one job, and labels each with its namespace unless that is
// empty. The server stops along with owner.
func startPrometheusForNamespaces(t *testing.T, owner *testcluster.Cluster, program string,
	byNamespace map[string]*testcluster.Cluster,
) *prometheus {
	t.Helper()
	var targets []string
	for namespace, cluster := range byNamespace {
		for _, n := range cluster.Nodes {
			address := opsAddress(t, n)
			targets = append(targets, fmt.Sprintf("{targets: [%q], labels: {namespace: %q}}", address, namespace))
		}
	}
	rules, err := filepath.Abs(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	config := filepath.Join(dir, "prometheus.yaml")
	writeFile(t, config, fmt.Sprintf(`
global: {scrape_interval: 250ms, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs: [{job_name: sidelock, static_configs: [%s]}]
`, rules, strings.Join(targets, ", ")))
	log := owner.StartBackgroundProgram(program, "--config.file", config, "--storage.tsdb.path", filepath.Join(dir, "data"),
		"--web.listen-address", "127.0.0.1:0")
	address := awaitLogMatch(t, "Prometheus", func() string { return readFile(t, log) }, `msg="Listening on" address=(\S+)`)
	return &prometheus{t, "http://" + address}
}

// opsAddress returns the address of a node's operations port, which Prometheus puts into the label instance.
func opsAddress(t *testing.T, n *testcluster.Node) string {
	t.Helper()
	return awaitLogMatch(t, n.Name, n.Log, `msg="serving probes and metrics" addr=(\S+)`)
}

// awaitLogMatch waits until a log matches the regular expression line, and returns its first submatch.
func awaitLogMatch(t *testing.T, who string, log func() string, line string) (part string) {
	t.Helper()
	pattern := regexp.MustCompile(line)
	testcluster.Eventually(t, testenv.Timeout, who+" to log "+line, func() error {
		m := pattern.FindStringSubmatch(log())
		if m == nil {
			return fmt.Errorf("the log is\n%s", log())
		}
		part = m[1]
		return nil
	})
	return part
}

// checkHasData returns an error unless the query has a result other than NaN.
func (p *prometheus) checkHasData(query string) error {
	var found struct {
		Result []struct{ Value [2]any }
	}
	if err := p.get("/api/v1/query", url.Values{"query": {query}}, &found); err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	for _, r := range found.Result {
		if r.Value[1] != "NaN" {
			return nil
		}
	}
	return fmt.Errorf("no data for %s: %v", query, found.Result)
}

// get sends a request to the Prometheus API. A bad request fails the test immediately. Other errors are returned,
// because they may be transient.
func (p *prometheus) get(path string, form url.Values, into any) error {
	p.t.Helper()
	resp, err := http.Get(p.baseURL + path + "?" + form.Encode())
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var body struct {
		Status, Error string
		Data          json.RawMessage
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
		return err
	}
	if body.Status != "success" {
		if resp.StatusCode == http.StatusBadRequest {
			p.t.Fatalf("%s %v: %s", path, form, body.Error)
		}
		return fmt.Errorf("%s: %s", resp.Status, body.Error)
	}
	return json.Unmarshal(body.Data, into)
}
