//go:build unix

package cli

import (
	"io"
	"os"
	"testing"

	"github.com/sidelock/sidelock/client/admin"
)

func TestSaveBackup_DanglingSymlink_Fails(t *testing.T) {
	link := t.TempDir() + "/backup"
	if err := os.Symlink("unmounted/backup", link); err != nil {
		t.Fatal(err)
	}
	if err := saveBackup(&admin.Backup{}, link); err == nil {
		t.Error("the backup replaced the link instead of reaching its target")
	}
}

func TestBackup_ToTerminal_IsUsageError(t *testing.T) {
	host := newFakeHost()
	host.isTerminal = func(io.Writer) bool { return true }
	for _, arg := range []string{"--stale", "-"} {
		out := invokeOnHost(t, host, nil, "backup", arg, "--server", "unix:///nonexistent")
		if out.code != ExitUsage || out.stdout != "" {
			t.Errorf("%s: exit code %d, output %q", arg, out.code, out.stdout)
		}
		mustContain(t, out.stderr, "terminal")
	}
}

func TestBackup_FileIsNotABackup_IsReplacedOnlyIfEmpty(t *testing.T) {
	for _, content := range []string{"", "node: web-0\n", `{"keys": []}`, `{"format": "sidel`} {
		err := checkReplaceable(writeConfigFile(t, content), new(admin.Backup))
		if (err == nil) != (content == "") {
			t.Errorf("%q: got error %v", content, err)
		}
	}
}
