package mtls

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// handshakeCase describes a caller and a callee. If no text is expected, the handshake must succeed. Otherwise the
// expected cause and remedy must appear in the caller's error and in the callee's log.
type handshakeCase struct {
	caller, callee               peer.Security
	callerName                   string   // defaults to "caller"
	wantCallerErr, wantCalleeLog []string // expected substrings
}

func (hc handshakeCase) run(t *testing.T) { runSimulated(t, hc.check) }

func (hc handshakeCase) check(t *testing.T, network *simnet.Net) {
	if hc.callerName == "" {
		hc.callerName = "caller"
	}
	a, b := startNode(t, network, hc.callerName, hc.caller), startNode(t, network, "called", hc.callee)
	c, err := a.dial(b)
	if len(hc.wantCallerErr) == 0 {
		if err != nil {
			t.Fatalf("rejected: %v\npeer's log:\n%s", err, b.log.text())
		}
		must(t, ping(c))
		return
	}
	if err == nil {
		t.Fatal("let in")
	}
	if gap := missingSubstrings(err.Error(), hc.wantCallerErr); len(gap) > 0 {
		t.Errorf("the caller's error is missing %q: %v", gap, err)
	}
	if len(hc.wantCalleeLog) > 0 {
		b.log.await(t, append([]string{"WARN", "remote="}, hc.wantCalleeLog...)...)
	}
	for _, text := range []string{err.Error(), a.log.text(), b.log.text()} {
		for _, secret := range []string{oldSecret, newSecret, otherSecret} {
			if strings.Contains(text, secret) || strings.Contains(text, secret[:12]) {
				t.Errorf("a secret is in: %s", text)
			}
		}
	}
}

// Nodes with different secrets dial each other indefinitely, but each warns only once.
func TestHandshake_DifferentSecret_WarnsOnce(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		a := startNode(t, network, "a", managerFromSecrets(t, oldSecret))
		b := startNode(t, network, "b", managerFromSecrets(t, otherSecret))
		for _, first := range []bool{true, false, true} {
			from, to := a, b
			if !first {
				from, to = b, a
			}
			if _, err := from.dial(to); err == nil {
				t.Fatal("let in")
			}
		}
		a.mux.Close() // waits until all connections are served
		b.mux.Close()
		for _, n := range []*testNode{a, b} {
			if all, useful := n.log.count("WARN"), n.log.count("WARN", "different secret", "--peer-secret-file"); all != 1 || useful != 1 {
				t.Errorf("%s has %d warnings, %d with the cause, want 1:\n%s", n.name, all, useful, n.log.text())
			}
		}
	})
}

func TestHandshake_Secrets_AuthenticatePeers(t *testing.T) {
	old, new, other := fingerprint(t, oldSecret), fingerprint(t, newSecret), fingerprint(t, otherSecret)
	for name, m := range map[string]handshakeCase{
		"same":                        {caller: managerFromSecrets(t, oldSecret), callee: managerFromSecrets(t, oldSecret)},
		"new one known to the called": {caller: managerFromSecrets(t, oldSecret), callee: managerFromSecrets(t, oldSecret, newSecret)},
		"new one known to the caller": {caller: managerFromSecrets(t, oldSecret, newSecret), callee: managerFromSecrets(t, oldSecret)},
		"new one used by the caller":  {caller: managerFromSecrets(t, newSecret, oldSecret), callee: managerFromSecrets(t, oldSecret, newSecret)},
		"new one used by the called":  {caller: managerFromSecrets(t, oldSecret, newSecret), callee: managerFromSecrets(t, newSecret, oldSecret)},
		"old one gone at the caller":  {caller: managerFromSecrets(t, newSecret), callee: managerFromSecrets(t, newSecret, oldSecret)},
		"another": {
			caller: managerFromSecrets(t, otherSecret), callee: managerFromSecrets(t, oldSecret),
			wantCallerErr: []string{"is not trusted", "from a different secret", old, other, "the same --peer-secret-file"},
			wantCalleeLog: []string{"the caller rejected this node's certificate", "the secret " + old,
				"the same --peer-secret-file"},
		},
		"new one used too early by the caller": {
			caller: managerFromSecrets(t, newSecret, oldSecret), callee: managerFromSecrets(t, oldSecret),
			wantCallerErr: []string{"rejected this node's certificate", "the secret " + new,
				"the same --peer-secret-file"},
			wantCalleeLog: []string{"the caller is not trusted", "different secret, \"" + new, old,
				"the same --peer-secret-file"},
		},
		"new one used too early by the called": {
			caller: managerFromSecrets(t, oldSecret), callee: managerFromSecrets(t, newSecret, oldSecret),
			wantCallerErr: []string{"is not trusted", "different secret, \"" + new, old, "the same --peer-secret-file"},
			wantCalleeLog: []string{"the caller rejected this node's certificate", "the secret " + new,
				"the same --peer-secret-file"},
		},
	} {
		t.Run(name, m.run)
	}
}

