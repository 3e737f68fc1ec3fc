//go:build e2e

package monitoring_test

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// The part "rules" of .ci/long runs all tests named TestRules_… with each of three testers.
var ruleTester = flag.String("rule-tester", "promtool", "the promtool or vmalert-tool for the tests TestRules_…")

// wantCasesPass runs a test file in promtool's format against the provided rules.
func wantCasesPass(t *testing.T, cases string) {
	t.Helper()
	testenv.Require(t, *ruleTester)
	dir := t.TempDir()
	file := filepath.Join(dir, "cases.yaml")
	args := []string{"test", "rules", file}
	if filepath.Base(*ruleTester) == "vmalert-tool" {
		args = []string{"unittest", "--disableAlertgroupLabel", "--files", file}
		cases = convertForVictoriaMetrics(t, cases)
	}
	writeFile(t, filepath.Join(dir, filepath.Base(rulesFile)), readFile(t, rulesFile))
	writeFile(t, file, cases)
	if out, err := exec.CommandContext(t.Context(), *ruleTester, args...).CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", *ruleTester, err, out)
	}
}

// convertForVictoriaMetrics adapts a test file to vmalert-tool, which has another key for queries, and whose clock
// starts in 2000 instead of 1970.
func convertForVictoriaMetrics(t *testing.T, cases string) string {
	t.Helper()
	cases = strings.ReplaceAll(cases, "promql_expr_test", "metricsql_expr_test")
	var tree yaml.Node
	if err := yaml.Unmarshal([]byte(cases), &tree); err != nil {
		t.Fatal(err)
	}
	start := time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC).Unix()
	for _, test := range field(tree.Content[0], "tests").Content {
		for _, input := range field(test, "input_series").Content {
			if !strings.Contains(field(input, "series").Value, "_timestamp_seconds") {
				continue
			}
			values := field(input, "values")
			var shifted []string
			for run := range strings.FieldsSeq(values.Value) {
				value, count, _ := strings.Cut(run, "x")
				seconds, err := strconv.ParseInt(value, 10, 64)
				if err != nil {
					t.Fatalf("timestamps must have the form SECONDSxCOUNT: %v", err)
				}
				shifted = append(shifted, fmt.Sprintf("%dx%s", start+seconds, count))
			}
			values.Value = strings.Join(shifted, " ")
		}
	}
	converted, err := yaml.Marshal(&tree)
	if err != nil {
		t.Fatal(err)
	}
	return string(converted)
}

// wantFiringJobs checks the jobs for which an alert fires at any time in 30 minutes. Samples are a minute apart.
func wantFiringJobs(t *testing.T, alert string, series map[string]string, jobs ...string) {
	t.Helper()
	var input, samples strings.Builder
	for name, values := range series {
		fmt.Fprintf(&input, "{series: %q, values: %q},", name, values)
	}
	for _, job := range jobs {
		fmt.Fprintf(&samples, `{labels: '{job=%q}', value: 1},`, job)
	}
	wantCasesPass(t, fmt.Sprintf(`
rule_files: [%s]
evaluation_interval: 1m
tests:
- interval: 1m
  input_series: [%s]
  promql_expr_test:
  - expr: max by (job) (max_over_time(ALERTS{alertname=%q, alertstate="firing"}[30m]))
    eval_time: 30m
    exp_samples: [%s]
`, filepath.Base(rulesFile), &input, alert, &samples))
}

// criticalRules returns the rules that page.
func criticalRules(t *testing.T) []*yaml.Node {
	t.Helper()
	rules := slices.DeleteFunc(alertRules(parseYAML(t, rulesFile)), func(rule *yaml.Node) bool {
		return field(field(rule, "labels"), "severity").Value != "critical"
	})
	if len(rules) == 0 {
		t.Fatalf("%s has no critical alerts", rulesFile)
	}
	return rules
}

func TestRules_ProvidedCases_Pass(t *testing.T) {
	t.Parallel()
	wantCasesPass(t, readFile(t, rulesTestFile))
}

