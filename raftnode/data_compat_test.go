package raftnode

import (
	"archive/zip"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

var update = flag.Bool("update", false, "regenerate testdata/data/unreleased")

const (
	releasedDataDir   = "testdata/data" // contains one directory per release
	unreleasedDataDir = releasedDataDir + "/unreleased"
)

// TestDataCompat_EarlierReleases_CanBeOpened opens data directories written by earlier builds and continues to use
// their clusters. Each is stored as a zip file, with a text file that holds the last state that clients could see.
//
// The -update flag writes the directories for the next release. Released ones never change; see
// docs/internals/releasing.md.
func TestDataCompat_EarlierReleases_CanBeOpened(t *testing.T) {
	if *update {
		t.Run("update", func(t *testing.T) {
			for _, size := range []int{1, 3} {
				for how, end := range map[string]func(*testHost){"stopped": (*testHost).stop, "killed": (*testHost).kill} {
					file := fmt.Sprintf("%s/%d-%s", unreleasedDataDir, size, how)
					t.Run(file, func(t *testing.T) { writeArchivedData(t, file, size, end) })
				}
			}
		})
	}
	files, err := filepath.Glob(releasedDataDir + "/*/*.zip")
	if err != nil || len(files) == 0 {
		t.Fatalf("no data directories: %v", err)
	}
	for _, file := range files {
		t.Run(file, func(t *testing.T) { checkArchivedData(t, strings.TrimSuffix(file, ".zip")) })
	}
}

// checkArchivedData starts a cluster from archived data directories and checks its state.
func checkArchivedData(t *testing.T, file string) {
	want, err := os.ReadFile(file + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	data, err := zip.OpenReader(file + ".zip")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { data.Close() })
	nodes, err := fs.ReadDir(data, ".")
	if err != nil {
		t.Fatal(err)
	}
	runCluster(t, len(nodes), func(tc *testCluster) {
		if got := tc.dumpState(); got != string(want) {
			t.Errorf("got cluster state\n%s\nwant\n%s", got, want)
		}
		tc.exercisePopulatedState()
	}, func(tc *testCluster) {
		if err := os.CopyFS(tc.root, data); err != nil {
			t.Fatal(err)
		}
	})
}

// writeArchivedData populates a cluster and archives its data directories.
func writeArchivedData(t *testing.T, file string, size int, end func(*testHost)) {
	runCluster(t, size, func(tc *testCluster) {
		tc.populateState()
		dump := tc.dumpState()
		all := t.TempDir()
		for _, h := range tc.hosts {
			end(h)
			if err := copyDir(h.dir, filepath.Join(all, h.name)); err != nil {
				t.Fatal(err)
			}
			if list, err := filepath.Glob(filepath.Join(h.dir, "snapshots/*/state.bin")); err != nil || len(list) == 0 {
				t.Errorf("%s has no snapshot: %v", h.name, err)
			}
		}
		if err := os.MkdirAll(unreleasedDataDir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file+".txt", []byte(dump), 0o644); err != nil {
			t.Fatal(err)
		}
		out, err := os.Create(file + ".zip")
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		data := zip.NewWriter(out)
		if err := data.AddFS(os.DirFS(all)); err != nil {
			t.Fatal(err)
		}
		if err := data.Close(); err != nil {
			t.Fatal(err)
		}
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}

// mustDo sends a command that must succeed.
func (tc *testCluster) mustDo(c lease.Command) {
	tc.t.Helper()
	if out := tc.mustSubmit(tc.hosts[0], c); out.Code != lease.OK {
		tc.t.Fatalf("%+v: %+v", c, out)
	}
}

// tokenOf returns the token of the only holder of a lock.
func (tc *testCluster) tokenOf(lock string) lease.Token {
	tc.t.Helper()
	a := tc.mustQuery(tc.hosts[0], lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: lock})
	if len(a.Resource.Holders) != 1 {
		tc.t.Fatalf("%s has %d holders", lock, len(a.Resource.Holders))
	}
	return a.Resource.Holders[0].Token
}

// populateState creates every kind of state, both in a snapshot and in the log that follows it.
func (tc *testCluster) populateState() {
	lock := func(name, who string, change func(*lease.Command)) {
		tc.t.Helper()
		c := lockCommand(name, who, time.Hour, 1)
		change(&c)
		tc.mustDo(c)
	}
	plain := func(*lease.Command) {}
	release := func(name, who string) lease.Command {
		return lease.Command{Op: lease.OpRelease, Kind: lease.KindLock, Name: name, Lease: leaseIDFor(who)}
	}
	ofTeam := func(c *lease.Command) { c.HolderLimit, c.APIKeyName, c.APIKeyQuota = 2, "team", 2 }

	lock("deploy", "web", func(c *lease.Command) {
		c.Metadata, c.NewLockValue = []lease.MetadataPair{{Key: "build", Value: "17"}}, &lease.LockValueWrite{Data: "step 1", Flags: 7}
	})
	lock("pool", "one", ofTeam)
	lock("nightly", "monday", func(c *lease.Command) { c.Round = &lease.RoundRequest{Name: "monday"} })
	done := release("nightly", "monday")
	done.ExitCode = new(uint8)
	tc.mustDo(done)
	tc.mustDo(lease.Command{Op: lease.OpCreateLease, Lease: leaseIDFor("batch"), Owner: "batch", TTL: time.Hour})
	lock("table.a", "batch", plain)
	for i := range 40 {
		tc.mustDo(lease.Command{Op: lease.OpStoreLockValue, Name: "config", NewLockValue: &lease.LockValueWrite{Data: fmt.Sprint("version ", i)}})
	}
	tc.sleep(3 * time.Second) // a snapshot is written

	lock("table.b", "batch", plain)
	lock("pool", "two", ofTeam)
	lock("nightly", "tuesday", func(c *lease.Command) { c.Round = &lease.RoundRequest{Name: "tuesday", MaxAttempts: 3} })
	lock("stuck", "lost", plain)
	tc.mustDo(lease.Command{Op: lease.OpForceRelease, Kind: lease.KindLock, Name: "stuck", Token: tc.tokenOf("stuck"),
		Message: "hangs"})
	lock("short", "gone", plain)
	tc.mustDo(release("short", "gone"))
	for _, who := range []string{"chief", "standby"} {
		lock("leader", who, func(c *lease.Command) { c.Kind, c.Wait, c.ClaimValue = lease.KindElection, true, who+":80" })
	}
	lock("deploy", "next", func(c *lease.Command) { c.Wait = true })
}

// exercisePopulatedState continues from populateState as the cluster's clients would.
func (tc *testCluster) exercisePopulatedState() {
	h := tc.hosts[0]
	old := tc.tokenOf("deploy")
	tc.mustRenew(h, "deploy", "web")
	tc.mustRelease(h, "deploy", "web")
	if next := tc.mustAcquire(h, lockCommand("deploy", "next", time.Hour, 2)); next.Token <= old {
		tc.t.Errorf("the token %d follows %d", next.Token, old)
	}
	wantRejection := func(want lease.Code, c lease.Command) {
		tc.t.Helper()
		if out := tc.mustSubmit(h, c); out.Code != want {
			tc.t.Errorf("%+v: %+v, want %s", c, out, want)
		}
	}
	late := &lease.LockValueWrite{Data: "late"}
	wantRejection(lease.StaleToken, lease.Command{Op: lease.OpStoreLockValue, Name: "deploy", Token: old, NewLockValue: late})
	c := lockCommand("other", "three", time.Hour, 1)
	c.APIKeyName, c.APIKeyQuota = "team", 2
	wantRejection(lease.QuotaExceeded, c)
	c = lockCommand("nightly", "again", time.Hour, 1)
	c.Round = &lease.RoundRequest{Name: "monday"}
	wantRejection(lease.RoundDone, c)
	if a := tc.mustQuery(h, lease.Query{Type: lease.QueryLease, Lease: leaseIDFor("gone")}); a.Lease.EndReason != lease.ReasonReleased {
		tc.t.Errorf("a released lease: %+v", a)
	}
}

// dumpState formats the client-visible state of every resource.
func (tc *testCluster) dumpState() string {
	var b strings.Builder
	for _, space := range []lease.ResourceKind{lease.KindLock, lease.KindElection} {
		all := tc.mustQuery(tc.hosts[0], lease.Query{Type: lease.QueryList, Kind: space, PageSize: lease.MaxListLimit})
		for _, name := range all.Resources {
			a := tc.mustQuery(tc.hosts[0], lease.Query{Type: lease.QueryHistory, Kind: space, Name: name.Name, WithLockValues: true})
			fmt.Fprintf(&b, "%v %s\n", space, name.Name)
			for _, h := range a.Resource.Holders {
				fmt.Fprintf(&b, "  %s via %s has token %d, limit %d, value %q, metadata %v, ended %q\n", h.Owner, h.ViaNode, h.Token,
					h.HolderLimit, h.ClaimValue, h.Metadata, h.EndReason)
			}
			for _, q := range a.Resource.Queue {
				fmt.Fprintf(&b, "  %s via %s waits, limit %d, value %q\n", q.Owner, q.ViaNode, q.HolderLimit, q.ClaimValue)
			}
			if r := a.Resource.Round; r != nil {
				fmt.Fprintf(&b, "  round %s: run %d of %d by %s is %v, exit code %d\n", r.Name, r.Attempt, r.MaxAttempts, r.Owner,
					r.State, r.ExitCode)
			}
			if v := a.Resource.LockValue; v != nil {
				fmt.Fprintf(&b, "  value %q, flags %d, version %d\n", v.Data, v.Flags, v.Version)
			}
			for _, e := range a.History[max(0, len(a.History)-3):] {
				fmt.Fprintf(&b, "  %v: %s, token %d, reason %q\n", e.Type, e.Owner, e.Token, e.Message)
			}
		}
	}
	return b.String()
}
