//go:build e2e

package conformance

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// validityPattern matches the ways in which TLS libraries say that a certificate is outside its validity period.
var validityPattern = regexp.MustCompile(`certificate (has expired|is not yet valid)|validity check failed`)

func (p *program) awaitValidityError(task, event string) {
	p.t.Helper()
	if message := p.await(task, event).arg; !validityPattern.MatchString(message) {
		p.t.Errorf("%s: %s %s does not name the cause: %s", p.name, task, event, message)
	}
}

// startCLI runs `sidelock run` or `sidelock elect` with a job that acts like a task of that name. Any input ends the job.
func (n *tlsNode) startCLI(t *testing.T, files testca.Files, command, name string, ttl int) *program {
	args := []string{testcluster.Binary(), command, name, "--ttl", fmt.Sprint(ttl, "s"), "--",
		"sh", "-c", `echo "$0 acquired"; read -r line; echo "$0 done"`, name}
	return start(t, language{"cli", args}, append(certificateEnv(files), n.caEnv, "SIDELOCK_SERVER="+n.API))
}

// awaitReload waits until the node has a certificate from serverCA, and the given number of client CAs.
func (n *tlsNode) awaitReload(t *testing.T, serverCA *testca.CA, clientCAs int) {
	t.Helper()
	config := &tls.Config{RootCAs: serverCA.Pool()}
	config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if got := len(request.AcceptableCAs); got != clientCAs {
			return nil, fmt.Errorf("it has %d client CAs, want %d", got, clientCAs)
		}
		return new(tls.Certificate), nil
	}
	testcluster.Eventually(t, testenv.Timeout, "the node to reload its files", func() error {
		conn, err := tls.Dial("tcp", n.API, config)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// The last of the documented steps closes all pipelines.
func TestClient_CARotated_KeepsLock(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	files := n.ca.IssueClientCert(t, "app").WriteFiles(t)
	programs := n.startWithCertificate(t, files)
	for _, p := range programs {
		p.acquire("holder", p.lockName("rotated"), ttl)
		p.send("lock", "waiter", p.lockName("rotated"), "-", ttl)
		n.awaitQueueLength(p.lockName("rotated"), 1)
	}
	wantLeaderResult(programs, "before", "leader") // may leave an idle connection with the old certificates
	cli := n.startCLI(t, files, "run", "job", ttl)
	cli.await("job", "acquired")

	next := testca.New(t)
	replaceFile(t, n.caFile, string(n.ca.PEM())+string(next.PEM()))
	replaceFile(t, n.clientCAFile, string(n.ca.PEM())+string(next.PEM()))
	n.awaitReload(t, n.ca, 2)
	replacePair(t, n.serverFiles, issueNodeCert(t, next, n.Node))
	replacePair(t, files, next.IssueClientCert(t, "app"))
	n.awaitReload(t, next, 2)
	replaceFile(t, n.caFile, string(next.PEM()))
	replaceFile(t, n.clientCAFile, string(next.PEM()))
	n.awaitReload(t, next, 1)

	<-time.After((ttl + 1) * time.Second) // a lease that is no longer renewed has now expired
	for _, p := range programs {
		p.wantHolding("holder")
	}
	cli.finish("job")
	wantLeaderResult(programs, "after", "leader")
	for _, p := range programs {
		p.finish("holder")
		p.await("waiter", "acquired")
	}
}

func TestClient_CertificateOutsideValidity_RetriesUntilDeadline(t *testing.T) {
	t.Parallel()
	for name, expiresIn := range map[string]time.Duration{"expired": -time.Minute, "not yet valid": 48 * time.Hour} {
		for _, side := range []string{"client", "server"} {
			t.Run(side+" "+name, func(t *testing.T) {
				t.Parallel()
				testLateRenewal(t, side, testca.ExpiresAt(time.Now().Add(expiresIn)))
			})
		}
	}
}

// testLateRenewal gives one side an invalid certificate for longer than the TTL of the task "short".
func testLateRenewal(t *testing.T, side string, invalidate func(*x509.Certificate)) {
	// The lease must outlast the node's restart and a client's backoff, or the last error is a refused connection.
	const restartTTL = 3 * ttl
	n := startTLSNode(t)
	files := n.ca.IssueClientCert(t, "app").WriteFiles(t)
	renew := func(modifiers ...func(*x509.Certificate)) {
		if side == "server" {
			replacePair(t, n.serverFiles, issueNodeCert(t, n.ca, n.Node, modifiers...))
		} else {
			replacePair(t, files, n.ca.IssueClientCert(t, "app", modifiers...))
		}
	}
	cli, programs, promote := n.startStandbys(t, files)
	for _, p := range programs {
		p.acquire("long", p.lockName("long"), longTTL)
		p.acquire("short", p.lockName("short"), restartTTL)
		n.startCompetitor(p, "short", p.lockName("short"), false)
		p.send("lock", "waiter", p.lockName("long"), "-", longTTL)
		n.awaitQueueLength(p.lockName("long"), 1)
	}

	renew(invalidate)
	n.Kill() // a running node would keep its connections, and would not load an expired certificate
	n.Start()
	wantValidityError(programs, "read")
	for _, p := range programs {
		p.awaitValidityError("short", "lost")
		p.wantStoppedBeforeNextGrant("short")
	}
	cli.awaitLog("certificate has expired or is not yet valid", "renew", "trying again")

	renew()
	promote()
	for _, p := range programs {
		p.wantHolding("long")
		p.finish("long")
		p.await("waiter", "acquired")
	}
}

// startStandbys starts the CLI and the programs, each as the standby of an election that the competitor leads. promote
// makes the competitor resign, and waits until they all lead.
func (n *tlsNode) startStandbys(t *testing.T, files testca.Files) (cli *program, programs []*program, promote func()) {
	leaderships := []*client.Leadership{n.lead("standby")}
	cli = n.startCLI(t, files, "elect", "standby", longTTL)
	n.awaitElection("standby", "competitor", 1)
	programs = n.startWithCertificate(t, files)
	for _, p := range programs {
		leaderships = append(leaderships, n.lead(p.name))
		p.send("lead", "standby", p.name, longTTL)
		n.awaitElection(p.name, "competitor", 1)
	}
	return cli, programs, func() {
		for _, l := range leaderships {
			if err := l.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for _, p := range append(programs, cli) {
			p.await("standby", "acquired")
		}
	}
}

// lead makes the competitor the leader of an election, with the value "competitor".
func (f *fixture) lead(name string) *client.Leadership {
	f.t.Helper()
	l, err := f.competitor.Campaign(f.t.Context(), name, "competitor", client.HoldOptions{TTL: longTTL * time.Second})
	if err != nil {
		f.t.Fatal(err)
	}
	return l
}

// startServerOnlyTLSNode starts a node without client CAs, which lets clients resume TLS sessions.
func startServerOnlyTLSNode(t *testing.T, n *testcluster.Node, pair testca.Pair) {
	t.Helper()
	files := pair.WriteFiles(t)
	n.SetArgs("--api-tls-cert", files.Cert, "--api-tls-key", files.Key)
	n.Start()
	awaitReadyOnAdminSocket(t, n)
}

func TestClient_CAFileChanges_TrustsLatestCompleteContent(t *testing.T) {
	t.Parallel()
	ca, other := testca.New(t), string(testca.New(t).PEM())
	n := testcluster.NewUnstarted(t, 1).Nodes[0]
	startServerOnlyTLSNode(t, n, issueNodeCert(t, ca, n))
	file := testca.WriteFile(t, ca.PEM())
	programs := startAll(t, n.API, "SIDELOCK_API_CA="+file)
	wantLeaderResult(programs, "complete", "leader")
	replaceFile(t, file, "")
	wantLeaderResult(programs, "empty", "leader")
	replaceFile(t, file, other+string(ca.PEM()[:200]))
	wantLeaderResult(programs, "half-written", "leader")

	replaceFile(t, file, other) // neither an idle connection nor a resumed session may outlast the CA
	for _, p := range programs {
		p.send("leader", "removed", "any")
	}
	for _, p := range programs {
		p.awaitLog("failed to reload the TLS files")
		p.await("removed", "unavailable")
	}
}

// Some TLS libraries do not check the dates of a certificate that is itself in the CA file.
func TestClient_SelfSignedCertificateExpired_IsUnavailable(t *testing.T) {
	t.Parallel()
	n := testcluster.NewUnstarted(t, 1).Nodes[0]
	pair := issueNodeCert(t, testca.New(t), n, testca.ExpiresAt(time.Now().Add(-time.Minute)))
	parsed := pair.Parse(t)
	parsed.Leaf.AuthorityKeyId = nil
	der, err := x509.CreateCertificate(rand.Reader, parsed.Leaf, parsed.Leaf, parsed.Leaf.PublicKey, parsed.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	pair.Cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	startServerOnlyTLSNode(t, n, pair)
	programs := startAll(t, n.API, "SIDELOCK_API_CA="+testca.WriteFile(t, pair.Cert))
	wantValidityError(programs, "read")
}

func TestClient_RootCAOutsideValidity_IsUnavailable(t *testing.T) {
	t.Parallel()
	for name, expiresIn := range map[string]time.Duration{"expired": -time.Minute, "not yet valid": 48 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ca, other := testca.New(t), testca.New(t)
			n := testcluster.NewUnstarted(t, 1).Nodes[0]
			startServerOnlyTLSNode(t, n, issueNodeCert(t, ca, n))
			invalidate := testca.ExpiresAt(time.Now().Add(expiresIn))
			invalid := ca.Reissue(t, invalidate)
			file := testca.WriteFile(t, invalid)
			programs := startAll(t, n.API, "SIDELOCK_API_CA="+file)
			wantValidityError(programs, "alone")
			replaceFile(t, file, string(invalid)+string(other.PEM()))
			wantValidityError(programs, "other-is-valid")

			replaceFile(t, file, string(invalid)+string(ca.PEM()))
			wantLeaderResult(programs, "reissued", "leader")
			replaceFile(t, file, string(other.Reissue(t, invalidate))+string(ca.PEM()))
			wantLeaderResult(programs, "other-is-invalid", "leader")
		})
	}
}

// A node may get its new certificate before a client has loaded the new CA.
func TestClient_NewCAArrivesLate_StandbyKeepsWaiting(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	files := n.ca.IssueClientCert(t, "app").WriteFiles(t)
	cli, programs, promote := n.startStandbys(t, files)

	next := testca.New(t)
	replacePair(t, n.serverFiles, issueNodeCert(t, next, n.Node))
	n.Kill()
	n.Start()
	cli.awaitLog("not trusted", "--api-ca", "trying again")
	wantLeaderResult(programs, "read", "unavailable")

	replaceFile(t, n.caFile, string(next.PEM()))
	promote()
}

func TestClient_CertificateExpired_HolderBacksOff(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	host, _, _ := net.SplitHostPort(n.API)
	for _, l := range languages(t) {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			files := n.ca.IssueClientCert(t, "app").WriteFiles(t)
			first := startProxy(t, "tcp", host+":0", n.API)
			p := start(t, l, append(certificateEnv(files), n.caEnv, "SIDELOCK_SERVER="+first.addr))
			p.acquire("holder", p.lockName("a"), longTTL)

			replacePair(t, files, n.ca.IssueClientCert(t, "app", testca.ExpiresAt(time.Now().Add(-time.Minute))))
			began := time.Now()
			first.kill()
			second := startProxy(t, "tcp", first.addr, n.API)
			<-time.After(6 * time.Second)
			const burst, perSecond = 15, 8 // a slow machine only makes fewer attempts
			if got, limit := second.total.Load(), burst+int64(perSecond*time.Since(began).Seconds()); got > limit {
				t.Errorf("got %d connections, want at most %d", got, limit)
			}

			replacePair(t, files, n.ca.IssueClientCert(t, "app"))
			p.finish("holder")
		})
	}
}

