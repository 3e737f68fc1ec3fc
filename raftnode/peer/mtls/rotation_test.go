package mtls

import (
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// withPollInterval sets how often the files are checked for changes.
func withPollInterval(d time.Duration) Option { return func(o *options) { o.pollInterval = d } }

// reloadingNode is a node whose files a test replaces while it is running.
type reloadingNode struct {
	*testNode
	manager *Manager
	log     *logRecorder // the manager's log
	changes <-chan struct{}
}

// startSecretNodes starts three nodes with a secret file each.
func startSecretNodes(t *testing.T, network *simnet.Net) ([]*reloadingNode, []string) {
	var nodes []*reloadingNode
	var paths []string
	for _, name := range []string{"a", "b", "c"} {
		file := secretFile(t, oldSecret)
		tr, log, changes := openManager(t, func(log *slog.Logger) (*Manager, error) {
			return FromSecret(t.Context(), file, log, withPollInterval(fastPollInterval))
		})
		nodes = append(nodes, &reloadingNode{startNode(t, network, name, tr), tr, log, changes})
		paths = append(paths, file)
	}
	return nodes, paths
}

func startCertificateNodes(t *testing.T, network *simnet.Net, ca *testCA) ([]*reloadingNode, []certFiles) {
	var nodes []*reloadingNode
	var nodeFiles []certFiles
	for _, name := range []string{"a", "b", "c"} {
		f := newCertFiles(t, ca.issue("sidelock://prod/"+name, nil), ca)
		tr, log, changes := f.open(t, withPollInterval(fastPollInterval))
		nodes = append(nodes, &reloadingNode{startNode(t, network, name, tr), tr, log, changes})
		nodeFiles = append(nodeFiles, f)
	}
	return nodes, nodeFiles
}

// rotate applies step to one node at a time. After each, every node must be able to connect to every other.
func rotate(t *testing.T, nodes []*reloadingNode, step func(i int)) {
	t.Helper()
	for i, n := range nodes {
		step(i)
		awaitChange(t, n.changes)
		for _, a := range nodes {
			for _, b := range nodes {
				if a != b {
					a.mustDial(b.testNode).Close()
				}
			}
		}
	}
}

func dialRing(nodes []*reloadingNode) []net.Conn {
	return []net.Conn{nodes[0].mustDial(nodes[1].testNode), nodes[1].mustDial(nodes[2].testNode), nodes[2].mustDial(nodes[0].testNode)}
}

func mustAllWork(t *testing.T, conns []net.Conn) {
	t.Helper()
	for _, c := range conns {
		must(t, ping(c))
	}
}

func mustAllBeClosed(t *testing.T, conns []net.Conn) {
	t.Helper()
	for _, c := range conns {
		mustBeClosed(t, c)
	}
}

func TestRotation_SecretInThreeSteps_RejectsNoPeer(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		nodes, paths := startSecretNodes(t, network)
		first := dialRing(nodes)
		put := func(secrets ...string) func(int) {
			return func(i int) { writeFile(t, paths[i], "# rotated\n\n"+strings.Join(secrets, "\n")) }
		}
		rotate(t, nodes, put(oldSecret, newSecret))
		rotate(t, nodes, put(newSecret, oldSecret))
		mustAllWork(t, first) // they stay open until the secret that they used is removed
		second := dialRing(nodes)
		rotate(t, nodes, put(newSecret))
		mustAllBeClosed(t, first)
		mustAllWork(t, second)
		mustAllWork(t, dialRing(nodes))
		for _, n := range nodes {
			n.log.await(t, "INFO reloaded peer secret", "issuing="+fingerprint(t, newSecret), "accepted=["+
				fingerprint(t, newSecret)+"]")
			if text := n.log.text() + n.testNode.log.text(); strings.Contains(text, "WARN") || strings.Contains(text, "ERROR") ||
				strings.Contains(text, oldSecret[:12]) || strings.Contains(text, newSecret[:12]) {
				t.Errorf("the log of %s:\n%s", n.name, text)
			}
		}
	})
}

