//go:build unix

package cli

import (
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
