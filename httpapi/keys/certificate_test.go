package keys_test

import (
	"crypto/x509"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/test/support/testca"
)

func TestLoad_InvalidSAN_IsRejected(t *testing.T) {
	const permissions = ", verbs: [read], prefixes: [a]}"
	for fields, want := range map[string]string{
		"dns_san: a, key: " + webKey: "exactly one",
		"dns_san: a, uri_san: 'x:y'": "exactly one",
		"dns_san: ''":                "exactly one",
		"dns_san: '*.example.org'":   "without wildcards",
		"dns_san: 'spiffe://a/b'":    "DNS name",
		"uri_san: 'spiffe://a/*'":    "without wildcards",
		"uri_san: example.org":       "complete URI",
		"dns_san: TAKEN":             "same `uri_san` or `dns_san`",
	} {
		_, err := load([]byte("keys: [{name: a, dns_san: taken" + permissions + ", {name: b, " + fields + permissions + "]"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", fields, err, want)
		}
	}
}

func verifyNewCertificate(t *testing.T, cas *keys.ClientCAs) *keys.ClientCertificate {
	t.Helper()
	ca := testca.New(t)
	if err := cas.Load(ca.PEM()); err != nil {
		t.Fatal(err)
	}
	cert, err := cas.Verify([]*x509.Certificate{ca.IssueClientCert(t, "web").Parse(t).Leaf})
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func TestClientCAs_DamagedFile_KeepsPreviousCAs(t *testing.T) {
	cas := new(keys.ClientCAs)
	cert := verifyNewCertificate(t, cas)
	other := testca.New(t)
	for name, file := range map[string][]byte{
		"empty":       nil,
		"truncated":   slices.Concat(other.PEM(), other.PEM()[:100]),
		"private key": other.IssueClientCert(t, "web").Key,
	} {
		if err := cas.Load(file); err == nil || cert.IsStale() {
			t.Errorf("%s: got error %v and stale=%t", name, err, cert.IsStale())
		}
	}
}

func TestFindByCertificate_QuotaChanged_AppliesToKeyInUse(t *testing.T) {
	const entry = "keys: [{name: web, dns_san: web, verbs: [read], prefixes: [a]"
	ring, err := load([]byte(entry + "}]"))
	if err != nil {
		t.Fatal(err)
	}
	key, release, err := ring.FindByCertificate(verifyNewCertificate(t, new(keys.ClientCAs)))
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if err := ring.Load([]byte(entry + ", max_leases: 5}]")); err != nil {
		t.Fatal(err)
	}
	if account, quota := key.LeaseQuota(); account != "web" || quota != 5 || key.Context.Err() != nil {
		t.Errorf("got account %q, quota %d and context error %v", account, quota, key.Context.Err())
	}
}

// The number of allocations stands for the number of signatures that are checked.
func TestVerify_UntrustedIntermediates_AreNotUsedToCheckSignatures(t *testing.T) {
	cas := new(keys.ClientCAs)
	verifyNewCertificate(t, cas)
	chain := newLongChain(t, testca.New(t))
	verify := func() {
		if _, err := cas.Verify(chain); err == nil {
			t.Fatal("the chain was accepted")
		}
	}
	withKeys := testing.AllocsPerRun(3, verify)
	for _, cert := range chain {
		cert.PublicKey = nil
	}
	if withoutKeys := testing.AllocsPerRun(3, verify); withKeys > withoutKeys+20 {
		t.Errorf("got %v allocations, but only %v without the chain's own keys", withKeys, withoutKeys)
	}
}

func TestVerify_IntermediatesInAnyOrder_AreAccepted(t *testing.T) {
	root := testca.New(t)
	cas := new(keys.ClientCAs)
	if err := cas.Load(root.PEM()); err != nil {
		t.Fatal(err)
	}
	chain := newLongChain(t, root)
	for range 2 {
		if _, err := cas.Verify(chain); err != nil {
			t.Error(err)
		}
		slices.Reverse(chain[1:])
	}
}

// newLongChain returns a leaf and its five intermediate CAs.
func newLongChain(t *testing.T, ca *testca.CA) []*x509.Certificate {
	t.Helper()
	for range 5 {
		ca = ca.NewIntermediate(t)
	}
	chain, err := x509.ParseCertificates(slices.Concat(ca.IssueClientCert(t, "web").Parse(t).Certificate...))
	if err != nil || len(chain) != 6 {
		t.Fatalf("got %d certificates and error %v", len(chain), err)
	}
	return chain
}
