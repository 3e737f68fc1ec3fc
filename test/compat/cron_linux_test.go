//go:build long

package compat

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestCron_DaylightSavingStarts_JobsRunOnce uses a custom time zone in which daylight saving time starts in two to
// three minutes. The clock skips 2:30, so the job scheduled for that time is due at the transition. Three simulated
// machines share one cron daemon, and each has its own sidecar.
func TestCron_DaylightSavingStarts_JobsRunOnce(t *testing.T) {
	testenv.Require(t, "cron", "zic", "unshare")
	g, dir := testcluster.Start(t, 3), t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }

	dstStart := time.Now().UTC().Truncate(time.Minute).Add(3 * time.Minute)
	east := (26*60 - dstStart.Hour()*60 - dstStart.Minute()) % (24 * 60) // minutes
	date := dstStart.Add(time.Duration(east) * time.Minute)
	writeFile(t, path("rules"), fmt.Sprintf("Rule S 2000 only - Jan 1 0:00 0 -\n"+
		"Rule S %s 2:00 1:00 -\nZone Test %d:%02d S TST/TDT\n", date.Format("2006 only - Jan 2"), east/60, east%60))
	if out, err := exec.Command("zic", "-d", path("zones"), path("rules")).CombinedOutput(); err != nil {
		t.Fatalf("zic: %v: %s", err, out)
	}

	var table strings.Builder
	for _, n := range g.Nodes {
		for _, line := range []string{"30 2 * * *", "0 * * * *"} {
			fmt.Fprintf(&table, "%s %s run --server %s job-%s --once-per '%s' -- sh -c 'echo $SIDELOCK_ROUND >>%s' 2>>%s; echo $? >>%s\n",
				line, testcluster.Binary(), n.API, strings.Fields(line)[0], line, path("runs"), path("said"), path("codes"))
		}
	}
	fmt.Fprintf(&table, "2 3 * * * touch %s\n", path("end"))
	writeFile(t, path("crontabs/root"), table.String())
	cron := exec.Command("unshare", "--mount", "sh", "-c",
		`mount --bind "$0/zones/Test" /etc/localtime && mount --bind "$0/crontabs" /var/spool/cron/crontabs && exec cron -f`, dir)
	cron.Stderr = os.Stderr
	if err := cron.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = cron.Process.Kill()
		_ = cron.Wait()
	}()

	testcluster.EventuallyWithSlowPoll(t, 6*time.Minute, "cron to reach 3:02", func() error {
		_, err := os.Stat(path("end"))
		return err
	})
	runs, codes := readFile(t, path("runs")), readFile(t, path("codes"))
	nightly, hourly := date.Format("2006-01-02T")+"02:30\n", dstStart.Format("2006-01-02T15:04\n")
	if runs != nightly+hourly && runs != hourly+nightly || codes != strings.Repeat("0\n", 6) {
		t.Errorf("rounds %q with exit codes %q, want %q and %q once each\n%s", runs, codes, nightly, hourly, readFile(t, path("said")))
	}
	t.Logf("cron ran %q\n%s", runs, readFile(t, path("said")))
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Error(err)
	}
	return string(text)
}
