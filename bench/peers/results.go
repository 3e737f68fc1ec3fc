package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// resultRow describes one row of the comparison table in RESULTS.md.
type resultRow struct {
	title   string
	work    string
	clients int
	unit    string
	figure  func(measurement) float64
	more    bool    // higher is better
	target  float64 // ratio sidelock/etcd; see the issue tracker's page on speed
}

var resultRows = []resultRow{
	{"Raft leader killed: median time until the next acquire", "failover", 0, "ms",
		func(f measurement) float64 { return f.Median }, false, 0.05},
	{"the same, at worst", "failover", 0, "ms", func(f measurement) float64 { return f.Worst }, false, 0.2},
	{"acquire, 1 client, p50", "acquire", 1, "ms", func(f measurement) float64 { return f.P50 }, false, 0.6},
	{"acquire and release, 64 clients", "acquire", 64, "/s", func(f measurement) float64 { return f.PerSecond }, true, 2.5},
	{"acquire and release, 256 clients", "acquire", 256, "/s", func(f measurement) float64 { return f.PerSecond }, true, 2},
	{"processor time of the nodes for one of them, 64 clients", "acquire", 64, "µs",
		func(f measurement) float64 { return f.CPU }, false, 0.3},
	{"renewals, 64 clients, 10,000 leases", "renew", 64, "/s", func(f measurement) float64 { return f.PerSecond }, true, 1.5},
	{"hand-overs of one lock, 50 clients", "handover", 50, "/s", func(f measurement) float64 { return f.PerSecond }, true, 2},
	{"linearizable reads, 64 clients", "read", 64, "/s", func(f measurement) float64 { return f.PerSecond }, true, 2},
	{"resident memory for one of 100,000 held locks, on each node", "hold", 64, "bytes",
		func(f measurement) float64 { return f.Memory }, false, 0.4},
	{"idle: processor time of a node", "idle", 0, "µs/s", func(f measurement) float64 { return f.CPU / nodes }, false, 0.3},
	{"idle: resident memory of a node", "idle", 0, "MiB", func(f measurement) float64 { return f.Memory / (1 << 20) }, false,
		0.65},
}

// writeResults runs each workload against sidelock and then etcd, and updates the comparison table in RESULTS.md.
func writeResults(ctx context.Context, length time.Duration) error {
	bench, err := buildBench()
	if err != nil {
		return err
	}
	defer os.Remove(bench)
	type key struct {
		work    string
		clients int
	}
	found := map[key][2]measurement{}
	var table strings.Builder
	for _, r := range resultRows {
		k := key{r.work, r.clients}
		if _, ok := found[k]; !ok {
			ours, err := measureSidelock(ctx, bench, r, length)
			if err != nil {
				return fmt.Errorf("sidelock, %s: %w", r.work, err)
			}
			c, err := startEtcd()
			if err != nil {
				return err
			}
			theirs, err := c.measure(ctx, r.work, r.clients, length)
			c.stop()
			if err != nil {
				return fmt.Errorf("etcd, %s: %w", r.work, err)
			}
			found[k] = [2]measurement{ours, theirs}
		}
		ours, theirs := r.figure(found[k][0]), r.figure(found[k][1])
		sign := "≤"
		if r.more {
			sign = "≥"
		}
		line := fmt.Sprintf("| %s | %s %s | %s %s | %s | %s %v |\n", r.title, formatNumber(ours), r.unit, formatNumber(theirs), r.unit,
			formatNumber(ours/theirs), sign, r.target)
		fmt.Print(line)
		table.WriteString(line)
	}
	return replaceSection("Beside etcd", fmt.Sprintf(`sidelock and etcd %s, measured in turn (%s):

    cd bench/peers && go run . -results

| | sidelock | etcd | sidelock / etcd | target |
|---|---|---|---|---|
%s`, etcdVersion(), dateAndCommit(), table.String()))
}

// replaceSection replaces the text under a heading of RESULTS.md.
func replaceSection(heading, text string) error {
	const path = "../RESULTS.md"
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, after, found := strings.Cut(string(page), "## "+heading+"\n")
	if !found {
		return fmt.Errorf("%s has no heading %q", path, heading)
	}
	_, next, more := strings.Cut(after, "\n## ")
	if more {
		next = "\n## " + next
	}
	return os.WriteFile(path, []byte(before+"## "+heading+"\n\n"+text+next), 0o644)
}

// buildBench builds the benchmark in the parent directory and returns the path of the binary.
func buildBench() (string, error) {
	bench := filepath.Join(os.TempDir(), "sidelock-bench-"+strconv.Itoa(os.Getpid()))
	build := exec.Command("go", "build", "-o", bench, "./bench")
	build.Dir = "../.."
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build bench: %w: %s", err, out)
	}
	return bench, nil
}

// measureSidelock runs the workload of r with the benchmark binary bench.
func measureSidelock(ctx context.Context, bench string, r resultRow, length time.Duration) (measurement, error) {
	switch r.work {
	case "failover":
		return runBench(ctx, bench, "-failover", strconv.Itoa(failoverTrials), "-nodes", strconv.Itoa(nodes), "-clients", "0")
	case "hold":
		return runBench(ctx, bench, "-work", r.work, "-clients", strconv.Itoa(r.clients), "-leases", strconv.Itoa(heldLocks))
	}
	return runBench(ctx, bench, "-work", r.work, "-clients", strconv.Itoa(r.clients), "-for", length.String(), "-warmup",
		warmup.String())
}

func runBench(ctx context.Context, bench string, args ...string) (f measurement, err error) {
	cmd := exec.CommandContext(ctx, bench, append(args, "-json")...)
	cmd.Dir = "../.."
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return f, err
	}
	if err := json.Unmarshal(bytes.TrimSpace(out), &f); err != nil {
		return f, errors.Join(err, fmt.Errorf("output %q", out))
	}
	return f, nil
}

// formatNumber formats f with about three significant digits.
func formatNumber(f float64) string {
	switch {
	case f >= 100:
		return strconv.FormatFloat(f, 'f', 0, 64)
	case f >= 10:
		return strconv.FormatFloat(f, 'f', 1, 64)
	}
	return strconv.FormatFloat(f, 'f', 2, 64)
}

// dateAndCommit returns the current date and commit, such as "2026-12-23, commit a693bd91".
func dateAndCommit() string {
	commit, err := exec.Command("git", "rev-parse", "--short=8", "HEAD").Output()
	if err != nil {
		return time.Now().Format(time.DateOnly)
	}
	return time.Now().Format(time.DateOnly) + ", commit " + strings.TrimSpace(string(commit))
}

func etcdVersion() string {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", "go.etcd.io/etcd/server/v3").Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}
