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

var update = flag.Bool("update", false, "write testdata/data/unreleased anew")

const (
	releasedData = "testdata/data" // a directory for each release
	unreleased   = releasedData + "/unreleased"
)

// TestReleasedData_ThisBuild_GoesOn opens data directories that earlier builds have written, and goes on where
// their groups ended. Each is a zip file, beside a text that says what the group told its clients last.
//
// -update writes the directories of the next release. Released ones never change: see docs/releases.md.
func TestReleasedData_ThisBuild_GoesOn(t *testing.T) {
	if *update {
		t.Run("update", func(t *testing.T) {
			for _, size := range []int{1, 3} {
				for how, end := range map[string]func(*host){"stopped": (*host).stop, "killed": (*host).kill} {
					file := fmt.Sprintf("%s/%d-%s", unreleased, size, how)
					t.Run(file, func(t *testing.T) { writeData(t, file, size, end) })
				}
			}
		})
	}
	files, err := filepath.Glob(releasedData + "/*/*.zip")
	if err != nil || len(files) == 0 {
		t.Fatalf("no data directories: %v", err)
	}
	for _, file := range files {
		t.Run(file, func(t *testing.T) { readData(t, strings.TrimSuffix(file, ".zip")) })
	}
}

// readData opens the data directories of a group.
func readData(t *testing.T, file string) {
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
	inFakeTime(t, len(nodes), func(w *world) {
		if got := w.tells(); got != string(want) {
			t.Errorf("the group says\n%s\nand said before\n%s", got, want)
		}
		w.resumeStory()
	}, func(w *world) {
		if err := os.CopyFS(w.root, data); err != nil {
			t.Fatal(err)
		}
	})
}

