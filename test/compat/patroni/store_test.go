package patroni

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// store is the distributed configuration store that holds Patroni's leader lock. Each machine runs one member.
type store struct {
	name    string
	command func(m *machine, all []*machine) []string // command line of a member
	section func(m *machine, all []*machine) string   // section of Patroni's configuration
	// refusesEmpty means that Patroni, until it is restarted, rejects members that have lost their disks, because
	// they have the same cluster ID but a lower Raft term.
	refusesEmpty bool
	// revokesEarly means that a member that resumes after a pause can revoke the new primary's lease, which loses
	// rows. See findings/etcd-woken-leader-revokes-renewed-lease.sh.
	revokesEarly bool
}

var sidelockStore = store{
	name: "sidelock",
	command: func(m *machine, all []*machine) []string {
		command := []string{testcluster.Binary(), "serve", "--node", m.name, "--data-dir", "data", "--api-addr", m.client,
			"--peer-addr", m.peer, "--bootstrap-expect", "3", "--drain-timeout", "1s", "--enable-consul-api",
			"--api-auth-file", m.secrets.authFile, "--peer-secret-file", m.secrets.peerSecretFile}
		for _, other := range all {
			command = append(command, "--join", other.peer)
		}
		return command
	},
	section: func(m *machine, _ []*machine) string {
		return "consul:\n  host: " + m.client + "\n  token: " + m.secrets.patroniKey
	},
}

// newEtcdStore builds etcd from the module in bench/peers. etcd is the first store that Patroni's manual describes.
func newEtcdStore(t *testing.T) store {
	t.Helper()
	program := filepath.Join(t.TempDir(), "etcd")
	build := exec.Command("go", "build", "-o", program, "go.etcd.io/etcd/server/v3")
	build.Dir, build.Env = "../../../bench/peers", append(os.Environ(), "CGO_ENABLED=0") // as in etcd's release builds
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build etcd: %v\n%s", err, out)
	}
	return store{
		name:         "etcd",
		refusesEmpty: true,
		revokesEarly: true,
		command: func(m *machine, all []*machine) []string {
			var peers []string
			for _, other := range all {
				peers = append(peers, other.name+"=http://"+other.peer)
			}
			return []string{program, "--name", m.name, "--data-dir", "data", "--listen-client-urls", "http://" + m.client,
				"--advertise-client-urls", "http://" + m.client, "--listen-peer-urls", "http://" + m.peer,
				"--initial-advertise-peer-urls", "http://" + m.peer, "--initial-cluster", strings.Join(peers, ","),
				"--log-level", "warn"}
		},
		section: func(_ *machine, all []*machine) string {
			var hosts []string
			for _, m := range all {
				hosts = append(hosts, m.client)
			}
			return "etcd3:\n  hosts: " + strings.Join(hosts, ",")
		},
	}
}
