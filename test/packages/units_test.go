//go:build e2e && long

package packages_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// jobScript replaces the programs of the documented units. It starts a descendant in its own session, and records the
// PIDs of both and of the shim. It then feeds the watchdog, if there is one, until the file /job/hang exists.
const jobScript = `#!/bin/sh
setsid sleep 1000 &
echo $$ $! $PPID >/job/started
while :; do
	if [ "$WATCHDOG_PID" = $$ ] && [ ! -e /job/hang ]; then systemd-notify WATCHDOG=1 && echo >>/job/pings; fi
	sleep 0.5
done`

// hookScript finishes only after the test has seen that systemd is done with the unit's main process.
const hookScript = `#!/bin/sh
until [ -e /job/proceed ]; do sleep 0.1; done
touch /job/hook-finished`

func TestDocumentedUnits_UnderSystemd(t *testing.T) {
	testenv.Require(t, "docker", "mmdebstrap", "apt-get")
	m := startMachine(t, buildSystemdImage(t), buildPackages(t, "v1.0.0"))
	m.shell(`apt-get install -y /dist/*1.0.0*.deb
		systemd-run sidelock serve --data-dir /srv/node --bootstrap-expect 1 --cluster-state new`)
	m.await("curl -f localhost:5625/readyz")
	m.appendFile("/opt/job", jobScript)
	m.appendFile("/opt/hook", hookScript)
	m.shell("chmod +x /opt/job /opt/hook")

	service := codeBlock(t, "../guides/run-a-command.md", "ExecStart=sidelock elect")
	_, oneshot, _ := strings.Cut(codeBlock(t, "../guides/scheduled-jobs.md", "ExecStart=sidelock run"), ".service\n")
	for name, unit := range map[string]string{
		"service": service,
		"run":     strings.Replace(service, "sidelock elect", "sidelock run", 1),
		"oneshot": oneshot,
	} {
		t.Run("SIGKILL/"+name, func(t *testing.T) {
			m := &machine{t, m.container}
			pid := m.startJob(name, unit)
			m.shell("kill -KILL " + pid)
			m.wantHookToOutlive(name, pid)
		})
	}

	t.Run("watchdog", func(t *testing.T) {
		m := &machine{t, m.container}
		pid := m.startJob("watchdog", service+"WatchdogSec=10\n")
		m.await("[ $(wc -l </job/pings) -gt 40 ] || [ ! -e /proc/" + pid + " ]") // two intervals
		m.shell("test -e /proc/" + pid + " && touch /job/hang")
		m.wantHookToOutlive("watchdog", pid)
		m.await("journalctl --unit watchdog | grep 'Watchdog timeout'")
	})

	t.Run("sudo", func(t *testing.T) {
		m := &machine{t, m.container}
		m.appendFile("/etc/sudoers.d/test", "nobody ALL=(ALL) NOPASSWD: ALL")
		const asNobody = "setpriv --reuid nobody --regid nogroup --clear-groups "
		const job = "sidelock run sudo --timeout 1s -- sudo -u daemon sleep 1000 || echo status $?"
		wantSubstring(t, m.shell(asNobody+job), "status 2")
		wantSubstring(t, m.shell(asNobody+"--inh-caps +kill --ambient-caps +kill "+job), "status 124")
		wantSubstring(t, m.shell(job), "status 124")
	})
}

// startJob starts a documented unit with jobScript and hookScript, under a lock of the given name. It returns the PID of
// the main process once the job runs.
func (m *machine) startJob(name, unit string) (pid string) {
	m.t.Helper()
	unit = regexp.MustCompile(`(?m)^(ExecStart=sidelock \w+) \S+(.*) -- .*$`).
		ReplaceAllString(unit, "$1 "+name+"$2 --ttl 5m --on-lost /opt/hook -- /opt/job")
	m.appendFile("/etc/systemd/system/"+name+".service", unit)
	m.shell("rm -rf /job && mkdir /job && systemctl daemon-reload && systemctl start --no-block " + name)
	m.t.Cleanup(func() { m.shell("touch /job/proceed && systemctl stop " + name) })
	m.await("test -s /job/started")
	return m.shell("systemctl show --value --property MainPID " + name)
}

// wantHookToOutlive checks that the hook finishes after the main process of the unit has died, and that no process of
// the job is left.
func (m *machine) wantHookToOutlive(name, pid string) {
	m.t.Helper()
	m.await("systemctl show " + name + " >/job/state && ! grep -x MainPID=" + pid + " /job/state && " +
		"grep -xE 'SubState=(failed|running)' /job/state")
	m.shell("touch /job/proceed")
	m.await("for pid in $(cat /job/started); do test ! -e /proc/$pid; done")
	m.shell("test -e /job/hook-finished")
}
