package doctor

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/server/config"
)

// findings are what came of an examination.
type findings []Finding

// of are the findings of one check.
func (f findings) of(c Check) (some findings) {
	for _, one := range f {
		if one.Check == c {
			some = append(some, one)
		}
	}
	return some
}

// want fails unless a finding of the check has the verdict and says all that.
func (f findings) want(t *testing.T, v Verdict, c Check, says ...string) {
	t.Helper()
	for _, one := range f.of(c) {
		text := one.Subject + ": " + one.Found + ". " + one.Do
		if one.Verdict == v && !slices.ContainsFunc(says, func(s string) bool { return !strings.Contains(text, s) }) {
			return
		}
	}
	t.Errorf("no %s of %s that says %q:\n%+v", v, c, says, f.of(c))
}

// here is a configuration that is sound, on ports that are free.
func here(t *testing.T) config.Serve {
	t.Helper()
	dir, err := os.MkdirTemp("", "doc-") // a short name, for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return config.Serve{Node: "n1", DataDir: dir + "/d", APIAddr: []string{freePort(t)}, PeerAddr: freePort(t),
		ClusterSize: 1, Voters: 3, Spares: 2}
}

func freePort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func examine(t *testing.T, cfg config.Serve) (all findings) {
	t.Helper()
	cfg.PeerAdvertise = cfg.PeerAddr
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	Examine(ctx, cfg, "1.0.0", func(f Finding) {
		if f.Verdict == OK && f.Do != "" {
			t.Errorf("nothing is wrong, and something is to be done: %+v", f)
		}
		all = append(all, f)
	})
	return all
}

func TestExamine_SoundMachine_FindsNothingAndLeavesNothing(t *testing.T) {
	cfg := here(t)
	for _, f := range examine(t, cfg) {
		if f.Verdict != OK && f.Check != Disk && f.Check != OpenFiles { // these depend on the machine
			t.Errorf("%+v", f)
		}
	}
	if left, err := os.ReadDir(filepath.Dir(cfg.DataDir)); err != nil || len(left) > 0 {
		t.Errorf("it left %v (%v)", left, err)
	}
}

func TestMeasureFsync_Directory_LeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	if took, err := measureFsync(dir); err != nil || took < 0 || took > fsyncWithin {
		t.Errorf("%v, %v", took, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("it left %v (%v)", left, err)
	}
}

func TestDataDir_CannotBeMade_Fails(t *testing.T) {
	cfg := here(t)
	if err := os.WriteFile(cfg.DataDir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	file := cfg.DataDir
	cfg.DataDir = file + "/below"
	examine(t, cfg).want(t, Fail, DataDir, file, "not a directory")
	examine(t, cfg).want(t, Fail, Disk, file+" cannot be written to")
	locked := t.TempDir()
	if err := os.Chmod(locked, 0o500); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 {
		locked = "/proc" // root ignores permissions, but cannot create files here either
	}
	cfg.DataDir = locked + "/new"
	examine(t, cfg).want(t, Fail, Disk, locked+" cannot be written to")
}

func TestPorts_InUse_Fail(t *testing.T) {
	t.Parallel()
	cfg := here(t)
	taken := func() string {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l.Addr().String()
	}
	cfg.APIAddr, cfg.OpsAddr, cfg.PeerAddr = []string{taken()}, taken(), taken()
	got := examine(t, cfg)
	for _, flag := range []string{"--api-addr " + cfg.APIAddr[0], "--ops-addr", "--peer-addr"} {
		got.want(t, Fail, Port, flag, "another program uses it", "ss -ltnp")
	}
	cfg.APIAddr = []string{"192.0.2.1:5625"} // a documentation address: nobody has it
	examine(t, cfg).want(t, Fail, Port, "192.0.2.1:5625", "does not have the address")
}

func TestJoin_UnknownName_Fails(t *testing.T) {
	cfg := here(t)
	cfg.Join, cfg.ClusterSize = []string{"dns:sidelock.invalid:5626", "file:" + cfg.DataDir + "/none"}, 3
	got := examine(t, cfg)
	got.want(t, Fail, Join, "dns:sidelock.invalid:5626: ", "correct --join")
	got.want(t, Fail, Join, "file:", "no such file")
}
