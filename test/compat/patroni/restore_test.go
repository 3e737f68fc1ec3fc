//go:build long

package patroni

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// A restored leader key would have no session, so Patroni would wait for the lost primary forever.
func TestPatroni_RestoredIntoNewCluster_FailsOver(t *testing.T) {
	testenv.Require(t, "patroni")
	t.Parallel()
	c := startCluster(t, sidelockStore)
	primary, standby := c.awaitHealthy()
	file := filepath.Join(t.TempDir(), "backup")
	run := func(command string) error {
		cmd := exec.Command(testcluster.Binary(), command, file, "--server", standby.client)
		cmd.Env = append(cmd.Environ(), "SIDELOCK_API_KEY="+c.secrets.adminKey)
		out, err := cmd.CombinedOutput()
		t.Logf("%s", out)
		return err
	}
	if err := run("backup"); err != nil {
		t.Fatal(err)
	}
	for _, m := range c.machines {
		m.signal(syscall.SIGKILL, database, member)
		m.wipe()
	}
	for _, m := range c.machines {
		m.start(member)
	}
	testcluster.EventuallyWithSlowPoll(t, healthyTimeout, "the restore", func() error { return run("restore") })
	for _, m := range c.machines {
		if m != primary {
			m.start(database)
		}
	}
	// Only the synchronous standby, which the restored keys name, has every acknowledged row.
	testcluster.EventuallyWithSlowPoll(t, healthyTimeout, "the synchronous standby to be promoted", standby.leads)
}
