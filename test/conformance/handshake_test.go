//go:build e2e

package conformance

import (
	"bytes"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// slowHandshakes is a tap that, once enabled, delays each TLS ClientHello beyond every client's first timeout.
type slowHandshakes struct{ enabled atomic.Bool }

func (s *slowHandshakes) Write(data []byte) (int, error) {
	const messageTypeOffset, clientHello = 5, 1
	isHandshake := bytes.HasPrefix(data, []byte{22, 3}) && len(data) > messageTypeOffset
	if s.enabled.Load() && isHandshake && data[messageTypeOffset] == clientHello {
		<-time.After(4500 * time.Millisecond)
	}
	return len(data), nil
}

// A busy sidecar queues TLS handshakes. A client that always started over after the same time would never get through.
func TestClient_SlowHandshakes_Reconnects(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	host, _, _ := net.SplitHostPort(n.API)
	var slow slowHandshakes
	first := startProxy(t, "tcp", host+":0", n.API, &slow)
	all := startAll(t, first.addr, "SIDELOCK_API_KEY="+tlsNodeAPIKey, n.caEnv)
	for _, p := range all {
		p.acquire("a", p.lockName("slow"), longTTL)
	}

	slow.enabled.Store(true)
	first.kill()
	startProxy(t, "tcp", first.addr, n.API, &slow)
	for _, p := range all {
		(&realSidecar{t, n.Node}).forceRelease(p.lockName("slow"), p.token("a"))
	}
	for _, p := range all {
		p.await("a", "lost") // which it learns only by resuming the hold
	}
}