func TestHandshake_MixedSecurityModes_AreRejected(t *testing.T) {
	ca := newTestCA(t, "ca", nil, nil)
	certificate := managerFromCertificate(t, ca.issue("sidelock://prod", nil), ca)
	for name, m := range map[string]handshakeCase{
		"plaintext calls secret": {
			caller: peer.PlaintextSecurity{}, callee: managerFromSecrets(t, oldSecret),
			wantCallerErr: []string{"this node uses TLS for peer connections, but the caller uses plaintext", "the same --peer-secret-file",
				"(certificate)"},
			wantCalleeLog: []string{"the caller uses plaintext, but this node uses TLS", "the same --peer-secret-file"},
		},
		"secret calls plaintext": {
			caller: managerFromSecrets(t, oldSecret), callee: peer.PlaintextSecurity{},
			wantCallerErr: []string{"uses plaintext, but this node uses TLS", "the same --peer-secret-file"},
			wantCalleeLog: []string{"the caller uses TLS, but this node does not", "--peer-secret-file"},
		},
		"plaintext calls certificates": {
			caller: peer.PlaintextSecurity{}, callee: certificate,
			wantCallerErr: []string{"this node uses TLS for peer connections, but the caller uses plaintext",
				"--peer-tls-ca, --peer-tls-cert and --peer-tls-key"},
			wantCalleeLog: []string{"the caller uses plaintext, but this node uses TLS", "--peer-tls-ca, --peer-tls-cert and --peer-tls-key"},
		},
		"certificates call plaintext": {
			caller: certificate, callee: peer.PlaintextSecurity{},
			wantCallerErr: []string{"uses plaintext, but this node uses TLS", "--peer-tls-ca, --peer-tls-cert and --peer-tls-key"},
			wantCalleeLog: []string{"the caller uses TLS, but this node does not", "--peer-tls-ca, --peer-tls-cert and --peer-tls-key"},
		},
		"secret calls certificates": {
			caller: managerFromSecrets(t, oldSecret), callee: certificate,
			wantCallerErr: []string{"is not trusted", "is not derived from a secret", "the same --peer-secret-file"},
			wantCalleeLog: []string{"the caller rejected this node's certificate", "see its log"},
		},
		"certificates call secret": {
			caller: certificate, callee: managerFromSecrets(t, oldSecret),
			wantCallerErr: []string{"is not trusted", "from a --peer-secret-file, but this node uses certificate files",
				"--peer-tls-ca, --peer-tls-cert and --peer-tls-key"},
			wantCalleeLog: []string{"the caller rejected this node's certificate", "or certificate files", "--peer-secret-file"},
		},
	} {
		t.Run(name, m.run)
	}
}

