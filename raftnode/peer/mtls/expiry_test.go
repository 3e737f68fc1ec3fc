package mtls

import (
	"context"
	"crypto/x509"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const day = 24 * time.Hour

func validFor(d time.Duration) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.NotAfter = c.NotBefore.Add(d) }
}

func TestExpiries_ListsWholeChain(t *testing.T) {
	ca, next := newTestCA(t, "ca", nil, validFor(1000*day)), newTestCA(t, "next", nil, validFor(2000*day))
	intermediate := newTestCA(t, "between", ca, validFor(500*day))
	node := intermediate.issue("sidelock://prod", validFor(100*day))
	node.cert += intermediate.pem
	f := newCertFiles(t, node, ca, next)
	tr, _, _ := f.open(t)
	var got []string
	for _, e := range tr.Expiries() {
		got = append(got, e.Purpose+" "+e.File+" "+formatTime(e.NotAfter))
	}
	want := []string{"ca " + f.ca + " " + formatTime(ca.cert.NotAfter),
		"peer " + f.cert + " " + formatTime(tr.currentState.Load().keyPair.Leaf.NotAfter), "peer " + f.cert + " " + formatTime(intermediate.cert.NotAfter)}
	if !slices.Equal(got, want) {
		t.Errorf("%q\nnot\n%q", got, want)
	}
	if e := managerFromSecrets(t, oldSecret).Expiries(); len(e) != 0 {
		t.Errorf("got expiries %v for a secret, want none", e)
	}
}

func TestExpiryWarning_LoggedDailyBeforeAndAfterExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newTestCA(t, "ca", nil, validFor(1000*day))
		f := newCertFiles(t, ca.issue("sidelock://prod", validFor(100*day)), ca)
		log := newLogRecorder()
		ctx, cancel := context.WithCancel(t.Context())
		tr, err := FromCertificates(ctx, f.ca, f.cert, f.key, slog.New(log), withPollInterval(time.Hour))
		must(t, err)
		soon := func() int { return log.count("WARN certificates expire soon", f.cert, "without a restart") }
		time.Sleep(85*day + time.Minute) // the certificate was already an hour old at the start
		synctest.Wait()
		if n := soon(); n != 0 {
			t.Errorf("got %d warnings with more than %v left, want 0:\n%s", n, ExpiryWarningPeriod, log.text())
		}
		time.Sleep(14 * day)
		synctest.Wait()
		if n := soon(); n != 14 {
			t.Errorf("got %d warnings in the last 14 days, want 14:\n%s", n, log.text())
		}
		time.Sleep(3 * day)
		synctest.Wait()
		if n := log.count("WARN certificates have expired", f.cert, "replace the file"); n != 3 {
			t.Errorf("got %d warnings in the 3 days after the expiry, want 3:\n%s", n, log.text())
		}
		f.writeKeyPair(t, ca.issue("sidelock://prod", validFor(100*day)))
		time.Sleep(20 * day)
		synctest.Wait()
		if n := log.count("WARN"); n != 17 {
			t.Errorf("want no further warnings after the renewal, got:\n%s", log.text())
		}
		cancel()
		tr.Close()
	})
}

func TestExpiryWarning_ShortLivedCertificate_StartsInLastThird(t *testing.T) {
	ca := newTestCA(t, "ca", nil, validFor(1000*day))
	for _, m := range []struct {
		life, left time.Duration
		want       int
	}{
		{6 * day, 5 * day, 0}, {6 * day, 3 * day, 0}, {6 * day, day, 1},
		{42 * day, 13 * day, 1}, {365 * day, 15 * day, 0}, {365 * day, 13 * day, 1},
	} {
		f := newCertFiles(t, ca.issue("sidelock://prod", func(c *x509.Certificate) {
			c.NotAfter = time.Now().Add(m.left)
			c.NotBefore = c.NotAfter.Add(-m.life)
		}), ca)
		_, log, _ := f.open(t)
		if n := log.count("WARN certificates expire soon", f.cert); n != m.want {
			t.Errorf("certificate with a lifetime of %v and %v left: got %d warnings", m.life, m.left, n)
		}
	}
}

// openssl issues certificates that expire after their CA.
func TestExpiries_TwoCAs_UsesIssuingCA(t *testing.T) {
	old := newTestCA(t, "old", nil, func(c *x509.Certificate) {
		c.NotBefore, c.NotAfter = time.Now().Add(-995*day), time.Now().Add(5*day)
	})
	next := newTestCA(t, "next", nil, validFor(1000*day))
	for _, c := range []struct {
		own  *testCA
		want int
	}{{old, 1}, {next, 0}} {
		f := newCertFiles(t, c.own.issue("sidelock://prod", validFor(365*day)), old, next)
		tr, log, _ := f.open(t)
		if n := log.count("WARN certificates expire soon", f.ca); n != c.want {
			t.Errorf("certificate issued by %s: got %d warnings", c.own.cert.Subject, n)
		}
		due := slices.ContainsFunc(tr.Expiries(), func(e CertExpiry) bool { return time.Now().After(e.RenewAt()) })
		if due != (c.want > 0) {
			t.Errorf("with a certificate from %s, the metrics and the log differ", c.own.cert.Subject)
		}
	}
}

func TestDescribeExpiries_ClassifiesByRemainingLifetime(t *testing.T) {
	now := time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		all         []CertExpiry
		ended, soon string
	}{
		"fresh":        {all: []CertExpiry{{"peer", "a.crt", now.Add(15 * day), 90 * day}}},
		"soon":         {all: []CertExpiry{{"peer", "a.crt", now.Add(13 * day), 90 * day}}, soon: "a.crt expires on 2030-05-14"},
		"a day, fresh": {all: []CertExpiry{{"peer", "a.crt", now.Add(20 * time.Hour), day}}},
		"a day, late":  {all: []CertExpiry{{"peer", "a.crt", now.Add(time.Hour), day}}, soon: "a.crt expires on 2030-05-01"},
		"ended":        {all: []CertExpiry{{"api", "a.crt", now.Add(-day), 90 * day}}, ended: "a.crt expired on 2030-04-30"},
		"the CA":       {all: []CertExpiry{{"ca", "ca.crt", now.Add(-day), 900 * day}}, ended: "ca.crt expired on 2030-04-30"},
	} {
		ended, soon := DescribeExpiries(now, c.all)
		for _, text := range [][2]string{{ended, c.ended}, {soon, c.soon}} {
			if (text[0] == "") != (text[1] == "") || !strings.Contains(text[0], text[1]) {
				t.Errorf("%s: got expired %q, expiring soon %q", name, ended, soon)
			}
		}
	}
}

func TestReload_FileStaysInvalid_IsLoggedDaily(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := secretFile(t, oldSecret)
		log := newLogRecorder()
		ctx, cancel := context.WithCancel(t.Context())
		tr, err := FromSecret(ctx, file, slog.New(log), withPollInterval(time.Hour))
		must(t, err)
		writeFile(t, file, "short\n")
		time.Sleep(3*day + time.Minute)
		synctest.Wait()
		if n := log.count("ERROR failed to reload peer secret"); n != 1+3 {
			t.Errorf("%d times, want once at the change and daily for 3 days:\n%s", n, log.text())
		}
		cancel()
		tr.Close()
	})
}
