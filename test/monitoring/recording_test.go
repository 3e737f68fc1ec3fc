//go:build e2e

package monitoring_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// These durations are in promtool's simulated time.
const (
	scrapeInterval   = 15 * time.Second
	baselineDuration = 20 * time.Minute // longer than the rules look back for a gauge
	outcomeDuration  = 35 * time.Minute // longer than any alert is pending, except SidelockVersionSkew
)

// hostAlarms lists the alarms that a busy machine can raise in any scenario. Most of them last for minutes.
var hostAlarms = []string{
	"disk_slow", "disk_stalled", "log_lines_dropped", // other tests share the disk
	"proxy_unreachable", "reconfiguration_failed", // a stall or an election can interrupt a change of the membership
}

// hostAlerts matches the alerts that depend on the machine that runs the test. Hand-written series cover them.
var hostAlerts = regexp.MustCompile(strings.Join([]string{
	`SidelockSlowFsync`,                            // other tests share the disk
	`type=(` + strings.Join(hostAlarms, "|") + `)`, // see above
	`limit=disk`,                                   // the disk may be almost full
	`Sidelock(Leader|Link)Flapping`,                // a starved process causes elections and loses its connections
}, "|"))

// status is what `sidelock status` reports on the running nodes.
type status struct {
	all    string            // how the first line begins
	except map[string]string // the same for the nodes that differ, by name
	alarms []string          // sorted types of the alarms of all nodes, without hostAlarms

	anyAlarms bool // the alarms are not checked
}

// recording is a sequence of scrapes of real nodes. Each scrape is repeated for a given simulated time, so the series do
// not depend on how long the nodes took to reach a state.
type recording struct {
	t             *testing.T
	targets       []*testcluster.Node
	clusterLabels map[*testcluster.Node]string
	phases        []phase // the first one is the baseline, whose alerts do not count
}

type phase struct {
	values  map[string]float64 // by series
	samples int
}

// record waits for a status, and appends a scrape that lasts for the given time.
func (r *recording) record(want status, duration time.Duration) {
	r.t.Helper()
	r.phases = append(r.phases, r.awaitPhase(want, duration))
}

// awaitPhase returns a scrape before and after which the nodes reported the status.
func (r *recording) awaitPhase(want status, duration time.Duration) phase {
	r.t.Helper()
	p := phase{samples: int(duration / scrapeInterval)}
	testcluster.EventuallyWithSlowPoll(r.t, testenv.Timeout, fmt.Sprintf("the status %+v", want), func() (err error) {
		if err := r.checkStatus(want); err != nil {
			return err
		}
		if p.values, err = r.scrape(); err != nil {
			return err
		}
		return r.checkStatus(want)
	})
	return p
}

// wantAlerts waits for the final status, and checks the alerts that fire at any time after the baseline.
//
// A scrape can catch a stall that begins and ends between two checks of the status, and the recording would stretch that
// moment to an hour. So the final state is scraped again after a mismatch. A wrong rule or metric fails every time.
func (r *recording) wantAlerts(final status, want []string) {
	r.t.Helper()
	const maxScrapes = 3
	var got []string
	for range maxScrapes {
		got = firingAlerts(r.t, append(slices.Clip(r.phases), r.awaitPhase(final, outcomeDuration)))
		if slices.Equal(got, slices.Sorted(slices.Values(want))) {
			return
		}
		r.t.Logf("a scrape gave the alerts %q", got)
	}
	r.t.Errorf("the alerts are %q, want %q", got, want)
}

func (r *recording) checkStatus(want status) error {
	messages, alarms := map[string]string{}, map[string]bool{}
	for _, n := range r.targets {
		if !n.Running() {
			continue
		}
		var cluster api.Cluster
		resp := n.Get("/v1/cluster")
		if resp.Status != 200 || json.Unmarshal([]byte(resp.RawBody), &cluster) != nil {
			return errors.New(resp.String())
		}
		messages[n.Name] = cluster.Health.Message
		for _, a := range cluster.Node.Alarms {
			alarms[a.Type] = true
		}
	}
	hasHostAlarm := false
	for _, alarm := range hostAlarms {
		hasHostAlarm = hasHostAlarm || alarms[alarm]
		delete(alarms, alarm)
	}
	for name, message := range messages {
		prefix := cmp.Or(want.except[name], want.all)
		degradedByHost := hasHostAlarm && prefix == healthy && message == needsAttention
		if !degradedByHost && !strings.HasPrefix(message, prefix) {
			return fmt.Errorf("%s reports %q", name, message)
		}
	}
	if got := slices.Sorted(maps.Keys(alarms)); !want.anyAlarms && !slices.Equal(got, want.alarms) {
		return fmt.Errorf("the alarms are %q", got)
	}
	return nil
}

