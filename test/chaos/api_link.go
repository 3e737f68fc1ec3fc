package chaos

import "net"

// APILink is a proxy in front of the API of one node. It can hold back all bytes, as a network that
// loses packets does.
type APILink struct {
	Addr string
	gate *gate
}

// LinkAPI starts a proxy for the node's API. The proxy ends with the test.
func (n *Node) LinkAPI() *APILink {
	n.t.Helper()
	g := newGate()
	p := startProxy(n.t, n.API, func(net.Conn) (*gate, []byte, error) { return g, nil, nil })
	return &APILink{Addr: p.address, gate: g}
}

// Cut holds back every byte, in both directions. Connections stay open.
func (l *APILink) Cut() { l.gate.set(func(g *gate) { g.cut = true }) }

// CutAnswers holds back every byte to the clients. Their requests arrive.
func (l *APILink) CutAnswers() { l.gate.set(func(g *gate) { g.cut, g.answers = true, true }) }

// Heal undoes both. The bytes that were held back arrive, and then the ends of connections that were
// closed meanwhile.
func (l *APILink) Heal() { l.gate.set(func(g *gate) { g.cut, g.answers = false, false }) }
