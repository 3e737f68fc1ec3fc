//go:build e2e

package chaos_test

import (
	"crypto/tls"
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/httpapi"
)

// TestVanishedMachineKeepsItsHoldToItsDeadlineThroughTLS: TLS hides neither that nothing is
// acknowledged any more, nor that this is no close.
func TestVanishedMachineKeepsItsHoldToItsDeadlineThroughTLS(t *testing.T) {
	t.Parallel()
	w := startWalled(t, "keys:\n"+keyEntry("job", oldKey))
	const ttl = 4 * time.Second
	c, err := tls.Dial("tcp", w.API, w.config())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.NetConn().Close() })
	sent := time.Now()
	_, err = fmt.Fprintf(c, "POST /v1/locks/job/hold?ttl=%s&owner=vanished HTTP/1.1\r\nHost: localhost\r\n"+
		"Authorization: Bearer %s\r\n\r\n", ttl, oldKey)
	if err != nil {
		t.Fatal(err)
	}
	heard := awaitAlive(t, c, sent)
	blackhole(t, c.NetConn())
	vanished := time.Now()
	next, err := w.client(client.WithAPIKey(oldKey)).Lock(t.Context(), "job", client.LockOptions{TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	granted := time.Now()
	if early := heard.Deadline().Sub(granted); early > 0 {
		t.Errorf("granted to another %s before the last deadline that the vanished client heard of", early)
	}
	if took, most := granted.Sub(vanished), ttl/3+httpapi.SilentPeer+5*time.Second+ttl+lateBy; took > most {
		t.Errorf("a vanished machine is noticed after %s, its lock was free after %s", httpapi.SilentPeer, took)
	}
	past, err := admin.New(w.client(client.WithAPIKey(oldKey))).History(t.Context(), client.KindLock, "job")
	if err != nil || len(past.Notable) != 1 || past.Notable[0].Event != "expired" {
		t.Errorf("a vanished client's hold must live out its TTL: %+v %v", past, err)
	}
	if err := next.Release(t.Context()); err != nil {
		t.Error(err)
	}
}
