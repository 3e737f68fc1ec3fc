//go:build e2e

package monitoring_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/sidelock/sidelock/test/support/testenv"
)

const (
	rulesFile     = "../../deploy/prometheus/sidelock.rules.yaml"
	rulesTestFile = "../../deploy/prometheus/sidelock.rules.test.yaml"
	configFile    = "../../deploy/prometheus/prometheus.yaml"
)

func TestPromtoolAcceptsTheAlertsAndTheirCases(t *testing.T) {
	const promtool = "promtool"
	testenv.Require(t, promtool)
	for _, args := range [][]string{{"check", "rules", rulesFile}, {"test", "rules", rulesTestFile}} {
		if out, err := exec.Command(promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}

// TestEachAlertHasACaseInWhichItFires: where none of the rules ever fires, a case fails for each.
func TestEachAlertHasACaseInWhichItFires(t *testing.T) {
	const promtool = "promtool"
	testenv.Require(t, promtool)
	tree := tree(t, rulesFile)
	rules := rulesOf(tree)
	for _, rule := range rules {
		field(rule, "expr").Value = "vector(1) > 1"
	}
	silent, err := yaml.Marshal(tree)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	write(t, filepath.Join(dir, filepath.Base(rulesFile)), string(silent))
	cases := filepath.Join(dir, "cases.yaml")
	write(t, cases, read(t, rulesTestFile))
	out, err := exec.Command(promtool, "test", "rules", cases).CombinedOutput()
	if err == nil || len(rules) < 10 {
		t.Errorf("%d rules that never fire pass their cases\n%s", len(rules), out)
	}
	for _, rule := range rules {
		name, labels := field(rule, "alert").Value, field(rule, "labels")
		missed := []string{fmt.Sprintf(`alertname=%q`, name)} // promtool sorts the labels, too
		for i := 0; i < len(labels.Content); i += 2 {
			missed = append(missed, fmt.Sprintf(`%s=%q`, labels.Content[i].Value, labels.Content[i+1].Value))
		}
		slices.Sort(missed)
		if !regexp.MustCompile(strings.Join(missed, ".*")).Match(out) {
			t.Errorf("%s need not fire in any case:\n%s", name, out)
		}
	}
}

func TestPromtoolAcceptsTheConfiguration(t *testing.T) {
	const promtool = "promtool"
	testenv.Require(t, promtool)
	dir := t.TempDir()
	write(t, filepath.Join(dir, filepath.Base(rulesFile)), read(t, rulesFile))
	// Debian's build does not know Kubernetes. Only where the targets come from is replaced: what is
	// done to them is checked.
	const pods = "    kubernetes_sd_configs:\n      - role: pod\n"
	config := read(t, configFile)
	if strings.Count(config, pods) != 1 {
		t.Fatalf("%s looks for no pods: %q", configFile, pods)
	}
	path := filepath.Join(dir, "prometheus.yaml")
	write(t, path, strings.Replace(config, pods, "    static_configs: []\n", 1))
	if out, err := exec.Command(promtool, "check", "config", path).CombinedOutput(); err != nil {
		t.Errorf("promtool check config: %v\n%s", err, out)
	}
}

func tree(t *testing.T, path string) *yaml.Node {
	t.Helper()
	tree := &yaml.Node{}
	if err := yaml.Unmarshal([]byte(read(t, path)), tree); err != nil {
		t.Fatal(err)
	}
	return tree
}

// rulesOf are the alerts in a file of rules, which has one group.
func rulesOf(tree *yaml.Node) []*yaml.Node {
	return field(field(tree.Content[0], "groups").Content[0], "rules").Content
}

// field is the value of a key; a node without a value if there is none.
func field(of *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(of.Content); i += 2 {
		if of.Content[i].Value == key {
			return of.Content[i+1]
		}
	}
	return &yaml.Node{}
}
