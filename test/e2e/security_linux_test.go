//go:build e2e

package e2e_test

import (
	"crypto/tls"
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestHold_TLSClientBlackholed_KeepsLockUntilDeadline checks that the sidecar detects missing TCP acknowledgments
// through TLS and does not mistake them for a close.
func TestHold_TLSClientBlackholed_KeepsLockUntilDeadline(t *testing.T) {
	t.Parallel()
	w := startSecuredNode(t, "keys:\n"+keyEntry("job", oldKey))
	const ttl = 4 * time.Second
	c, err := tls.Dial("tcp", w.API, w.tlsConfig())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.NetConn().Close() })
	sent := time.Now()
	_, err = fmt.Fprintf(c, "POST /v1/locks/job/hold?ttl=%s&owner=vanished HTTP/1.1\r\nHost: localhost\r\n"+
		"Sidelock-Socket: direct\r\nAuthorization: Bearer %s\r\n\r\n", ttl, oldKey)
	if err != nil {
		t.Fatal(err)
	}
	keepalive := awaitAlive(t, c, sent)
	blackhole(t, c.NetConn())
	vanished := time.Now()
	next, err := w.client(client.WithAPIKey(oldKey)).Lock(t.Context(), "job", client.LockOptions{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	granted := time.Now()
	if early := keepalive.SafeDeadline().Sub(granted); early > 0 {
		t.Errorf("granted to another %s before the last deadline that the vanished client received", early)
	}
	testenv.CheckDuration(t, "the next grant", granted.Sub(vanished), maxBlackholeDelay(ttl))
	past, err := admin.New(w.client(client.WithAPIKey(oldKey))).History(t.Context(), client.KindLock, "job")
	if err != nil || len(past.AbnormalEvents) != 1 || past.AbnormalEvents[0].Event != "expired" {
		t.Errorf("a vanished client's hold must live out its TTL: %+v %v", past, err)
	}
	if err := next.Release(t.Context()); err != nil {
		t.Error(err)
	}
}