// A node that has only the removed secret is locked out and loses its existing connections.
func TestRotation_RemovedSecret_IsRevoked(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		nodes, paths := startSecretNodes(t, network)
		left := nodes[2]
		in, out := left.mustDial(nodes[0].testNode), nodes[0].mustDial(left.testNode)
		for i := range 2 {
			writeFile(t, paths[i], newSecret+"\n")
			awaitChange(t, nodes[i].changes)
		}
		mustBeClosed(t, in)
		mustBeClosed(t, out)
		if _, err := left.dial(nodes[0].testNode); err == nil {
			t.Error("a node with only the removed secret was accepted")
		}
		if _, err := nodes[0].dial(left.testNode); err == nil {
			t.Error("dialing a node with only the removed secret succeeded")
		}
		mustAllWork(t, []net.Conn{nodes[0].mustDial(nodes[1].testNode)})
		nodes[0].testNode.log.await(t, "peer connection closed", "no longer accepted")
	})
}

func TestRotation_CAInThreeSteps_RejectsNoPeer(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		ca, next := newTestCA(t, "old CA", nil, nil), newTestCA(t, "new CA", nil, nil)
		nodes, nodeFiles := startCertificateNodes(t, network, ca)
		first := dialRing(nodes)
		rotate(t, nodes, func(i int) { nodeFiles[i].writeCAs(t, ca, next) })
		rotate(t, nodes, func(i int) {
			node := next.issue("sidelock://prod/"+nodes[i].name, nil)
			nodeFiles[i].writeKeyPair(t, node)
		})
		mustAllWork(t, first)
		second := dialRing(nodes)
		rotate(t, nodes, func(i int) { nodeFiles[i].writeCAs(t, next) })
		mustAllBeClosed(t, first)
		mustAllWork(t, second)
		mustAllWork(t, dialRing(nodes))
	})
}

// The handshake finishes before the change, but the peer.Mux registers the connection only after it was notified of
// the change.
func TestVerifyIdentity_HandshakeRacesReload_UsesNewCredentials(t *testing.T) {
	old, new := managerFromSecrets(t, oldSecret), managerFromSecrets(t, newSecret)
	left, right := net.Pipe()
	defer left.Close()
	go func() { _, _ = old.Client(t.Context(), left, "right") }()
	s := managerFromSecrets(t, oldSecret)
	c, err := s.Server(t.Context(), right)
	must(t, err)
	must(t, s.VerifyIdentity(c, peer.Hello{}))
	s.currentState.Store(new.currentState.Load())
	err = s.VerifyIdentity(c, peer.Hello{})
	if err == nil || len(missingSubstrings(err.Error(), []string{"no longer trusted", "different secret",
		fingerprint(t, oldSecret)})) > 0 {
		t.Errorf("vouched for: %v", err)
	}
	if s.Revalidate(c) == nil {
		t.Error("found valid")
	}
	if s.Revalidate(left) == nil || s.VerifyIdentity(left, peer.Hello{}) == nil {
		t.Error("a connection that was never secured is valid")
	}
}

// A secret from a variable changes only with a restart, so nodes at consecutive steps of a rotation must connect.
func TestRotation_SecretText_ConnectsAdjacentSteps(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		nodes := []*testNode{startNode(t, network, "file", managerFromSecrets(t, oldSecret))}
		for i, text := range []string{oldSecret, oldSecret + "\n" + newSecret, "# next\n" + newSecret + "\n" + oldSecret + "\n", newSecret} {
			m, _, _ := openManager(t, func(log *slog.Logger) (*Manager, error) { return FromSecretText(t.Context(), "text", text, log) })
			nodes = append(nodes, startNode(t, network, fmt.Sprint("step", i), m))
			nodes[i].mustDial(nodes[i+1]).Close()
			nodes[i+1].mustDial(nodes[i]).Close()
		}
		if _, err := nodes[0].dial(nodes[len(nodes)-1]); err == nil {
			t.Error("the old secret is still accepted")
		}
	})
}
