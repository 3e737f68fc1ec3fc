// This test opens the data directories of a build before the first release. Their text files have an older layout.

package raftnode

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/recording"
)

func TestDataCompat_Prerelease_CanBeOpened(t *testing.T) {
	recording.ForEach(t, "testdata/data", "[0-9]*.zip", func(t *testing.T, file string) {
		checkPrereleaseData(t, strings.TrimSuffix(file, ".zip"))
	})
}

// checkPrereleaseData starts a cluster from archived data directories and checks its state.
func checkPrereleaseData(t *testing.T, file string) {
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
		if got := tc.dumpPrereleaseState(); got != string(want) {
			t.Errorf("got cluster state\n%s\nwant\n%s", got, want)
		}
		tc.exercisePrereleaseState()
	}, func(tc *testCluster) {
		if err := os.CopyFS(tc.root, data); err != nil {
			t.Fatal(err)
		}
	})
}

// exercisePrereleaseState continues as the cluster's clients would.
func (tc *testCluster) exercisePrereleaseState() {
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
	late := new("late")
	wantRejection(lease.StaleToken, &lease.StoreLockValue{Name: "deploy", NewLockValue: late, Token: old})
	c := lockCommand("other", "three", time.Hour, 1)
	c.APIKeyName, c.APIKeyQuota = "team", 2
	wantRejection(lease.QuotaExceeded, &c)
	c = lockCommand("nightly", "again", time.Hour, 1)
	c.Round = &lease.RoundRequest{Name: "monday"}
	wantRejection(lease.RoundDone, &c)
	if a := tc.mustQuery(h, lease.Query{Type: lease.QueryLease, Lease: leaseIDFor("gone")}); a.Lease.EndReason != lease.ReasonReleased {
		tc.t.Errorf("a released lease: %+v", a)
	}
}

// dumpPrereleaseState formats the client-visible state of every resource.
func (tc *testCluster) dumpPrereleaseState() string {
	var b strings.Builder
	for _, kind := range []lease.ResourceKind{lease.KindLock, lease.KindElection} {
		all := tc.mustQuery(tc.hosts[0], lease.Query{Type: lease.QueryList, Kind: kind, PageSize: lease.MaxListLimit})
		for _, name := range all.Resources {
			a := tc.mustQuery(tc.hosts[0], lease.Query{Type: lease.QueryHistory, PageSize: 1000,
				Kind: kind, Name: name.Name, WithLockValues: true})
			fmt.Fprintf(&b, "%v %s\n", kind, name.Name)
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
				fmt.Fprintf(&b, "  value %q, version %d\n", v.Data, v.Version)
			}
			for _, e := range a.History[max(0, len(a.History)-3):] {
				fmt.Fprintf(&b, "  %v: %s, token %d, reason %q\n", e.Type, e.Owner, e.Token, e.Message)
			}
		}
	}
	return b.String()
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
