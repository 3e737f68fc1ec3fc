package replica

import (
	"testing"
	"time"
)

func TestPeerContacts_ResponsesOutOfOrder_KeepsLatest(t *testing.T) {
	var c peerContacts
	c.record("a", 2*time.Second)
	c.record("a", time.Second)
	if got, _ := c.get("a"); got != 2*time.Second {
		t.Errorf("got %v, want 2s", got)
	}
}
