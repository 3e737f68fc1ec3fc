//go:build e2e

package e2e_test

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// lateNameScript runs a node on a machine with a private network and a default route on another. The --join name
// resolves only once the node has looked it up in vain. The script prints the node's log and its own member list.
const lateNameScript = `
PATH=$PATH:/usr/sbin
ip link add private type veth peer name public
ip -batch - <<X
link set lo up
link set private up
link set public up
address add 10.0.1.1/24 dev private
address add 172.18.0.11/24 dev public
route add default via 172.18.0.1
X
echo '127.0.0.1 localhost' >hosts
echo 'nameserver 127.0.0.1' >resolv.conf
mount --bind hosts /etc/hosts
mount --bind resolv.conf /etc/resolv.conf
sidelock serve --data-dir node --peer-addr :5626 --peer-insecure --bootstrap-expect 1 --cluster-state new \
  --join dns:voters.test:5626 2>log &
trap 'kill -KILL $!; cat log' EXIT
until grep -qs voters.test log; do sleep 0.05; done
echo '10.0.1.1 voters.test' >>hosts
until sidelock status --ready >/dev/null 2>&1; do sleep 0.1; done
sidelock member list
`

func TestAdvertise_JoinResolvesLate_UsesNetworkOfPeers(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "unshare")
	unshare := []string{"--map-root-user", "--net", "--mount", "--pid", "--kill-child"}
	if out, err := exec.Command("unshare", append(unshare, "true")...).CombinedOutput(); err != nil {
		testenv.Unavailable(t, "cannot create namespaces with unshare: %v %s", err, out)
	}
	path := testcluster.PathWithSidelock(t)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", append(unshare, "bash", "-ec", lateNameScript)...)
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), path)
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), " 10.0.1.1:5626") ||
		strings.Contains(string(out), "172.18.0.11") {
		t.Errorf("got %v, want a member at 10.0.1.1:\n%s", err, out)
	}
}
