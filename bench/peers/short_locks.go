package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// baselineCommit is the commit that writeShortLocks compares against. It is the last one without pipelining.
const baselineCommit = "cea9f3f"

const rounds = 5

// shortLockRows are the rows of the table on short-lived locks. A workload of "-" means that the system has no
// equivalent.
var shortLockRows = []struct {
	title               string
	clients, rate       int
	work, former, peers string
}{
	{"Go client, 64 goroutines", 64, 0, "lock", "lock", "acquire"},
	{"one connection to each node, 64 callers", 64, 0, "pipeline", "-", "acquire"},
	{"one connection to each node, 256 callers", 256, 0, "pipeline", "-", "acquire"},
	{"plain HTTP, 64 callers", 64, 0, "acquire", "acquire", "acquire"},
	{"one caller, 50 a second", 1, 50, "acquire", "acquire", "-"},
	{"idle", 0, 0, "idle", "idle", "idle"},
}

// writeShortLocks measures the current build, the baseline build and etcd alternately, and updates the section of
// RESULTS.md on short-lived locks.
func writeShortLocks(ctx context.Context, length time.Duration) error {
	current, err := buildBenchAndServer("cd ../..")
	if err != nil {
		return err
	}
	defer os.RemoveAll(current)
	// Build the current benchmark inside the baseline tree, so that it uses the baseline's Go client.
	former, err := buildBenchAndServer("git -C ../.. archive " + baselineCommit + ` | tar x -C "$1"
rm -r "$1/bench"
mkdir "$1/bench"
cp ../*.go "$1/bench"
cd "$1"`)
	if err != nil {
		return err
	}
	defer os.RemoveAll(former)
	var table strings.Builder
	for _, r := range shortLockRows {
		var found [3][]measurement
		for range rounds {
			for i, measure := range []func() (measurement, error){
				func() (measurement, error) { return measureBuild(ctx, current, r.work, r.clients, r.rate, length) },
				func() (measurement, error) { return measureBuild(ctx, former, r.former, r.clients, r.rate, length) },
				func() (measurement, error) { return measureEtcd(ctx, r.peers, r.clients, length) },
			} {
				f, err := measure()
				if err != nil {
					return fmt.Errorf("%s: %w", r.title, err)
				}
				found[i] = append(found[i], f)
			}
		}
		line := "| " + r.title
		for _, results := range found {
			line += " | " + formatMedians(results)
		}
		fmt.Println(line + " |")
		table.WriteString(line + " |\n")
	}
	text := fmt.Sprintf(`Each call takes a lock and releases it. Each cell has the rate, the median latency of the acquire,
and the CPU time of all three nodes for one; medians of %d rounds in turn (%s):

    cd bench/peers && go run . -short-locks

| | sidelock | sidelock before (%s) | etcd %s |
|---|---|---|---|
%s`, rounds, dateAndCommit(), baselineCommit, etcdVersion(), table.String())
	return replaceSection("Many short locks", text)
}

// formatMedians formats the median rate, latency and CPU time as a table cell.
func formatMedians(results []measurement) string {
	median := func(of func(measurement) float64) float64 {
		values := make([]float64, len(results))
		for i, f := range results {
			values[i] = of(f)
		}
		slices.Sort(values)
		return values[len(values)/2]
	}
	cpu := median(func(f measurement) float64 { return f.CPU })
	perSecond := median(func(f measurement) float64 { return f.PerSecond })
	switch {
	case cpu == 0:
		return "-"
	case perSecond == 0:
		return fmt.Sprintf("%.0f µs/s", cpu)
	}
	return fmt.Sprintf("%.0f /s, %s ms, %.0f µs", perSecond, formatNumber(median(func(f measurement) float64 { return f.P50 })), cpu)
}

// buildBenchAndServer runs the shell fragment enter, which must change into a source tree, and builds the benchmark
// and sidelock there. It returns the output directory, which enter can refer to as $1. The caller must remove it.
func buildBenchAndServer(enter string) (dir string, err error) {
	dir, err = os.MkdirTemp("", "sidelock-build-")
	if err != nil {
		return "", err
	}
	script := "set -eo pipefail\n" + enter + `
go build -o "$1/bench-program" ./bench
CGO_ENABLED=0 go build -o "$1/sidelock" .`
	if out, err := exec.Command("bash", "-c", script, "bash", dir).CombinedOutput(); err != nil {
		return "", errors.Join(fmt.Errorf("build: %w: %s", err, out), os.RemoveAll(dir))
	}
	return dir, nil
}

// measureBuild runs a workload with the binaries that buildBenchAndServer wrote to dir.
func measureBuild(ctx context.Context, dir, work string, clients, rate int, length time.Duration) (measurement, error) {
	if work == "-" {
		return measurement{}, nil
	}
	return runBench(ctx, dir+"/bench-program", "-program", dir+"/sidelock", "-work", work,
		"-clients", strconv.Itoa(clients), "-rate", strconv.Itoa(rate), "-for", length.String(), "-warmup", time.Second.String())
}

func measureEtcd(ctx context.Context, work string, clients int, length time.Duration) (measurement, error) {
	if work == "-" {
		return measurement{}, nil
	}
	c, err := startEtcd()
	if err != nil {
		return measurement{}, err
	}
	defer c.stop()
	return c.measure(ctx, work, clients, length)
}
