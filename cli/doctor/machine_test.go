package doctor

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/server/config"
)

// findings holds the results of one run of the checks.
type findings []Finding

// forCheck returns the findings of one check.
func (f findings) forCheck(check CheckName) (matches findings) {
	for _, finding := range f {
		if finding.Check == check {
			matches = append(matches, finding)
		}
	}
	return matches
}

// want fails the test unless the check has a finding with the given severity that contains all of parts.
func (f findings) want(t *testing.T, v Severity, c CheckName, parts ...string) {
	t.Helper()
	for _, finding := range f.forCheck(c) {
		text := finding.Subject + ": " + finding.Message + ". " + finding.Advice
		if finding.Severity == v && !slices.ContainsFunc(parts, func(s string) bool { return !strings.Contains(text, s) }) {
			return
		}
	}
	t.Errorf("no %s finding for check %s contains %q:\n%+v", v, c, parts, f.forCheck(c))
}

// validConfig returns a valid configuration whose ports are chosen by the kernel, and so are always free.
func validConfig(t *testing.T) config.Serve {
	t.Helper()
	dir, err := os.MkdirTemp("", "doc-") // short enough for a socket path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return config.Serve{Node: "n1", DataDir: dir + "/d", APIAddr: []string{"127.0.0.1:0"}, PeerAddr: "127.0.0.1:0",
		BootstrapExpect: 1, Voters: 3, NonVoters: 2}
}

func runChecks(t *testing.T, cfg config.Serve) (all findings) {
	t.Helper()
	cfg.PeerAdvertise = cfg.PeerAddr
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	Run(ctx, cfg, "1.0.0", func(f Finding) {
		if f.Severity == SeverityOK && f.Advice != "" {
			t.Errorf("a check that passed has advice: %+v", f)
		}
		all = append(all, f)
	})
	return all
}

func TestRun_HealthyMachine_PassesAndLeavesNoFiles(t *testing.T) {
	cfg := validConfig(t)
	for _, f := range runChecks(t, cfg) {
		if f.Severity != SeverityOK && f.Check != CheckDisk && f.Check != CheckOpenFiles { // these depend on the machine
			t.Errorf("%+v", f)
		}
	}
	if left, err := os.ReadDir(filepath.Dir(cfg.DataDir)); err != nil || len(left) > 0 {
		t.Errorf("it left %v (%v)", left, err)
	}
}

func TestMeasureFsync_Directory_LeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	start := time.Now()
	if latency, err := measureFsync(dir); err != nil || latency < 0 || latency > time.Since(start) {
		t.Errorf("%v, %v", latency, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("it left %v (%v)", left, err)
	}
}

func TestDataDir_CannotBeCreated_Fails(t *testing.T) {
	cfg := validConfig(t)
	if err := os.WriteFile(cfg.DataDir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	file := cfg.DataDir
	cfg.DataDir = file + "/below"
	runChecks(t, cfg).want(t, SeverityFail, CheckDataDir, file, "not a directory")
	runChecks(t, cfg).want(t, SeverityFail, CheckDisk, file+" is not writable")
	locked := t.TempDir()
	if err := os.Chmod(locked, 0o500); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 {
		locked = "/proc" // root ignores permissions, but cannot create files here either
	}
	cfg.DataDir = locked + "/new"
	runChecks(t, cfg).want(t, SeverityFail, CheckDisk, locked+" is not writable")
}

func TestPorts_InUse_Fail(t *testing.T) {
	t.Parallel()
	cfg := validConfig(t)
	taken := func() string {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l.Addr().String()
	}
	command := "ss -ltnp"
	switch runtime.GOOS {
	case "darwin":
		command = "lsof"
	case "windows":
		command = "netstat"
	}
	cfg.APIAddr, cfg.OpsAddr, cfg.PeerAddr = []string{taken()}, taken(), taken()
	got := runChecks(t, cfg)
	for _, flag := range []string{"--api-addr " + cfg.APIAddr[0], "--ops-addr", "--peer-addr"} {
		got.want(t, SeverityFail, CheckPort, flag, "in use by another process", command)
	}
	cfg.APIAddr = []string{"192.0.2.1:5625"} // a documentation address, assigned to no machine
	runChecks(t, cfg).want(t, SeverityFail, CheckPort, "192.0.2.1:5625", "is not assigned to this machine")
}

func TestJoin_UnknownName_Fails(t *testing.T) {
	cfg := validConfig(t)
	cfg.Join, cfg.BootstrapExpect = []string{"dns:sidelock.invalid:5626", "file:" + cfg.DataDir + "/none"}, 3
	got := runChecks(t, cfg)
	got.want(t, SeverityFail, CheckJoin, "dns:sidelock.invalid:5626: ", "correct --join")
	got.want(t, SeverityFail, CheckJoin, "file:", "no such file")
}
