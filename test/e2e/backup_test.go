//go:build e2e

package e2e_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// runAgainst runs a command against a node, checks its exit code and that it prints the given texts, and returns its
// standard output.
func runAgainst(t *testing.T, n *testcluster.Node, args []string, code int, texts ...string) string {
	t.Helper()
	ran := n.Run(append([]string{args[0], "--server", n.API}, args[1:]...)...)
	if ran.ExitCode != code {
		t.Fatalf("%v: exit code %d, want %d: %s%s", args, ran.ExitCode, code, ran.Stdout, ran.Stderr)
	}
	for _, text := range texts {
		if !strings.Contains(ran.Stdout+ran.Stderr, text) {
			t.Errorf("%v did not print %q: %s%s", args, text, ran.Stdout, ran.Stderr)
		}
	}
	return ran.Stdout
}

// editBackup changes a backup file and updates its checksum.
func editBackup(t *testing.T, path string, edit func(*admin.Backup)) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	backup, err := admin.ReadBackup(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	edit(backup)
	var edited bytes.Buffer
	if _, err := backup.WriteTo(&edited); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, edited.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestRestore_NewClusterWithClockBehind_KeepsValuesRoundsAndTokenOrder(t *testing.T) {
	parallel(t)
	old := testcluster.Start(t, 1).Nodes[0]
	fresh := testcluster.Start(t, 1).Nodes[0]
	file := filepath.Join(t.TempDir(), "nightly backup")
	// The old cluster's tokens are a year ahead, as if its clock had been.
	old.AdminRequest("POST", "/v1/restore", "last_token", fmt.Sprint(time.Now().AddDate(1, 0, 0).UnixMicro()),
		"force", "true", "cluster_id", "other").Want(t, 200)
	for _, round := range []string{"mon", "tue"} {
		runAgainst(t, old, []string{"run", "job", "--round", round, "--", "true"}, 0)
	}
	old.Put("/v1/values/newer", "value", "old").Want(t, 200)
	const binary = "\x00\xff"
	old.Put("/v1/values/format", "value_base64", base64.StdEncoding.EncodeToString([]byte(binary))).Want(t, 200)
	lastToken := old.Post("/v1/locks/db").Want(t, 201).Body.Token
	runAgainst(t, old, []string{"backup", file}, 0, "saved 2 values and the rounds of 1 job")
	runAgainst(t, old, []string{"backup", file, "--prefix", "x"}, 1, "covers all names")
	runAgainst(t, testcluster.Start(t, 1).Leader(), []string{"backup", file}, 1, "holds a backup of another cluster")
	editBackup(t, file, func(b *admin.Backup) { b.CreatedAt = b.CreatedAt.Add(-49 * time.Hour) })

	fresh.Put("/v1/values/newer", "value", "new").Want(t, 200)
	runAgainst(t, fresh, []string{"restore", file, "--data-dir", old.Dir}, 1, "belongs to a different cluster")
	runAgainst(t, fresh, []string{"restore", file, "--allow-other-cluster"}, 1, "nothing was restored", "--force")
	runAgainst(t, fresh, []string{"restore", file, "--allow-other-cluster", "--force", "--dry-run"}, 0, "newer: would keep")
	runAgainst(t, fresh, []string{"restore", file, "--allow-other-cluster", "--force"}, 0, "(2d1h ago)", "newer: kept", "values: 1 restored, 0 unchanged, 1 kept",
		"jobs: 1 restored")
	fresh.Kill()
	fresh.Start()
	fresh.AwaitReady()
	if got := fresh.Post("/v1/locks/db").Want(t, 201).Body.Token; got <= lastToken {
		t.Errorf("got token %d after %d", got, lastToken)
	}
	for _, round := range []string{"mon", "tue"} {
		fresh.Post("/v1/locks/job", "round", round).Want(t, 409, "round_done")
	}
	if got := requestWithKey(t, fresh, "", "GET", "/v1/values/format?raw=true"); got != binary {
		t.Errorf("got the value %q, want %q", got, binary)
	}
	runAgainst(t, fresh, []string{"value", "get", "newer"}, 0, "new")
	runAgainst(t, fresh, []string{"restore", file, "--allow-other-cluster", "--overwrite", "--prefix", "new"}, 0, "values: 1 restored, 0 unchanged, 0 kept")
	runAgainst(t, fresh, []string{"value", "get", "newer"}, 0, "old")
}

func TestRestore_IntoOtherClusterInUse_DoesNotSkipItsRound(t *testing.T) {
	parallel(t)
	staging, production := testcluster.Start(t, 1).Nodes[0], testcluster.Start(t, 1).Nodes[0]
	file := filepath.Join(t.TempDir(), "backup")
	runAgainst(t, staging, []string{"run", "invoices", "--round", "dec", "--", "true"}, 0)
	runAgainst(t, staging, []string{"backup", file}, 0)
	runAgainst(t, production, []string{"restore", file, "--dry-run"}, 0, "jobs: 1 to restore")
	runAgainst(t, production, []string{"run", "invoices", "--round", "nov", "--", "true"}, 0)

	for _, flags := range [][]string{nil, {"--dry-run"}, {"--force", "--overwrite"}} {
		runAgainst(t, production, append([]string{"restore", file}, flags...), 1, "nothing was restored", "--allow-other-cluster")
	}
	production.AdminRequest("POST", "/v1/restore", "last_token", "1", "cluster_id", "staging").Want(t, 409, "cluster_mismatch")
	runAgainst(t, production, []string{"restore", file, "--allow-other-cluster", "--dry-run"}, 0,
		"invoices: would restore the rounds", "nothing was changed")
	production.Post("/v1/locks/invoices", "round", "dec").Want(t, 201)
}

func TestRestore_InvalidThenInterrupted_CanBeRepeated(t *testing.T) {
	parallel(t)
	n := testcluster.Start(t, 1, "--initial-max-state-mib", "1").Nodes[0]
	file, lastToken := filepath.Join(t.TempDir(), "backup"), uint64(time.Now().AddDate(1, 0, 0).UnixMicro())
	runAgainst(t, n, []string{"backup", file}, 0, "saved 0 values", "the backup is empty")
	runAgainst(t, n, []string{"backup"}, 0, "the backup is empty")
	editBackup(t, file, func(b *admin.Backup) { b.LastToken = lastToken })
	runAgainst(t, n, []string{"restore", file, "--force"}, 0, "greater than "+strconv.FormatUint(lastToken, 10))
	if got := n.Post("/v1/locks/db").Want(t, 201).Body.Token; got <= lastToken {
		t.Errorf("got token %d after restoring an empty backup with the last token %d", got, lastToken)
	}
	const count = 250 // more than one page, and more than the cluster has space for
	editBackup(t, file, func(b *admin.Backup) {
		for i := range count {
			b.Records = append(b.Records, api.BackupRecord{Name: fmt.Sprintf("v%03d", i),
				Value: &api.BackupValue{Data: make([]byte, 1<<10), Version: 1}})
		}
		b.Records[0].Value.Data = bytes.Repeat([]byte{0xff}, 32<<10) // the longest possible request
		b.Records[count-1].Value.Data = make([]byte, 32<<10+1)
	})
	runAgainst(t, n, []string{"restore", file}, 1, "nothing was restored", `invalid record "v249"`)
	n.Get("/v1/values/v000").Want(t, 404, "no_value")
	editBackup(t, file, func(b *admin.Backup) { b.Records[count-1].Value.Data = make([]byte, 1<<10) })
	runAgainst(t, n, []string{"restore", file}, 1, "the restore is incomplete")
	n.Put("/v1/values/v000", "value", "progress").Want(t, 200)
	runAgainst(t, n, []string{"limits", "--max-state-mib", "2"}, 0)
	runAgainst(t, n, []string{"restore", file}, 0, "v000: kept")
	runAgainst(t, n, []string{"restore", file}, 0, "values: 0 restored, 249 unchanged, 1 kept")
	runAgainst(t, n, []string{"backup", file}, 0, "saved 250 values")
	if err := os.Truncate(file, 4096); err != nil {
		t.Fatal(err)
	}
	runAgainst(t, n, []string{"restore", file}, 1, "nothing was restored", "truncated")
}

func TestBackup_DiskRolledBack_KeepsNewerFileUntilRestore(t *testing.T) {
	parallel(t)
	n := testcluster.Start(t, 1).Nodes[0]
	file, snapshot := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "snapshot")
	nightly := []string{"backup", file}
	workAndStop := func(round, progress string) {
		runAgainst(t, n, []string{"run", "job", "--round", round, "--", "true"}, 0)
		n.Put("/v1/values/import", "value", progress).Want(t, 200)
		n.Put("/v1/values/unchanged", "value", "same").Want(t, 200)
		runAgainst(t, n, nightly, 0)
		stopGracefully(t, n)
	}
	workAndStop("mon", "1")
	n.CopyDataTo(snapshot)
	n.Start()
	n.AwaitReady()
	workAndStop("tue", "4200")
	if err := os.RemoveAll(n.Dir); err != nil {
		t.Fatal(err)
	}
	testcluster.CopyFiles(t, snapshot, n.Dir)
	n.Start()
	n.AwaitReady()

	runAgainst(t, n, nightly, 1, "no backup was written", "a newer value of import", "sidelock restore --overwrite")
	runAgainst(t, n, []string{"restore", file, "--overwrite", "--prefix", "import"}, 0)
	runAgainst(t, n, []string{"value", "get", "import"}, 0, "4200")
	runAgainst(t, n, nightly, 1, "a newer round of job")
	runAgainst(t, n, []string{"restore", file, "--overwrite"}, 0)
	runAgainst(t, n, nightly, 0)
}

