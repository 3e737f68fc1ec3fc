package mtls

import (
	"crypto/x509"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// waitForPolls waits until the files have been polled several more times.
func waitForPolls() { time.Sleep(10 * fastPollInterval) }

func TestReload_InvalidSecretFile_KeepsOldAndLogsOnce(t *testing.T) {
	for name, spoil := range map[string]func(t *testing.T, file string){
		"too short": func(t *testing.T, file string) { writeFile(t, file, "geheim\n") },
		"empty":     func(t *testing.T, file string) { writeFile(t, file, "") },
		"binary":    func(t *testing.T, file string) { writeFile(t, file, oldSecret+"\n\x00\x01\x02") },
		"gone":      func(t *testing.T, file string) { must(t, os.Remove(file)) },
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, network *simnet.Net) {
				nodes, paths := startSecretNodes(t, network)
				a, b := nodes[0], nodes[1]
				c := a.mustDial(b.testNode)
				spoil(t, paths[0])
				a.log.await(t, "ERROR", "failed to reload peer secret", "the previous credentials stay in effect",
					"openssl rand -base64 32")
				waitForPolls()
				if n := a.log.count("ERROR"); n != 1 {
					t.Errorf("said %d times:\n%s", n, a.log.text())
				}
				must(t, ping(c))
				a.mustDial(b.testNode)
				b.mustDial(a.testNode)
				writeFile(t, paths[0], newSecret+"\n"+oldSecret+"\n")
				awaitChange(t, a.changes)
				a.log.await(t, "reloaded peer secret", "issuing="+fingerprint(t, newSecret))
			})
		})
	}
}

func TestReload_RenewedCertificate_TakesEffect(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		ca := newTestCA(t, "ca", nil, nil)
		nodes, nodeFiles := startCertificateNodes(t, network, ca)
		a, b := nodes[0], nodes[1]
		c := a.mustDial(b.testNode)
		renewed := ca.issue("sidelock://prod/a", func(c *x509.Certificate) {
			c.NotAfter = time.Now().Add(700 * 24 * time.Hour)
		})
		nodeFiles[0].writeKeyPair(t, renewed)
		awaitChange(t, a.changes)
		must(t, ping(c)) // the existing connection is still valid
		chain := a.mustDial(b.testNode)
		must(t, ping(chain))
		if got := b.manager.Expiries(); len(got) != 2 {
			t.Errorf("%v", got)
		}
		if end := a.manager.Expiries()[1].NotAfter; time.Until(end) < 600*24*time.Hour {
			t.Errorf("the old certificate, which expires at %v, is still in use", end)
		}
	})
}

func TestReload_InvalidCertificates_KeepsOld(t *testing.T) {
	ca, unknownCA := newTestCA(t, "ca", nil, nil), newTestCA(t, "unknown-ca", nil, nil)
	other := ca.issue("sidelock://prod/a", nil)
	for name, m := range map[string]struct {
		spoil func(t *testing.T, f certFiles)
		want  []string
	}{
		"certificate without its key": {func(t *testing.T, f certFiles) { writeFile(t, f.cert, other.cert) }, []string{"node.crt", "node.key", "not a valid key pair"}},
		"certificate from an unknown CA": {func(t *testing.T, f certFiles) { f.writeKeyPair(t, unknownCA.issue("sidelock://prod/a", nil)) },
			[]string{"would be rejected by its peers", "not signed by any CA", `"CN=unknown-ca"`}},
		"expired": {func(t *testing.T, f certFiles) {
			f.writeKeyPair(t, ca.issue("sidelock://prod/a", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }))
		}, []string{"would be rejected by its peers", "it expired at", "issue a new one"}},
		"no CA":   {func(t *testing.T, f certFiles) { writeFile(t, f.ca, "# none\n") }, []string{"--peer-tls-ca", "no PEM data"}},
		"no name": {func(t *testing.T, f certFiles) { f.writeKeyPair(t, ca.issue("", nil)) }, []string{"names 0 sidelock clusters", "sidelock://CLUSTER/NODE"}},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, network *simnet.Net) {
				nodes, nodeFiles := startCertificateNodes(t, network, ca)
				a, b := nodes[0], nodes[1]
				c := a.mustDial(b.testNode)
				m.spoil(t, nodeFiles[0])
				a.log.await(t, append([]string{"ERROR", "failed to reload peer certificate", "the previous credentials stay in effect"},
					m.want...)...)
				must(t, ping(c))
				a.mustDial(b.testNode)
				b.mustDial(a.testNode)
				nodeFiles[0].writeCAs(t, ca)
				nodeFiles[0].writeKeyPair(t, ca.issue("sidelock://prod/a", nil))
				a.log.await(t, "reloaded peer certificate")
				a.mustDial(b.testNode)
			})
		})
	}
}

func TestReload_ClusterNameChanges_Warns(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		ca := newTestCA(t, "ca", nil, nil)
		nodes, nodeFiles := startCertificateNodes(t, network, ca)
		c := nodes[0].mustDial(nodes[1].testNode)
		nodeFiles[0].writeKeyPair(t, ca.issue("sidelock://other", nil))
		awaitChange(t, nodes[0].changes)
		nodes[0].log.await(t, "WARN", "now names a different cluster", "old_cluster=prod", "new_cluster=other")
		mustBeClosed(t, c)
	})
}

func TestManager_Close_StopsReloading(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		nodes, paths := startSecretNodes(t, network)
		a := nodes[0]
		a.manager.Close()
		writeFile(t, paths[0], newSecret)
		waitForPolls()
		if len(a.changes) != 0 || a.log.count("reloaded peer") != 0 {
			t.Errorf("looked:\n%s", a.log.text())
		}
		a.mustDial(nodes[1].testNode) // the current credentials stay in effect
	})
}

func TestManager_Close_WaitsForRunningCallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := secretFile(t, oldSecret)
		tr, err := FromSecret(t.Context(), file, nil)
		must(t, err)
		begun, finish := make(chan struct{}), make(chan struct{})
		tr.OnChange(func() { close(begun); <-finish })
		writeFile(t, file, newSecret)
		<-begun
		var closed atomic.Bool
		go func() { tr.Close(); closed.Store(true) }()
		synctest.Wait()
		if closed.Load() {
			t.Error("did not wait")
		}
		close(finish)
		synctest.Wait()
		if !closed.Load() {
			t.Error("still waits")
		}
	})
}