// wantValidityError has each program read an election. Like [wantLeaderResult], it repeats a read that timed out.
func wantValidityError(programs []*program, task string) {
	wantLeaderResult(programs, task, "unavailable")
	for _, p := range programs {
		if !validityPattern.MatchString(p.await(task, "unavailable").arg) {
			p.send("leader", task+"-again", "any")
			p.awaitValidityError(task+"-again", "unavailable")
		}
	}
}

// A JVM cannot change its working directory, and package client has the test for Go.
func TestClient_WorkingDirectoryChanges_KeepsFiles(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	first, second := t.TempDir(), t.TempDir()
	replaceFile(t, filepath.Join(first, "ca.pem"), string(n.ca.PEM()))
	replaceFile(t, filepath.Join(second, "ca.pem"), string(testca.New(t).PEM()))
	replaceFile(t, filepath.Join(first, "key"), tlsNodeAPIKey)
	for _, l := range []language{
		{"python", []string{testenv.Python(), "-c", `
import os, sys, sidelock
os.chdir(sys.argv[1])
client = sidelock.Client(ca_file="ca.pem", api_key_file="key", unavailable_timeout=60)
os.chdir(sys.argv[2])
print("read leader", client.leader("any"))`, first, second}},
		{"javascript", []string{"node", "-e", `
const { Client } = require("../../sdk/javascript");
process.chdir(process.argv[1]);
const client = new Client({ caFile: "ca.pem", apiKeyFile: "key", retryTimeout: "60s" });
process.chdir(process.argv[2]);
client.getLeader("any").then((leader) => console.log("read leader", leader));`, first, second}},
	} {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			requireLanguage(t, l.name, l.command[0])
			env := []string{"PYTHONPATH=../../sdk/python/src", "SIDELOCK_SERVER=" + n.API}
			start(t, l, env).await("read", "leader")
		})
	}
}

func TestCLI_CAFromPipe_IsReadOnce(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	cmd := exec.Command(testcluster.Binary(), "run", "job", "--server", n.API, "--api-ca", "/dev/stdin", "--", "true")
	cmd.Env = append(os.Environ(), "SIDELOCK_API_KEY="+tlsNodeAPIKey)
	cmd.Stdin = bytes.NewReader(n.ca.PEM())
	if out, err := cmd.CombinedOutput(); err != nil || bytes.Contains(out, []byte("failed to reload")) {
		t.Errorf("got %v, want success without a warning:\n%s", err, out)
	}
}
