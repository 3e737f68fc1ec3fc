//go:build e2e

package recipes_test

import (
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

func TestValue_FormerHolderOfLeaseFile_CannotOverwriteSuccessor(t *testing.T) {
	t.Parallel()
	term := openTerminal(t, testcluster.Start(t, 1), testcluster.PathWithSidelock(t))
	term.do(`status() { "$@" >/dev/null 2>&1; echo "exit $?"; }`)
	term.do("status sidelock lock acquire import --file old.lease --ttl 1h", "exit 0")
	term.do("status sidelock value set import 2 --lease-file old.lease", "exit 0")
	term.do("cp old.lease copy.lease && status sidelock lock release import --file copy.lease", "exit 0")
	term.do("status sidelock value set import 3 --lease-file old.lease", "exit 76")

	term.do("status sidelock lock acquire import --file new.lease --ttl 1h", "exit 0")
	term.do("status sidelock value set import 900 --lease-file new.lease", "exit 0")
	term.do("status sidelock value set import 3", "exit 75")
	term.do("status sidelock value delete import", "exit 75")
	term.do("status sidelock value set import 3 --lease-file old.lease", "exit 76")
	term.do("status sidelock value delete import --lease-file old.lease", "exit 76")
	term.do("status sidelock value set other 3 --lease-file new.lease", "exit 1")
	term.do(`put() { curl -sS -X PUT -d value=3 "$SIDELOCK_SERVER/v1/values/import"; }`)
	term.do(`put | jq -r '[.status, .code, .param] | join(" ")'`, "409 token_required token")
	term.do("sidelock value get import; echo", "900")

	term.do("status sidelock value delete import --lease-file new.lease", "exit 0")
	term.do("sidelock value list", "no lock has a value")
}