// This repeats the provided cases, which fire every rule, with clusters that differ in another label than their job.
func TestRules_EachKeepsClusterAndNamespace(t *testing.T) {
	t.Parallel()
	for _, label := range []string{"cluster", "namespace"} {
		t.Run(label, func(t *testing.T) {
			addLabel := strings.NewReplacer(
				`namespace="other", job=`, label+`="other", job=`,
				`job="sidelock-healthy"`, label+`="healthy", job="sidelock"`,
				`job=`, label+`="shop", job=`,
				`exp_labels: {`, `exp_labels: {`+label+`: shop, `,
			)
			wantCasesPass(t, addLabel.Replace(readFile(t, rulesTestFile)))
		})
	}
}

// counterCases has the series for each critical alert that reads a counter. N stands for the counter's first sample.
var counterCases = map[string]struct {
	series map[string]string
	firing []string // jobs
}{
	"SidelockLeaseLimitReached": {
		series: map[string]string{
			// These rejections are new.
			`sidelock_ready{job="first"}`:                                  "1x30",
			`sidelock_requests_total{job="first", code="too_many_leases"}`: "_x20 Nx10",
			`sidelock_ready{job="again"}`:                                  "1x30",
			`sidelock_requests_total{job="again", code="too_many_leases"}`: "Nx19 21x10",
			// These are old. The node gets another label, is scraped for the first time, or is scraped after a gap.
			`sidelock_ready{job="relabeled"}`:                                            "1x19 stale",
			`sidelock_requests_total{job="relabeled", code="too_many_leases"}`:           "Nx19 stale",
			`sidelock_ready{job="relabeled", team="x"}`:                                  "_x20 1x10",
			`sidelock_requests_total{job="relabeled", team="x", code="too_many_leases"}`: "_x20 Nx10",
			`sidelock_ready{job="discovered"}`:                                           "_x20 1x10",
			`sidelock_requests_total{job="discovered", code="too_many_leases"}`:          "_x20 Nx10",
			`sidelock_ready{job="gap"}`:                                                  "1x4 stale _x14 1x10",
			`sidelock_requests_total{job="gap", code="too_many_leases"}`:                 "Nx4 stale _x14 Nx10",
		},
		firing: []string{"first", "again"},
	},
	"SidelockElectionWithoutLeader": {
		series: map[string]string{
			`sidelock_resource_holders{job="leaderless", kind="election", name="mail"}`:         "_x20 0x10",
			`sidelock_acquire_rejections_total{job="leaderless", kind="election", name="mail"}`: "_x20 Nx10",
			`sidelock_resource_holders{job="healthy", kind="election", name="mail"}`:            "_x20 1x10",
			`sidelock_acquire_rejections_total{job="healthy", kind="election", name="mail"}`:    "_x20 Nx10",
		},
		firing: []string{"leaderless"},
	},
}

// VictoriaMetrics assumes that a counter has just started from zero if its first sample is below ten. Prometheus
// never does.
func TestRules_CriticalAlertOnCounter_IgnoresSizeOfFirstSample(t *testing.T) {
	t.Parallel()
	for _, rule := range criticalRules(t) {
		alert := field(rule, "alert").Value
		if _, ok := counterCases[alert]; !ok && strings.Contains(field(rule, "expr").Value, "_total") {
			t.Errorf("%s reads a counter; add it to counterCases", alert)
		}
	}
	for alert, c := range counterCases {
		for _, first := range []string{"3", "20"} {
			t.Run(alert+"/"+first, func(t *testing.T) {
				series := map[string]string{}
				for name, values := range c.series {
					series[name] = strings.ReplaceAll(values, "N", first)
				}
				wantFiringJobs(t, alert, series, c.firing...)
			})
		}
	}
}

