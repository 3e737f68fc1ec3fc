package chaos

import (
	"net"
	"testing"
)

// Wire is a proxy between clients and a sidecar's API. It can be cut like a link, and ends with its
// test.
type Wire struct {
	Addr string
	gate *gate
}

// StartWire starts a proxy that leads to an address.
func StartWire(t testing.TB, to string) *Wire {
	t.Helper()
	w := &Wire{gate: newGate()}
	p := startProxy(t, to, func(net.Conn) (*gate, []byte, error) { return w.gate, nil, nil })
	w.Addr = p.address
	return w
}

// Cut holds back every byte. Both sides see an open connection without data.
func (w *Wire) Cut() { w.gate.set(func(g *gate) { g.cut = true }) }

// Heal undoes Cut. The bytes that were held back arrive.
func (w *Wire) Heal() { w.gate.set(func(g *gate) { g.cut = false }) }
