package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// suite runs measurements of sidelock and etcd. Each measurement starts a new cluster.
type suite struct {
	binDir      string        // contains the binaries and the mount points of emulated disks
	runDuration time.Duration // of each run
	runsPerRow  int
	program     string // if not empty, the sidelock binary to use instead of building one
	printOnly   bool   // leave the Markdown pages unchanged
	onlyFault   string // if not empty, only the failover rows for this fault are measured
}

// build builds sidelock, the benchmark in the parent directory, and etcd.
func (s *suite) build(ctx context.Context) (err error) {
	if s.program != "" { // the benchmark runs in another directory
		if s.program, err = filepath.Abs(s.program); err != nil {
			return err
		}
	}
	for _, b := range []struct{ name, module, pkg string }{
		{"sidelock", "../..", "."},
		{"bench", "../..", "./bench"},
		{"etcd", ".", "go.etcd.io/etcd/server/v3"},
	} {
		if b.name == "sidelock" && s.program != "" {
			continue
		}
		cmd := exec.CommandContext(ctx, "go", "build", "-o", filepath.Join(s.binDir, b.name), b.pkg)
		cmd.Dir = b.module
		cmd.Env = append([]string{"CGO_ENABLED=0"}, os.Environ()...) // by default, as in both projects' release builds
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build %s: %w: %s", b.name, err, out)
		}
	}
	return nil
}

// benchCommand returns a command that runs sidelock's benchmark with JSON output.
func (s *suite) benchCommand(ctx context.Context, args ...string) *exec.Cmd {
	args = append([]string{"-json", "-program", cmp.Or(s.program, filepath.Join(s.binDir, "sidelock"))}, args...)
	cmd := exec.CommandContext(ctx, filepath.Join(s.binDir, "bench"), args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // lets it stop its nodes
	cmd.Dir = "../.."
	cmd.Stderr = os.Stderr
	return cmd
}

// runBench runs sidelock's benchmark and returns its only result. It fails if any request failed,
// because the percentiles cover only successful requests.
func (s *suite) runBench(ctx context.Context, args ...string) (m measurement, err error) {
	out, err := s.benchCommand(ctx, args...).Output()
	if err != nil {
		return m, fmt.Errorf("bench %v: %w", args, err)
	}
	if err := json.Unmarshal(out, &m); err != nil {
		return m, fmt.Errorf("bench %v: parse %q: %w", args, out, err)
	}
	if m.Errors > 0 {
		return m, fmt.Errorf("bench %v: %d requests failed, first: %s", args, m.Errors, m.FirstError)
	}
	return m, nil
}

// measureSidelock runs one workload against sidelock.
func (s *suite) measureSidelock(ctx context.Context, work string, clients int, extraFlags ...string) (measurement, error) {
	args := []string{"-work", work, "-clients", strconv.Itoa(clients), "-for", s.runDuration.String(),
		"-warmup", warmupFor(s.runDuration).String()}
	if work == "hold" {
		args = append(args, "-leases", strconv.Itoa(heldLocks))
	}
	return s.runBench(ctx, append(args, extraFlags...)...)
}

// measureEtcd runs one workload against etcd.
func (s *suite) measureEtcd(ctx context.Context, work string, sc scenario) (measurement, error) {
	ctx, stopRelays := context.WithCancel(ctx)
	defer stopRelays()
	c, err := startEtcd(ctx, filepath.Join(s.binDir, "etcd"), sc)
	if err != nil {
		return measurement{}, err
	}
	defer c.stop()
	if err := c.waitReady(ctx); err != nil {
		return measurement{}, err
	}
	members, err := c.targetMembers(ctx, sc.via)
	if err != nil {
		return measurement{}, err
	}
	m, err := c.measure(ctx, work, sc, members, s.runDuration)
	if err != nil {
		return m, fmt.Errorf("etcd %s: %w", work, err)
	}
	current, err := c.targetMembers(ctx, sc.via)
	if err == nil && !slices.Equal(current, members) {
		err = errors.New("etcd's leader changed during the run")
	}
	return m, err
}

// measureBoth runs one workload against sidelock and then against etcd.
func (s *suite) measureBoth(ctx context.Context, work string, clients int) (sidelock, etcd measurement, err error) {
	if sidelock, err = s.measureSidelock(ctx, work, clients); err == nil {
		etcd, err = s.measureEtcd(ctx, work, scenario{clients: clients})
	}
	return sidelock, etcd, err
}
