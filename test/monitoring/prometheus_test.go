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

func TestPromtool_AlertRules_AreValid(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "promtool")
	if out, err := exec.Command("promtool", "check", "rules", rulesFile).CombinedOutput(); err != nil {
		t.Errorf("promtool check rules: %v\n%s", err, out)
	}
}

// If all rules are changed so that they never fire, a promtool test case must fail for each of them.
func TestAlerts_EachHasFiringTestCase(t *testing.T) {
	t.Parallel()
	const promtool = "promtool"
	testenv.Require(t, promtool)
	tree := parseYAML(t, rulesFile)
	rules := alertRules(tree)
	for _, rule := range rules {
		field(rule, "expr").Value = "vector(1) > 1"
	}
	disabled, err := yaml.Marshal(tree)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, filepath.Base(rulesFile)), string(disabled))
	cases := filepath.Join(dir, "cases.yaml")
	writeFile(t, cases, readFile(t, rulesTestFile))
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
			t.Errorf("no test case requires %s to fire:\n%s", name, out)
		}
	}
}

func TestPromtool_Config_IsValid(t *testing.T) {
	t.Parallel()
	const promtool = "promtool"
	testenv.Require(t, promtool)
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, filepath.Base(rulesFile)), readFile(t, rulesFile))
	// Debian's build lacks Kubernetes service discovery. Replace only the discovery, so that the relabeling is still
	// checked.
	const pods = "    kubernetes_sd_configs:\n      - role: pod\n"
	config := readFile(t, configFile)
	if strings.Count(config, pods) != 1 {
		t.Fatalf("%s looks for no pods: %q", configFile, pods)
	}
	path := filepath.Join(dir, "prometheus.yaml")
	writeFile(t, path, strings.Replace(config, pods, "    static_configs: []\n", 1))
	if out, err := exec.Command(promtool, "check", "config", path).CombinedOutput(); err != nil {
		t.Errorf("promtool check config: %v\n%s", err, out)
	}
}

func parseYAML(t *testing.T, path string) *yaml.Node {
	t.Helper()
	tree := &yaml.Node{}
	if err := yaml.Unmarshal([]byte(readFile(t, path)), tree); err != nil {
		t.Fatal(err)
	}
	return tree
}

// alertRules returns the alerts in a rules file that has a single rule group.
func alertRules(tree *yaml.Node) []*yaml.Node {
	return field(field(tree.Content[0], "groups").Content[0], "rules").Content
}

// field returns the value of a key in a YAML mapping, or an empty node if the key is absent.
func field(node *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(node.Content); i += 2 {
		if node.Content[i].Value == key {
			return node.Content[i+1]
		}
	}
	return &yaml.Node{}
}
