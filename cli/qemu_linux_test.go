//go:build e2e

package cli

import (
	"os/exec"
	"runtime"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// underQEMU is a script that runs a copy of the program "$3" under the emulator "$1", which is registered with the flags
// "$2" in the script's own user namespace. Debian's QEMU learns of the flag P from its own path.
const underQEMU = `mkdir binfmt qemu-binfmt && mount -t binfmt_misc none binfmt || exit 99
	case $2 in *P*) qemu=$PWD/qemu-binfmt/emu-binfmt-P ;; *) qemu=$PWD/qemu ;; esac
	ln -s "$1" "$qemu" && echo ":emu:E::emu::$qemu:$2" >binfmt/register && cp "$3" sidelock.emu || exit 99
	shift 3
	exec "$PWD/sidelock.emu" "$@"`

// QEMU's user mode runs the images of other architectures. It makes up a process's own entry in /proc, and without the flag
// P, it also replaces argv[0].
func TestRun_UnderQEMU_WaitsForBackgroundWork(t *testing.T) {
	t.Parallel()
	name := "qemu-" + map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH] + "-static"
	testenv.Require(t, name)
	qemu, _ := exec.LookPath(name)
	namespace := []string{"--map-root-user", "--mount", "sh", "-c"}
	if out, err := exec.Command("unshare", append(namespace, "mount -t binfmt_misc none /proc/sys/fs/binfmt_misc")...).
		CombinedOutput(); err != nil {
		testenv.Unavailable(t, "a user namespace has its own binfmt_misc only since Linux 6.7: %v %s", err, out)
	}
	for _, flags := range []string{"PF", "F"} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			s := newFakeSidecar(t)
			grantEverything(t, s)
			wrapper := exec.Command("unshare", append(namespace[:4:4], underQEMU, "sh", qemu, flags)...)
			wrapper.Dir = t.TempDir()
			p := startSidelockWith(t, wrapper, s,
				nightlyArgs(append([]string{"--linger=1h"}, shellArgs(afterExit(0, awaitLinger+"; echo finished"))...)...)...)
			p.wantExit(ExitOK)
			mustContain(t, p.out.String()+p.log.String(), "finished")
		})
	}
}
