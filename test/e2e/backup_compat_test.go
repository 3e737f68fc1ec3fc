//go:build e2e

package e2e_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/recording"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

var backedUpValues = map[string]string{"rows": "1200", "binary": "\x00\xff", "empty": "", "team.größe": "süd", "mail": "sent"}

// TestBackupCompat_EarlierReleases_RestoreWhole restores the backup of each release into a new cluster. A backup of that
// cluster must then have every field of every record, and its clients must find their values and rounds.
func TestBackupCompat_EarlierReleases_RestoreWhole(t *testing.T) {
	parallel(t)
	const root = "testdata/backups"
	recording.Update(t, root, func(t *testing.T, dir string) {
		n := testcluster.Start(t, 1).Nodes[0]
		populateForBackup(t, n)
		runAgainst(t, n, []string{"backup", filepath.Join(dir, "backup.json")}, 0)
	})
	recording.ForEach(t, root, "*.json", func(t *testing.T, file string) {
		n := testcluster.Start(t, 1).Nodes[0]
		runAgainst(t, n, []string{"restore", file, "--force"}, 0) // this machine's clock may be behind the recording's
		want := decodeRawBackup(t, recording.Read(t, file))
		got := decodeRawBackup(t, []byte(runAgainst(t, n, []string{"backup"}, 0)))
		if err := findLostField("records", want.Records, got.Records); err != nil {
			t.Error(err)
		}
		for name, value := range backedUpValues {
			if a := n.Get("/v1/values/"+name, "raw", "true").Want(t, 200); a.RawBody != value {
				t.Errorf("%s, want %q", a, value)
			}
		}
		for round, code := range map[string]string{"sunday": "round_failed", "monday": "round_done", "tuesday": "round_failed"} {
			n.Post("/v1/locks/mail", "round", round).Want(t, 409, code)
		}
		n.Post("/v1/locks/mail", "round", "monday", "job", "other").Want(t, 422, "round_conflict")
		n.Post("/v1/locks/hourly", hourlyRound(1)...).Want(t, 409, "round_done")
		if token := n.Post("/v1/locks/db").Want(t, 201).Body.Token; token <= want.LastToken {
			t.Errorf("got token %d after %d", token, want.LastToken)
		}
	})
}

// populateForBackup creates values and rounds that use every field of a backup's records.
func populateForBackup(t *testing.T, n *testcluster.Node) {
	for name, value := range backedUpValues {
		n.Put("/v1/values/"+name, "value_base64", base64.StdEncoding.EncodeToString([]byte(value))).Want(t, 200)
	}
	lost := n.Post("/v1/locks/mail", "round", "sunday", "ttl", "1h").Want(t, 201)
	n.Delete("/v1/locks/mail", "lease", lost.Body.Lease).Want(t, 200)
	runRound(t, n, "mail", 0, "round", "monday", "job", "send")
	runRound(t, n, "mail", 3, "round", "tuesday", "job", "send", "owner", "first")
	runRound(t, n, "mail", 4, "round", "tuesday", "job", "send", "owner", "second", "max_attempts", "2", "rerun", "true")
	for i := range lease.MaxRetainedRounds + 1 {
		runRound(t, n, "hourly", 0, hourlyRound(i)...)
	}
}

// runRound acquires a lock with the given parameters, and releases it with an exit code.
func runRound(t *testing.T, n *testcluster.Node, name string, exitCode int, pairs ...string) {
	t.Helper()
	held := n.Post("/v1/locks/"+name, append(pairs, "ttl", "1h")...).Want(t, 201)
	n.Delete("/v1/locks/"+name, "lease", held.Body.Lease, "exit_code", fmt.Sprint(exitCode)).Want(t, 200)
}

// rawBackup is a backup that was decoded without the product's types, which would hide a field that they have lost.
type rawBackup struct {
	LastToken uint64 `json:"last_token"`
	Records   any    `json:"records"`
}

func decodeRawBackup(t *testing.T, content []byte) rawBackup {
	t.Helper()
	var file struct{ Backup rawBackup }
	if err := json.Unmarshal(content, &file); err != nil || file.Backup.Records == nil {
		t.Fatalf("%v: %s", err, content)
	}
	return file.Backup
}

// findLostField returns an error unless got has everything that want has. A restore gives each value a new version.
func findLostField(path string, want, got any) error {
	switch want := want.(type) {
	case map[string]any:
		fields, _ := got.(map[string]any)
		for name := range want {
			if err := findLostField(path+"."+name, want[name], fields[name]); err != nil && name != "version" {
				return err
			}
		}
		return nil
	case []any:
		if list, _ := got.([]any); len(list) == len(want) {
			for i := range want {
				if err := findLostField(fmt.Sprintf("%s[%d]", path, i), want[i], list[i]); err != nil {
					return err
				}
			}
			return nil
		}
	}
	if !reflect.DeepEqual(want, got) {
		return fmt.Errorf("%s is %v after the restore, and was %v", path, got, want)
	}
	return nil
}
