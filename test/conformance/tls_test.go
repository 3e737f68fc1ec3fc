//go:build e2e

package conformance

import (
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const tlsNodeAPIKey = "a-key-0a9b8c7d6e5f4a3b2c1d0e9f8a7b"

// tlsNode is a single-node cluster that accepts tlsNodeAPIKey, and client certificates for the DNS name "app".
type tlsNode struct {
	*testcluster.Node
	*fixture
	ca    *testca.CA
	caEnv string // points clients to caFile

	caFile, clientCAFile string
	serverFiles          testca.Files
}

func issueNodeCert(t *testing.T, ca *testca.CA, n *testcluster.Node, modifiers ...func(*x509.Certificate)) testca.Pair {
	t.Helper()
	host, _, _ := net.SplitHostPort(n.API)
	cert, key := ca.IssueServerCert(t, append(modifiers, func(c *x509.Certificate) { c.IPAddresses[0] = net.ParseIP(host) })...)
	return testca.Pair{Cert: cert, Key: key}
}

func startTLSNode(t *testing.T, moreClientCAs ...[]byte) *tlsNode {
	t.Helper()
	ca := testca.New(t)
	n := testcluster.NewUnstarted(t, 1).Nodes[0]
	files := issueNodeCert(t, ca, n).WriteFiles(t)
	caFile := testca.WriteFile(t, ca.PEM())
	clientCAFile := testca.WriteFile(t, slices.Concat(append(moreClientCAs, ca.PEM())...))
	n.SetArgs("--api-tls-cert", files.Cert, "--api-tls-key", files.Key, "--api-client-ca", clientCAFile,
		"--api-auth-file", testca.WriteFile(t, []byte(`keys:
  - {name: test, key: `+tlsNodeAPIKey+`, verbs: [read, write], prefixes: ['*']}
  - {name: app, dns_san: app, verbs: [read, write], prefixes: ['*']}`)))
	n.Start()
	awaitReadyOnAdminSocket(t, n)
	return &tlsNode{
		Node:         n,
		fixture:      newFixture(t, nil, "https://"+n.API, "unix://"+filepath.Join(n.Dir, "admin.sock")),
		ca:           ca,
		caEnv:        "SIDELOCK_API_CA=" + caFile,
		caFile:       caFile,
		clientCAFile: clientCAFile,
		serverFiles:  files,
	}
}

func certificateEnv(files testca.Files) []string {
	return []string{"SIDELOCK_API_CLIENT_CERT=" + files.Cert, "SIDELOCK_API_CLIENT_KEY=" + files.Key}
}

func (n *tlsNode) startWithCertificate(t *testing.T, files testca.Files) []*program {
	return startAll(t, n.API, append(certificateEnv(files), n.caEnv)...)
}

// wantLeaderResult has each program read an election, which does not use the pipeline.
//
// It repeats a read that timed out. On a busy machine, the first handshake of a JVM can use up the retry timeout.
func wantLeaderResult(programs []*program, task, event string) {
	for _, p := range programs {
		p.send("leader", task, "any")
	}
	for _, p := range programs {
		sent := 1
		testcluster.Eventually(p.t, testenv.Timeout, p.name+": "+task+" "+event, func() error {
			timedOut := p.count(task, "unavailable")
			if p.count(task, event) > 0 {
				return nil
			}
			if timedOut == sent {
				p.send("leader", task, "any")
				sent++
			}
			return fmt.Errorf("%d of %d reads found the sidecar unavailable", timedOut, sent)
		})
	}
}

// The node has no TLS, so a client that ignored its configuration would succeed or report an unavailable sidecar.
func TestClient_InvalidTLSConfiguration_IsRejected(t *testing.T) {
	t.Parallel()
	addr := testcluster.Start(t, 1).Nodes[0].API
	ca := testca.New(t)
	caEnv := func(content []byte) []string { return []string{"SIDELOCK_API_CA=" + testca.WriteFile(t, content)} }
	files := ca.IssueClientCert(t, "app").WriteFiles(t)
	other := ca.IssueClientCert(t, "app").WriteFiles(t)
	for name, tt := range map[string]struct {
		scheme string
		env    []string
	}{
		"CA with http":            {"http://", caEnv(ca.PEM())},
		"empty CA file":           {"https://", caEnv(nil)},
		"CA file without a CA":    {"", caEnv([]byte("text\n"))},
		"certificate with http":   {"http://", certificateEnv(files)},
		"key without certificate": {"", certificateEnv(testca.Files{Key: files.Key})},
		"wrong key":               {"", certificateEnv(testca.Files{Cert: files.Cert, Key: other.Key})},
	} {
		t.Run(name, func(t *testing.T) { wantLeaderResult(startAll(t, tt.scheme+addr, tt.env...), "a", "invalid") })
	}
}

func replacePair(t *testing.T, files testca.Files, pair testca.Pair) {
	t.Helper()
	replaceFile(t, files.Cert, string(pair.Cert))
	replaceFile(t, files.Key, string(pair.Key))
}

func TestClient_CertificateFilesChange_UsesLatestMatchingPair(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	files := n.ca.IssueClientCert(t, "app", testca.ExpiresAt(time.Now().Add(-time.Minute))).WriteFiles(t)
	programs := n.startWithCertificate(t, files)
	wantValidityError(programs, "expired")

	valid := n.ca.NewIntermediate(t).IssueClientCert(t, "app")
	replaceFile(t, files.Key, string(valid.Key))
	wantLeaderResult(programs, "expired-and-half-renewed", "unavailable")
	for _, p := range programs {
		p.awaitLog("failed to reload the TLS files")
	}
	replaceFile(t, files.Cert, string(valid.Cert))
	wantLeaderResult(programs, "renewed", "leader")

	foreign := testca.New(t).IssueClientCert(t, "app")
	replaceFile(t, files.Cert, string(foreign.Cert))
	for _, p := range programs { // takes over any idle connection, so that the next request needs a handshake
		p.acquire("holder", p.lockName("a"), longTTL)
	}
	wantLeaderResult(programs, "half-renewed", "leader")
	replaceFile(t, files.Cert, string(foreign.Cert[:100]))
	wantLeaderResult(programs, "truncated", "leader")
	if err := os.Remove(files.Cert); err != nil {
		t.Fatal(err)
	}
	wantLeaderResult(programs, "missing", "leader")

	replacePair(t, files, foreign)
	wantLeaderResult(programs, "foreign", "forbidden")
	for _, p := range programs { // a client that had closed its pipeline could not open another
		p.acquire("second", p.lockName("b"), longTTL)
		p.finish("holder")
	}
}

func TestClient_CertificateRenewed_KeepsLockBeyondOldExpiry(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	renewed := n.ca.IssueClientCert(t, "app")
	files := renewed.WriteFiles(t)
	programs := n.startWithCertificate(t, files)
	wantLeaderResult(programs, "started", "leader")
	expiry := time.Now().Add(ttl * time.Second)
	replacePair(t, files, n.ca.IssueClientCert(t, "app", testca.ExpiresAt(expiry)))
	for _, p := range programs {
		p.acquire("holder", p.lockName("renewed"), ttl)
	}
	replacePair(t, files, renewed)
	for _, p := range programs {
		p.send("lock", "waiter", p.lockName("renewed"), "-", ttl)
		n.awaitQueueLength(p.lockName("renewed"), 1)
		n.startCompetitor(p, "waiter", p.lockName("renewed"), false)
	}

	<-time.After(time.Until(expiry) + (ttl+1)*time.Second) // a lease that is no longer renewed has now expired
	for _, p := range programs {
		p.wantHolding("holder")
		p.finish("holder")
		p.await("waiter", "acquired")
		p.finish("waiter")
		p.wantOrder("waiter acquired", "waiter "+competitorGranted)
	}
}

func TestClient_OpenSSLKeyFormats_Authenticate(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "openssl")
	openssl := func(args ...string) []byte {
		out, err := exec.Command("openssl", args...).Output()
		if err != nil {
			t.Fatalf("openssl %v: %v", args, err)
		}
		return out
	}
	pairs := map[string]testca.Pair{}
	var selfSigned [][]byte
	for name, generate := range map[string]string{
		"PKCS1":   "genrsa -traditional 2048",
		"SEC1":    "ecparam -genkey -name secp384r1",
		"Ed25519": "genpkey -algorithm ed25519",
	} {
		key := openssl(strings.Fields(generate)...)
		cert := openssl("req", "-x509", "-key", testca.WriteFile(t, key), "-subj", "/CN="+name, "-addext", "subjectAltName=DNS:app")
		pairs[name] = testca.Pair{Cert: cert, Key: key}
		selfSigned = append(selfSigned, cert)
	}
	n := startTLSNode(t, selfSigned...)
	for name, pair := range pairs {
		t.Run(name, func(t *testing.T) {
			combined := testca.WriteFile(t, slices.Concat(pair.Key, pair.Cert))
			wantLeaderResult(n.startWithCertificate(t, testca.Files{Cert: combined, Key: combined}), "a", "leader")
		})
	}
}

func TestClient_ExplicitCertificate_IgnoresKeyVariables(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	pair := n.ca.IssueClientCert(t, "app")
	programs := startAll(t, n.API, n.caEnv, "CONFORMANCE_CLIENT_CERT="+testca.WriteFile(t, slices.Concat(pair.Cert, pair.Key)),
		"SIDELOCK_API_KEY=unknown", "SIDELOCK_API_KEY_FILE="+testca.WriteFile(t, []byte("unknown")))
	wantLeaderResult(programs, "read", "leader")
}

func TestCLI_CertificateFlag_IgnoresKeyVariables(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	files := n.ca.IssueClientCert(t, "app").WriteFiles(t)
	for _, key := range []string{"SIDELOCK_API_KEY=unknown", "SIDELOCK_API_KEY_FILE=" + testca.WriteFile(t, []byte("unknown"))} {
		cmd := exec.Command(testcluster.Binary(), "run", "job", "--server", n.API, "--api-client-cert", files.Cert,
			"--api-client-key", files.Key, "--", testcluster.Binary(), "run", "nested", "--", "true")
		cmd.Env = append(os.Environ(), n.caEnv, key)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", key, err, out)
		}
	}
}
