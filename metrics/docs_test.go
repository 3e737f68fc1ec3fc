package metrics

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the table of docs/reference/metrics.md")

const metricsPage = "../docs/reference/metrics.md"

// TestMetricsPage_Table_MatchesCode compares the table of the page with the metrics and their help
// texts. After a change, run: go test ./metrics -run TestMetricsPage -update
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
	var table strings.Builder
	table.WriteString("\n| Metric | Aggregation | Description |\n|---|---|---|\n")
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
		fmt.Fprintf(&table, "| `%s` | %s | %s |\n", name, over, meaning)
	}
	return table.String()
}