func TestHandshake_Certificates_AuthenticatePeers(t *testing.T) {
	ca, ca2 := newTestCA(t, "first CA", nil, nil), newTestCA(t, "second CA", nil, nil)
	intermediate := newTestCA(t, "between", ca, nil)
	chained := intermediate.issue("sidelock://prod/caller", nil)
	chained.cert += intermediate.pem
	plain := func(ca *testCA) pemKeyPair { return ca.issue("sidelock://prod", nil) }
	for name, m := range map[string]handshakeCase{
		"one CA":                {caller: managerFromCertificate(t, plain(ca), ca), callee: managerFromCertificate(t, plain(ca), ca)},
		"nodes named":           {caller: managerFromCertificate(t, ca.issue("sidelock://prod/caller", nil), ca), callee: managerFromCertificate(t, ca.issue("sidelock://prod/called", nil), ca)},
		"a CA each, both known": {caller: managerFromCertificate(t, plain(ca), ca2, ca), callee: managerFromCertificate(t, plain(ca2), ca, ca2)},
		"one in between":        {caller: managerFromCertificate(t, chained, ca), callee: managerFromCertificate(t, plain(ca), ca)},
		"no usage is every usage": {
			caller: managerFromCertificate(t, ca.issue("sidelock://prod", func(c *x509.Certificate) { c.ExtKeyUsage = nil }), ca),
			callee: managerFromCertificate(t, plain(ca), ca),
		},
		"CA unknown to the caller": {
			caller: managerFromCertificate(t, plain(ca), ca), callee: managerFromCertificate(t, plain(ca2), ca, ca2),
			wantCallerErr: []string{"is not trusted", `issuer "CN=second CA"`, "not signed by any CA", "ca.crt", "add its CA"},
			wantCalleeLog: []string{"the caller rejected this node's certificate", "node.crt", `issuer "CN=second CA"`,
				"a CA that is not in the peer's --peer-tls-ca", "see its log"},
		},
		"CA unknown to the called": {
			caller: managerFromCertificate(t, plain(ca2), ca, ca2), callee: managerFromCertificate(t, plain(ca), ca),
			wantCallerErr: []string{"does not trust the CA of this node's certificate", "node.crt", `issuer "CN=second CA"`,
				"add that CA to its --peer-tls-ca file"},
			wantCalleeLog: []string{"the caller is not trusted", `issuer "CN=second CA"`, "not signed by any CA", "add its CA"},
		},
		"caller of another cluster": {
			caller: unvalidatedManager(t, ca.issue("sidelock://test", nil), "prod", ca), callee: managerFromCertificate(t, plain(ca), ca),
			wantCallerErr: []string{"rejected this node's certificate", "another cluster", "see its log"},
			wantCalleeLog: []string{"the caller is not trusted", `is for cluster "test"`, `this node's is for cluster "prod"`, "correct --join"},
		},
		"two clusters of one CA": {
			caller: managerFromCertificate(t, ca.issue("sidelock://test", nil), ca), callee: managerFromCertificate(t, plain(ca), ca),
			wantCallerErr: []string{"is not trusted", `is for cluster "prod"`, `this node's is for cluster "test"`, "correct --join"},
			wantCalleeLog: []string{"the caller rejected this node's certificate", "sidelock://prod", "another cluster",
				"see its log"},
		},
		"caller without a name": {
			caller: unvalidatedManager(t, ca.issue("", nil), "prod", ca), callee: managerFromCertificate(t, plain(ca), ca),
			wantCallerErr: []string{"rejected this node's certificate", "see its log"},
			wantCalleeLog: []string{"the caller is not trusted", "names 0 sidelock clusters", "sidelock://CLUSTER/NODE"},
		},
		"called without a name": {
			caller: managerFromCertificate(t, plain(ca), ca), callee: unvalidatedManager(t, ca.issue("", nil), "prod", ca),
			wantCallerErr: []string{"is not trusted", "names 0 sidelock clusters", "sidelock://CLUSTER/NODE"},
			wantCalleeLog: []string{"the caller rejected this node's certificate", "see its log"},
		},
		"caller that may only serve": {
			caller:        unvalidatedManager(t, ca.issue("sidelock://prod", onlyUsage(x509.ExtKeyUsageServerAuth)), "prod", ca),
			callee:        managerFromCertificate(t, plain(ca), ca),
			wantCallerErr: []string{"rejected this node's certificate", "see its log"},
			wantCalleeLog: []string{"the caller is not trusted", "extendedKeyUsage must name serverAuth and clientAuth"},
		},
		"caller that may only call": {
			caller:        unvalidatedManager(t, ca.issue("sidelock://prod", onlyUsage(x509.ExtKeyUsageClientAuth)), "prod", ca),
			callee:        managerFromCertificate(t, plain(ca), ca),
			wantCallerErr: []string{"rejected this node's certificate", "see its log"},
			wantCalleeLog: []string{"the caller is not trusted", "extendedKeyUsage must name serverAuth and clientAuth"},
		},
		"caller by the name of another": {
			caller: managerFromCertificate(t, ca.issue("sidelock://prod/web-0", nil), ca), callee: managerFromCertificate(t, plain(ca), ca),
			callerName:    "web-1",
			wantCallerErr: []string{`node named "web-1" has a certificate for node "web-0"`, "--node", "(certificate)"},
			wantCalleeLog: []string{`node named "web-1" has a certificate for node "web-0"`, "--node", "code=certificate"},
		},
		"called by the name of another": {
			caller: managerFromCertificate(t, plain(ca), ca), callee: managerFromCertificate(t, ca.issue("sidelock://prod/web-0", nil), ca),
			wantCallerErr: []string{`node named "called" has a certificate for node "web-0"`, "--node", "(certificate)"},
		},
	} {
		t.Run(name, m.run)
	}
}

