package metrics

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

var update = flag.Bool("update", false, "rewrite the table of docs/reference/metrics.md")

const metricsPage = "../docs/reference/metrics.md"

// TestMetricsPage_Table_MatchesCode compares the table of the page with the metrics, their help texts
// and the alerts. After a change, run: go test ./metrics -run TestMetricsPage -update
func TestMetricsPage_Table_MatchesCode(t *testing.T) {
	page, err := os.ReadFile(metricsPage)
	if err != nil {
		t.Fatal(err)
	}
	intro, old, found := strings.Cut(string(page), "\n| Metric |")
	if !found {
		t.Fatalf("%s has no table of metrics", metricsPage)
	}
	table := metricsTable(t)
	if "\n| Metric |"+old == table {
		return
	}
	if !*update {
		t.Fatalf("the metrics differ from %s: run this test with -update. The table should be:\n%s", metricsPage, table)
	}
	if err := os.WriteFile(metricsPage, []byte(intro+table), 0o644); err != nil {
		t.Fatal(err)
	}
}

func metricsTable(t *testing.T) string {
	t.Helper()
	m, reg := newMetrics(t)
	setGauges(m, sampleGauges)
	recordAllEvents(m)
	m.RecordMembershipChange("added")
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	alerts := alertExpressions(t)
	var table strings.Builder
	table.WriteString("\n| Metric | Stability | Aggregation | Description |\n|---|---|---|---|\n")
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "sidelock_") {
			continue
		}
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		name := f.GetName()
		if len(labels) > 0 {
			name += "{" + strings.Join(labels, ",") + "}"
		}
		meaning, nodes := strings.CutSuffix(f.GetHelp(), helpSuffixMax)
		over := "each"
		if nodes {
			over = "max"
		} else if meaning, nodes = strings.CutSuffix(meaning, helpSuffixSum); nodes {
			over = "sum"
		}
		stability := "beta"
		usedByAlert := regexp.MustCompile(`\b` + f.GetName() + `(_bucket|_count|_sum)?\b`).MatchString(alerts)
		if usedByAlert && !strings.HasPrefix(f.GetName(), "sidelock_round_") { // rounds are beta
			stability = "**stable**"
		}
		fmt.Fprintf(&table, "| `%s` | %s | %s | %s |\n", name, stability, over, meaning)
	}
	return table.String()
}

// alertExpressions returns the queries of all alerts, one after the other.
func alertExpressions(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../deploy/prometheus/sidelock.rules.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Groups []struct{ Rules []struct{ Expr string } }
	}
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	var expressions []string
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			expressions = append(expressions, rule.Expr)
		}
	}
	return strings.Join(expressions, "\n")
}