// Prometheus 3 can convert histograms to native ones, and some operators drop them to save series.
func TestRules_ElectionWithoutLeader_FiresWithoutHistograms(t *testing.T) {
	t.Parallel()
	node := testcluster.Start(t, 1, "--metrics-names", "mail").Nodes[0]
	const path, lease = "/v1/elections/mail", "lease-0123456789-0123456789"
	node.Post(path, "ttl", "1h", "lease", lease).Want(t, 201)
	node.Delete(path, "lease", lease).Want(t, 200)
	series := map[string]string{}
	testcluster.Eventually(t, testenv.Timeout, "the metrics to show the resignation", func() error {
		for _, m := range sampleLine.FindAllStringSubmatch(node.Get("/metrics").RawBody, -1) {
			if strings.Contains(m[2], `name="mail"`) && !histogramSeries.MatchString(m[1]) {
				series[m[1]+`{job="sidelock",`+m[2]+"}"] = m[3] + "+0x30"
			}
		}
		if series[`sidelock_resource_holders{job="sidelock",kind="election",name="mail"}`] != "0+0x30" {
			return fmt.Errorf("the series are %v", series)
		}
		return nil
	})
	wantFiringJobs(t, "SidelockElectionWithoutLeader", series, "sidelock")
}

// histogramSeries matches the names of the series of a classic histogram.
var histogramSeries = regexp.MustCompile(`\w+_(bucket|sum|count)\b`)

func TestAlerts_Critical_UseNoHistogram(t *testing.T) {
	t.Parallel()
	for _, rule := range criticalRules(t) {
		expr := field(rule, "expr").Value
		if histogramSeries.MatchString(expr) || strings.Contains(expr, "histogram_") {
			t.Errorf("%s is silent where histograms are converted or dropped: %s", field(rule, "alert").Value, expr)
		}
	}
}

// These functions treat every decrease as a restart from zero, and VictoriaMetrics also counts a small first sample.
var counterFunction = regexp.MustCompile(`\b(?:increase|i?rate)\(\s*(\w*)`)

func TestQueries_CounterFunctions_ReadOnlyCounters(t *testing.T) {
	t.Parallel()
	queries := slices.Concat(dashboardQueries(t), guideQueries(t))
	for _, rule := range alertRules(parseYAML(t, rulesFile)) {
		queries = append(queries, field(rule, "expr").Value)
	}
	for _, query := range queries {
		for _, m := range counterFunction.FindAllStringSubmatch(query, -1) {
			if !strings.HasSuffix(m[1], "_total") && !histogramSeries.MatchString(m[1]) {
				t.Errorf("%q is not a counter: %s", m[1], query)
			}
		}
	}
}

func TestRules_DashboardLeaderChanges_CountsOnlyElections(t *testing.T) {
	t.Parallel()
	board := readDashboard(t)
	const title = "Leader and membership changes"
	i := slices.IndexFunc(board.Panels, func(p dashboardPanel) bool { return p.Title == title })
	if i < 0 {
		t.Fatalf("the dashboard has no panel %q", title)
	}
	// Scraping begins in term 2. A node exports term 0 while it starts: first one node, and later both. The only
	// election is at 6m.
	wantCasesPass(t, fmt.Sprintf(`
rule_files: [%s]
evaluation_interval: 15s
tests:
- interval: 15s
  input_series:
  - {series: 'sidelock_raft_term{job="sidelock", instance="a"}', values: 2x11 0 2x10 3x11 0 3x10}
  - {series: 'sidelock_raft_term{job="sidelock", instance="b"}', values: 2x23 3x11 0 3x10}
  promql_expr_test:
  - {expr: %[2]q, eval_time: 30s, exp_samples: [{labels: "{}", value: 0}]}
  - {expr: %[2]q, eval_time: 3m30s, exp_samples: [{labels: "{}", value: 0}]}
  - {expr: %[2]q, eval_time: 6m30s, exp_samples: [{labels: "{}", value: 1}]}
  - {expr: %[2]q, eval_time: 9m30s, exp_samples: [{labels: "{}", value: 0}]}
`, filepath.Base(rulesFile), board.expandVariables(board.Panels[i].Targets[0].Expr)))
}