func onlyUsage(usage x509.ExtKeyUsage) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} }
}

// Each node's certificate is valid according to its own clock.
func TestHandshake_ClockSkew_IsExplained(t *testing.T) {
	const day = 24 * time.Hour
	ca := newTestCA(t, "ca", nil, func(c *x509.Certificate) {
		c.NotBefore = time.Now().Add(-1000 * day)
		c.NotAfter = time.Now().Add(1000 * day)
	})
	lasting := ca.issue("sidelock://prod", func(c *x509.Certificate) {
		c.NotBefore = time.Now().Add(-900 * day)
		c.NotAfter = time.Now().Add(900 * day)
	})
	with := func(node pemKeyPair, clock time.Duration) *Manager {
		tr, _, _ := newCertFiles(t, node, ca).open(t, withClockOffset(clock))
		return tr
	}
	short := ca.issue("sidelock://prod", nil)
	shortCA := newTestCA(t, "short CA", nil, nil)
	outliving := newCertFiles(t, shortCA.issue("sidelock://prod",
		func(c *x509.Certificate) { c.NotAfter = time.Now().Add(900 * day) }), shortCA, ca)
	outlived, _, _ := outliving.open(t)
	knowsBoth, _, _ := newCertFiles(t, lasting, shortCA, ca).open(t, withClockOffset(800*day))
	for name, m := range map[string]handshakeCase{
		"caller's has expired": {
			caller: with(short, 0), callee: with(lasting, 800*day),
			wantCallerErr: []string{"considers this node's certificate", "node.crt", "expired or not yet valid: it is valid from", "the local time is",
				"correct the clock"},
			wantCalleeLog: []string{"the caller is not trusted", "expired at", "the local time is", "issue a new one"},
		},
		"called's has expired": {
			caller: with(lasting, 800*day), callee: with(short, 0),
			wantCallerErr: []string{"is not trusted", "expired at", "the local time is", "issue a new one"},
			wantCalleeLog: []string{"the caller rejected this node's certificate", "expired or not yet valid", "see its log"},
		},
		"caller's is not valid yet": {
			caller: with(short, 0), callee: with(lasting, -800*day),
			wantCallerErr: []string{"considers this node's certificate", "expired or not yet valid: it is valid from", "the local time is",
				"correct the clock"},
			wantCalleeLog: []string{"the caller is not trusted", "is not valid before", "the local time is", "correct the clock"},
		},
		"called's is not valid yet": {
			caller: with(lasting, -800*day), callee: with(short, 0),
			wantCallerErr: []string{"is not trusted", "is not valid before", "the local time is", "correct the clock"},
			wantCalleeLog: []string{"the caller rejected this node's certificate", "expired or not yet valid", "see its log"},
		},
		"the caller's CA has expired": {
			caller: outlived, callee: knowsBoth,
			wantCallerErr: []string{"or its CA, expired or not yet valid", "replace the CA certificate", "see its log"},
			wantCalleeLog: []string{"the caller is not trusted",
				`does not chain to a currently valid CA: the certificate of "CN=short CA" expired at`},
		},
	} {
		t.Run(name, m.run)
	}
}