// writeData writes the data directories of a group.
func writeData(t *testing.T, file string, size int, end func(*host)) {
	inFakeTime(t, size, func(w *world) {
		w.tellStory()
		said := w.tells()
		all := t.TempDir()
		for _, h := range w.hosts {
			end(h)
			if err := copyDir(h.dir, filepath.Join(all, h.name)); err != nil {
				t.Fatal(err)
			}
			if list, err := filepath.Glob(filepath.Join(h.dir, "snapshots/*/state.bin")); err != nil || len(list) == 0 {
				t.Errorf("%s has no snapshot: %v", h.name, err)
			}
		}
		if err := os.MkdirAll(unreleased, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file+".txt", []byte(said), 0o644); err != nil {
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
	}, func(w *world) { w.tune = small })
}

// mustDo sends a command that must succeed.
func (w *world) mustDo(c lease.Command) {
	w.t.Helper()
	if out := w.do(w.hosts[0], c); out.Code != lease.OK {
		w.t.Fatalf("%+v: %+v", c, out)
	}
}

// tokenOf returns the token of the only holder of a lock.
func (w *world) tokenOf(lock string) lease.Token {
	w.t.Helper()
	a := w.ask(w.hosts[0], lease.Query{Kind: lease.QueryName, Space: lease.Locks, Name: lock})
	if len(a.Info.Holders) != 1 {
		w.t.Fatalf("%s has %d holders", lock, len(a.Info.Holders))
	}
	return a.Info.Holders[0].Token
}

// tellStory leaves something of each kind in the group, in a snapshot and in the log behind it.
func (w *world) tellStory() {
	lock := func(name, who string, change func(*lease.Command)) {
		w.t.Helper()
		c := lockCommand(name, who, time.Hour, 1)
		change(&c)
		w.mustDo(c)
	}
	plain := func(*lease.Command) {}
	release := func(name, who string) lease.Command {
		return lease.Command{Op: lease.OpRelease, Space: lease.Locks, Name: name, Lease: leaseOf(who)}
	}
	ofTeam := func(c *lease.Command) { c.Limit, c.Account, c.Quota = 2, "team", 2 }

	lock("deploy", "web", func(c *lease.Command) {
		c.Metadata, c.Write = []lease.Pair{{Key: "build", Value: "17"}}, &lease.Write{Data: "step 1", Flags: 7}
	})
	lock("pool", "one", ofTeam)
	lock("nightly", "monday", func(c *lease.Command) { c.Round = &lease.RoundRequest{Name: "monday"} })
	done := release("nightly", "monday")
	done.Exit = new(uint8)
	w.mustDo(done)
	w.mustDo(lease.Command{Op: lease.OpCreateLease, Lease: leaseOf("batch"), Owner: "batch", TTL: time.Hour})
	lock("table.a", "batch", plain)
	for i := range 40 {
		w.mustDo(lease.Command{Op: lease.OpStore, Name: "config", Write: &lease.Write{Data: fmt.Sprint("version ", i)}})
	}
	w.sleep(3 * time.Second) // a snapshot is written

	lock("table.b", "batch", plain)
	lock("pool", "two", ofTeam)
	lock("nightly", "tuesday", func(c *lease.Command) { c.Round = &lease.RoundRequest{Name: "tuesday", Runs: 3} })
	lock("stuck", "lost", plain)
	w.mustDo(lease.Command{Op: lease.OpForceRelease, Space: lease.Locks, Name: "stuck", Token: w.tokenOf("stuck"),
		Why: "hangs"})
	lock("short", "gone", plain)
	w.mustDo(release("short", "gone"))
	for _, who := range []string{"chief", "standby"} {
		lock("leader", who, func(c *lease.Command) { c.Space, c.Wait, c.Value = lease.Elections, true, who+":80" })
	}
	lock("deploy", "next", func(c *lease.Command) { c.Wait = true })
}

// resumeStory goes on as the clients of the group do.
func (w *world) resumeStory() {
	h := w.hosts[0]
	old := w.tokenOf("deploy")
	w.mustRenew(h, "deploy", "web")
	w.mustRelease(h, "deploy", "web")
	if next := w.mustHold(h, lockCommand("deploy", "next", time.Hour, 2)); next.Token <= old {
		w.t.Errorf("the token %d follows %d", next.Token, old)
	}
	refused := func(want lease.Code, c lease.Command) {
		w.t.Helper()
		if out := w.do(h, c); out.Code != want {
			w.t.Errorf("%+v: %+v, want %s", c, out, want)
		}
	}
	late := &lease.Write{Data: "late"}
	refused(lease.StaleToken, lease.Command{Op: lease.OpStore, Name: "deploy", Token: old, Write: late})
	c := lockCommand("other", "three", time.Hour, 1)
	c.Account, c.Quota = "team", 2
	refused(lease.QuotaExceeded, c)
	c = lockCommand("nightly", "again", time.Hour, 1)
	c.Round = &lease.RoundRequest{Name: "monday"}
	refused(lease.RoundDone, c)
	if a := w.ask(h, lease.Query{Kind: lease.QueryLease, Lease: leaseOf("gone")}); a.Lease.Reason != lease.Released {
		w.t.Errorf("a released lease: %+v", a)
	}
}

// tells returns what the group tells its clients of each name.
func (w *world) tells() string {
	var b strings.Builder
	for _, space := range []lease.Space{lease.Locks, lease.Elections} {
		all := w.ask(w.hosts[0], lease.Query{Kind: lease.QueryNames, Space: space, Limit: lease.MaxListLimit})
		for _, name := range all.Infos {
			a := w.ask(w.hosts[0], lease.Query{Kind: lease.QueryHistory, Space: space, Name: name.Name, Values: true})
			fmt.Fprintf(&b, "%v %s\n", space, name.Name)
			for _, h := range a.Info.Holders {
				fmt.Fprintf(&b, "  %s via %s has token %d, limit %d, value %q, metadata %v, ended %q\n", h.Owner, h.Via, h.Token,
					h.Limit, h.Value, h.Metadata, h.Ended)
			}
			for _, q := range a.Info.Queue {
				fmt.Fprintf(&b, "  %s via %s waits, limit %d, value %q\n", q.Owner, q.Via, q.Limit, q.Value)
			}
			if r := a.Info.Round; r != nil {
				fmt.Fprintf(&b, "  round %s: run %d of %d by %s is %v, exit code %d\n", r.Name, r.Run, r.Runs, r.Owner,
					r.Outcome, r.Exit)
			}
			if v := a.Info.Stored; v != nil {
				fmt.Fprintf(&b, "  value %q, flags %d, version %d\n", v.Data, v.Flags, v.Version)
			}
			for _, e := range a.History[max(0, len(a.History)-3):] {
				fmt.Fprintf(&b, "  %v: %s, token %d, reason %q\n", e.Kind, e.Owner, e.Token, e.Why)
			}
		}
	}
	return b.String()
}
