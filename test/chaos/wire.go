package chaos

import (
	"net"
	"testing"
)

// Wire is a proxy between clients and a sidecar's API. It can be cut like a link, and is closed when the test
// finishes.
type Wire struct {
	Addr string
	gate *gate
}

// StartWire starts a proxy that forwards to the given address.
func StartWire(t testing.TB, to string) *Wire {
	t.Helper()
	w := &Wire{gate: newGate()}
	p := startProxy(t, to, func(net.Conn) (*gate, []byte, error) { return w.gate, nil, nil })
	w.Addr = p.address
	return w
}

// Cut stalls all traffic. Both sides see an open but idle connection.
func (w *Wire) Cut() { w.gate.set(func(g *gate) { g.cut = true }) }

// Heal undoes Cut. The stalled bytes are delivered.
func (w *Wire) Heal() { w.gate.set(func(g *gate) { g.cut = false }) }