var sampleLine = regexp.MustCompile(`(?m)^(sidelock_\w+)(?:\{(.*)\})? (\S+)$`)

// scrape returns the series of all targets, with the labels that Prometheus would add. It omits histogram buckets, which
// are most of the series, but which only SidelockSlowFsync reads.
func (r *recording) scrape() (map[string]float64, error) {
	values := map[string]float64{}
	for _, n := range r.targets {
		labels := fmt.Sprintf(`job="sidelock",instance=%q`, n.Name)
		if cluster := r.clusterLabels[n]; cluster != "" {
			labels += fmt.Sprintf(",cluster=%q", cluster)
		}
		if !n.Running() {
			values["up{"+labels+"}"] = 0
			continue
		}
		resp := n.Get("/metrics")
		if resp.Status != 200 {
			return nil, errors.New(resp.String())
		}
		values["up{"+labels+"}"] = 1
		for _, m := range sampleLine.FindAllStringSubmatch(resp.RawBody, -1) {
			value, err := strconv.ParseFloat(m[3], 64)
			if err != nil {
				return nil, err
			}
			if !strings.HasSuffix(m[1], "_bucket") {
				values[m[1]+"{"+labels+","+m[2]+"}"] = value
			}
		}
	}
	return values, nil
}

// firingAlerts evaluates the provided rules, and returns the sorted alerts that fire after the first phase. The test that
// it gives to promtool expects no alerts, so promtool prints those that it finds.
func firingAlerts(t *testing.T, phases []phase) (alerts []string) {
	t.Helper()
	dir := t.TempDir()
	rules := readFile(t, rulesFile)
	writeFile(t, filepath.Join(dir, filepath.Base(rulesFile)), rules)
	file := filepath.Join(dir, "cases.yaml")
	writeFile(t, file, promtoolTest(rules, phases))
	out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput()
	_, got, _ := strings.Cut(string(out), "got:")
	labelSets := regexp.MustCompile(`\{.*?\}`).FindAllString(got, -1)
	if err != nil && len(labelSets) == 0 {
		t.Fatalf("promtool test rules: %v\n%s", err, out)
	}
	for _, labels := range labelSets {
		if alert := formatAlert(labels); !hostAlerts.MatchString(alert) {
			alerts = append(alerts, alert)
		}
	}
	slices.Sort(alerts)
	return alerts
}

// formatAlert converts the labels of an ALERTS series to the notation of the scenarios.
func formatAlert(series string) string {
	labels := map[string]string{}
	for _, m := range regexp.MustCompile(`(\w+)="(.*?)"`).FindAllStringSubmatch(series, -1) {
		labels[m[1]] = m[2]
	}
	if labels["type"] == "member_unhealthy" { // the Raft leader raises it, and any voter may lead
		delete(labels, "instance")
	}
	alert := labels["severity"] + " " + labels["alertname"]
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		if !slices.Contains([]string{"alertname", "alertstate", "job", "severity"}, name) {
			alert += " " + name + "=" + labels[name]
		}
	}
	return alert
}

// promtoolTest returns a test file for promtool. To save time, it has only the metrics that the rules mention.
func promtoolTest(rules string, phases []phase) string {
	allSeries, end := map[string]float64{}, -scrapeInterval
	for _, p := range phases {
		maps.Copy(allSeries, p.values)
		end += time.Duration(p.samples) * scrapeInterval
	}
	afterBaseline := end - time.Duration(phases[0].samples)*scrapeInterval + time.Second
	var test strings.Builder
	fmt.Fprintf(&test, `
rule_files: [%s]
evaluation_interval: %[2]s
tests:
- interval: %[2]s
  promql_expr_test: [{expr: 'max_over_time(ALERTS{alertstate="firing"}[%s])', eval_time: %s}]
  input_series:
`, filepath.Base(rulesFile), scrapeInterval, afterBaseline, end)
	for series := range allSeries {
		if name, _, _ := strings.Cut(series, "{"); !strings.Contains(rules, name) {
			continue
		}
		var values []string
		for _, p := range phases {
			values = append(values, p.expandingNotation(series))
		}
		fmt.Fprintf(&test, "  - {series: %q, values: %q}\n", series, strings.Join(values, " "))
	}
	return test.String()
}

// expandingNotation returns the samples of a series in promtool's syntax. As in Prometheus, a series that is missing from
// a scrape becomes stale immediately.
func (p phase) expandingNotation(series string) string {
	if value, found := p.values[series]; found {
		return fmt.Sprintf("%f+0x%d", value, p.samples-1)
	}
	return "stale" + strings.Repeat(" _", p.samples-1)
}
