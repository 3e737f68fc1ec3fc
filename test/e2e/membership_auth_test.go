//go:build e2e

package e2e_test

import (
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// untrustedNode is a node that knows a cluster's addresses but does not have valid credentials.
type untrustedNode struct {
	name      string
	args      []string
	ownLog    []string // cause and remedy expected in its own log
	memberLog []string // expected in the log of some member
}

// credentialFiles writes peer secrets and certificates to a directory.
type credentialFiles struct {
	t   *testing.T
	dir string
}

func (f credentialFiles) write(name, content string) string {
	f.t.Helper()
	path := filepath.Join(f.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		f.t.Fatal(err)
	}
	return path
}

func (f credentialFiles) secret(name string) []string {
	return []string{"--peer-secret-file", f.write(name, rand.Text()+rand.Text()+"\n")}
}

// certificate issues a peer certificate for a cluster and returns the flags that use it.
func (f credentialFiles) certificate(ca *testca.CA, name, cluster string, change ...func(*x509.Certificate)) []string {
	f.t.Helper()
	ofCluster := func(c *x509.Certificate) {
		c.URIs = []*url.URL{{Scheme: "sidelock", Host: cluster}}
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	cert, key := ca.IssueServerCert(f.t, append([]func(*x509.Certificate){ofCluster}, change...)...)
	return []string{"--peer-tls-ca", f.write(name+".ca", string(ca.PEM())), "--peer-tls-cert", f.write(name+".crt", string(cert)),
		"--peer-tls-key", f.write(name+".key", string(key))}
}

// TestPeerAuth_UntrustedPeers_RejectedWithoutDisruption has nodes with the wrong credentials try to join a cluster
// under load, and opens idle, stalled and garbage connections to its peer ports. Both the rejected node and the
// members must log the cause and the remedy.
func TestPeerAuth_UntrustedPeers_RejectedWithoutDisruption(t *testing.T) {
	t.Parallel()
	f := credentialFiles{t, t.TempDir()}
	ours, theirs := testca.New(t), testca.New(t)
	secret, certificates := f.secret("secret"), f.certificate(ours, "ours", "prod")
	for name, c := range map[string]struct {
		own       []string
		strangers []untrustedNode
	}{
		"secret": {secret, []untrustedNode{
			{"another secret", f.secret("other"), []string{"from a different secret", "the same --peer-secret-file"}, []string{"the caller rejected this node's certificate", "the same --peer-secret-file"}},
			{"no secret", nil, []string{"this node uses TLS for peer connections, but the caller uses plaintext", "the same --peer-secret-file"}, []string{"the caller uses plaintext, but this node uses TLS", "the same --peer-secret-file"}},
			{"a certificate", certificates, []string{"from a --peer-secret-file, but this node uses certificate files", "--peer-tls-ca, --peer-tls-cert and --peer-tls-key"}, []string{"or certificate files"}},
		}},
		"certificates": {certificates, []untrustedNode{
			{"another CA", f.certificate(theirs, "theirs", "prod"), []string{"not signed by any CA", "add its CA"}, []string{"the caller rejected this node's certificate", "a CA that is not in the peer's --peer-tls-ca"}},
			{"another cluster", f.certificate(ours, "test", "test"), []string{"its certificate is for cluster", "correct --join"}, []string{"the caller rejected this node's certificate", "another cluster"}},
			{"no certificate", nil, []string{"this node uses TLS for peer connections, but the caller uses plaintext", "--peer-tls-ca, --peer-tls-cert and --peer-tls-key"}, []string{"the caller uses plaintext, but this node uses TLS"}},
			{"a secret", secret, []string{"is not derived from a secret", "the same --peer-secret-file"}, nil},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			parallel(t)
			// Only the first rejected node at an address is logged as a warning, so enable debug logs.
			g := testcluster.Start(t, 3, append([]string{"--drain-timeout", "500ms", "--log-level", "debug"}, c.own...)...)
			ours := slices.Clone(g.Nodes)
			tr := startTraffic(t, ours...)
			tr.addStreamHolder(ours[0])
			tr.addRenewingHolder()
			for _, s := range c.strangers {
				s.wantRejected(t, g, ours)
			}
			abusePeerPorts(t, ours)
			awaitRoles(t, roleCounts{voters: 3}, ours...)
			for _, n := range ours {
				if members := n.Members(); len(members) != 3 {
					t.Errorf("%s knows %d members", n.Name, len(members))
				}
			}
			tr.finish(g, fmt.Sprintf("%d kinds of unauthorized nodes", len(c.strangers)+3))
		})
	}
	t.Run("expired", func(t *testing.T) {
		g := testcluster.NewEmptyCluster(t)
		n := g.AddNode("n1", f.certificate(ours, "late", "prod", testca.ExpiresAt(time.Now().Add(-time.Minute)))...)
		n.Start()
		if code := n.Wait(); code != 1 {
			t.Errorf("exit code = %d, want 1", code)
		}
		wantInLog(t, n, "late.crt", "it expired at", "issue a new one")
	})
}

func (u untrustedNode) wantRejected(t *testing.T, g *testcluster.Cluster, ours []*testcluster.Node) {
	t.Helper()
	n := g.AddNode("stranger", slices.Concat(testcluster.JoinArgs(ours...), []string{"--bootstrap-expect", "4"}, u.args)...)
	n.Start()
	for _, text := range u.ownLog {
		awaitLog(t, n, text)
	}
	for _, text := range u.memberLog {
		what := fmt.Sprintf("a cluster member to log %q about %s", text, u.name)
		testcluster.Eventually(t, testenv.Timeout, what, func() error {
			if !slices.ContainsFunc(ours, func(n *testcluster.Node) bool { return strings.Contains(n.Log(), text) }) {
				return fmt.Errorf("none has")
			}
			return nil
		})
	}
	if a := n.Get("/readyz"); a.Status == 200 {
		t.Errorf("%s: it is ready: %s", u.name, a)
	}
	n.Kill()
}

func wantInLog(t *testing.T, n *testcluster.Node, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(n.Log(), text) {
			t.Errorf("the log of %s does not say %q", n.Name, text)
		}
	}
}

// abusePeerPorts opens many connections to the peer ports that send nothing, a partial message or garbage, and waits
// until the nodes have closed them all.
func abusePeerPorts(t *testing.T, nodes []*testcluster.Node) {
	t.Helper()
	payloads := [][]byte{nil, {0x16, 0x03, 0x01}, []byte(strings.Repeat("\x00\xff\x16\x03garbage\r\n\r\n", 5000)),
		[]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")}
	var open []net.Conn
	for _, n := range nodes {
		for _, payload := range payloads {
			for range 20 {
				conn, err := net.Dial("tcp", n.Peer)
				if err != nil {
					t.Fatal(err)
				}
				open = append(open, conn)
				_, _ = conn.Write(payload) // the node may already have closed it
			}
		}
	}
	for _, conn := range open {
		if err := conn.SetReadDeadline(time.Now().Add(testenv.Timeout)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, conn); os.IsTimeout(err) {
			t.Errorf("a peer port has not closed an unauthenticated connection after %s", testenv.Timeout)
		}
		conn.Close()
	}
}
