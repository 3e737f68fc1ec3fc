package mtls

import (
	"crypto/x509"
	"os"
	"testing"
	"time"
)

// A certificate that peers would reject is reported on the node that has it, because that is where it must be fixed.
func TestFromCertificates_InvalidFiles_FailAtStartup(t *testing.T) {
	ca, unknownCA := newTestCA(t, "ca", nil, nil), newTestCA(t, "unknown-ca", nil, nil)
	good := ca.issue("sidelock://prod", nil)
	intermediate := newTestCA(t, "between", ca, nil)
	for name, m := range map[string]struct {
		files func() certFiles
		want  []string
	}{
		"no file":         {func() certFiles { f := newCertFiles(t, good, ca); must(t, os.Remove(f.ca)); return f }, []string{"--peer-tls-ca cannot be read", "ca.crt"}},
		"no certificate":  {func() certFiles { f := newCertFiles(t, good, ca); must(t, os.Remove(f.cert)); return f }, []string{"--peer-tls-cert cannot be read", "node.crt"}},
		"no key":          {func() certFiles { f := newCertFiles(t, good, ca); must(t, os.Remove(f.key)); return f }, []string{"--peer-tls-key cannot be read", "node.key"}},
		"DER":             {func() certFiles { f := newCertFiles(t, good, ca); writeFile(t, f.ca, "\x30\x82\x01\x00"); return f }, []string{"ca.crt", "no PEM data", "convert it with openssl"}},
		"CA without a CA": {func() certFiles { f := newCertFiles(t, good, ca); writeFile(t, f.ca, good.cert); return f }, []string{"ca.crt", "is not a CA certificate", "basicConstraints"}},
		"CA's key":        {func() certFiles { f := newCertFiles(t, good, ca); writeFile(t, f.ca, ca.pem+good.key); return f }, []string{"ca.crt", "private key", "keep it away from the nodes"}},
		"CA of damaged DER": {func() certFiles {
			f := newCertFiles(t, good, ca)
			writeFile(t, f.ca, ca.pem+encodePEM("CERTIFICATE", []byte("x")))
			return f
		}, []string{"ca.crt", "line 11: damaged certificate"}},
		"CA of keys": {func() certFiles {
			f := newCertFiles(t, good, ca)
			writeFile(t, f.ca, encodePEM("PUBLIC KEY", []byte("x")))
			return f
		}, []string{"ca.crt", "contains no PEM certificate"}},
		"files swapped": {func() certFiles { f := newCertFiles(t, good, ca); f.cert, f.key = f.key, f.cert; return f }, []string{"--peer-tls-cert", "--peer-tls-key", "not a valid key pair"}},
		"key of another": {func() certFiles {
			return newCertFiles(t, pemKeyPair{good.cert, ca.issue("sidelock://prod", nil).key}, ca)
		}, []string{"not a valid key pair", "does not match"}},
		"encrypted key": {func() certFiles {
			return newCertFiles(t, pemKeyPair{good.cert, encodePEM("ENCRYPTED PRIVATE KEY", []byte("x"))}, ca)
		}, []string{"node.key", "must not be encrypted"}},
		"another CA":     {func() certFiles { return newCertFiles(t, unknownCA.issue("sidelock://prod", nil), ca) }, []string{"node.crt", "not signed by any CA", `"CN=unknown-ca"`}},
		"a link missing": {func() certFiles { return newCertFiles(t, intermediate.issue("sidelock://prod", nil), ca) }, []string{"not signed by any CA", `"CN=between"`}},
		"no name":        {func() certFiles { return newCertFiles(t, ca.issue("", nil), ca) }, []string{"node.crt", "names 0 sidelock clusters", "sidelock://CLUSTER/NODE"}},
		"expired": {func() certFiles {
			return newCertFiles(t, ca.issue("sidelock://prod",
				func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }), ca)
		}, []string{"expired at", "issue a new one"}},
		"not valid yet": {func() certFiles {
			return newCertFiles(t, ca.issue("sidelock://prod",
				func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }), ca)
		}, []string{"is not valid before", "correct the clock"}},
		"for servers alone": {func() certFiles {
			return newCertFiles(t, ca.issue("sidelock://prod", onlyUsage(x509.ExtKeyUsageServerAuth)), ca)
		}, []string{"extendedKeyUsage must name serverAuth and clientAuth"}},
		"for clients alone": {func() certFiles {
			return newCertFiles(t, ca.issue("sidelock://prod", onlyUsage(x509.ExtKeyUsageClientAuth)), ca)
		}, []string{"extendedKeyUsage must name serverAuth and clientAuth"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := m.files()
			_, err := FromCertificates(t.Context(), f.ca, f.cert, f.key, nil)
			if err == nil {
				t.Fatal("accepted")
			}
			if gap := missingSubstrings(err.Error(), m.want); len(gap) > 0 {
				t.Errorf("%q is missing from the error: %v", gap, err)
			}
		})
	}
}

func TestFromCertificates_CommentsInCAFile_AreIgnored(t *testing.T) {
	ca, other := newTestCA(t, "ca", nil, nil), newTestCA(t, "other", nil, nil)
	f := newCertFiles(t, ca.issue("sidelock://prod", nil), ca)
	writeFile(t, f.ca, "# before\n"+other.pem+"\nCertificate:\n    Data: x\n"+ca.pem)
	f.open(t)
}

func TestFromCertificates_WorldReadableKey_Warns(t *testing.T) {
	ca := newTestCA(t, "ca", nil, nil)
	f := newCertFiles(t, ca.issue("sidelock://prod/a", nil), ca)
	must(t, os.Chmod(f.ca, 0o644))
	must(t, os.Chmod(f.cert, 0o644))
	_, log, _ := f.open(t)
	if log.count("WARN") != 0 || log.count("INFO", "name=sidelock://prod/a", "valid_until=") != 1 {
		t.Errorf("want no warning about world-readable certificates, got:\n%s", log.text())
	}
	must(t, os.Chmod(f.key, 0o644))
	_, log, _ = f.open(t)
	if log.count("WARN", f.key, "chmod 600") != 1 {
		t.Errorf("want one warning about a world-readable key, got:\n%s", log.text())
	}
}