func TestBackup_OrdinaryChanges_NeedNoOverwrite(t *testing.T) {
	parallel(t)
	n := testcluster.Start(t, 1).Nodes[0]
	file := filepath.Join(t.TempDir(), "backup")
	n.Put("/v1/values/obsolete", "value", "1").Want(t, 200)
	n.Put("/v1/values/kept", "value", "1").Want(t, 200)
	for _, change := range []func(){
		func() { runAgainst(t, n, []string{"run", "job", "--round", "tue", "--", "true"}, 0) },
		func() { n.AdminRequest("DELETE", "/v1/rounds", "name", "job").Want(t, 200) },
		func() { runAgainst(t, n, []string{"run", "job", "--round", "mon", "--", "false"}, 1) },
		func() { n.Post("/v1/locks/job", "round", "wed").Want(t, 201) },
		func() { n.Delete("/v1/values/obsolete").Want(t, 200) },
		func() { runAgainst(t, n, []string{"restore", file}, 0) },
	} {
		change()
		runAgainst(t, n, []string{"backup", file}, 0)
	}
}

func TestBackup_NarrowKey_SaysThatItIsPartial(t *testing.T) {
	parallel(t)
	dir := testcluster.ShortTempDir(t)
	all, web := "all-5c1d8e0f3a7b4926d1c8e5f2a9b3e07d", "web-5c1d8e0f3a7b4926d1c8e5f2a9b3e07d"
	for name, content := range map[string]string{"all": all, "web": web, "keys": "keys:\n" +
		"  - {name: all, key: " + all + `, verbs: [read, write, admin], prefixes: ["*"]}` + "\n" +
		"  - {name: web, key: " + web + ", verbs: [read, write], prefixes: [web]}\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	n := testcluster.NewUnstarted(t, 1, "--api-auth-file", dir+"/keys", "--audit-log", dir+"/audit", "--peer-insecure").Nodes[0]
	n.Start()
	n.AwaitReady()
	for _, name := range []string{"web.row", "billing.row"} {
		requestWithKey(t, n, all, "PUT", "/v1/values/"+name+"?value=1")
	}
	const partial = "the backup is partial: its API key could read only the prefixes web"
	file := dir + "/backup"
	runAgainst(t, n, []string{"backup", file, "--api-key-file", dir + "/all", "--prefix", "b"}, 0, "1 value", "is partial")
	runAgainst(t, n, []string{"backup", file, "--api-key-file", dir + "/web"}, 1, "covers the names that start with b")
	runAgainst(t, n, []string{"backup", file, "--api-key-file", dir + "/web", "--overwrite"}, 0, "1 value", partial)
	runAgainst(t, n, []string{"backup", file, "--api-key-file", dir + "/web"}, 0, "1 value", partial)
	runAgainst(t, n, []string{"restore", file, "--api-key-file", dir + "/web"}, 1, "nothing was restored", "required verb admin")
	runAgainst(t, n, []string{"restore", file, "--api-key-file", dir + "/all"}, 0, partial, "1 unchanged")
	testcluster.Eventually(t, testenv.Timeout, "the restore is audited", func() error {
		if log, _ := os.ReadFile(dir + "/audit"); !bytes.Contains(log, []byte(`"msg":"restored"`)) {
			return fmt.Errorf("audit log: %s", log)
		}
		return nil
	})
}

func TestBackup_WithoutQuorum_NeedsStaleFlag(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3)
	n, file := g.Leader(), filepath.Join(t.TempDir(), "backup")
	runAgainst(t, n, []string{"backup", file}, 0)
	n.Put("/v1/values/rows", "value", "1200").Want(t, 200)
	testcluster.Eventually(t, testenv.Timeout, n.Name+" to apply the write", func() error {
		if a := n.Get("/v1/values/rows", "consistency", "local"); a.Status != 200 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	for _, other := range g.NodesExcept(n) {
		other.Kill()
	}
	runAgainst(t, n, []string{"backup", file}, 1, "no backup was written", "--stale")
	editBackup(t, file, func(*admin.Backup) {}) // the previous backup is intact
	stdout := runAgainst(t, n, []string{"backup", "--stale"}, 0, "the backup is stale")
	b, err := admin.ReadBackup(strings.NewReader(stdout))
	if err != nil || b.Staleness == nil || len(b.Records) != 1 || string(b.Records[0].Value.Data) != "1200" {
		t.Errorf("got %+v, %v", b, err)
	}
}
