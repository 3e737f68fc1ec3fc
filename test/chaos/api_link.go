package chaos

import "net"

// APILink is a proxy in front of one node's API. It can stall all traffic to simulate packet loss.
type APILink struct {
	Addr string
	gate *gate
}

// LinkAPI starts a proxy for the node's API. The proxy is closed when the test finishes.
func (n *Node) LinkAPI() *APILink {
	n.t.Helper()
	g := newGate()
	p := startProxy(n.t, n.API, func(net.Conn) (*gate, []byte, error) { return g, nil, nil })
	return &APILink{Addr: p.address, gate: g}
}

// Cut stalls traffic in both directions. Connections stay open.
func (l *APILink) Cut() { l.gate.set(func(g *gate) { g.cut = true }) }

// CutAnswers stalls responses to the clients. Their requests are still delivered.
func (l *APILink) CutAnswers() { l.gate.set(func(g *gate) { g.cut, g.responsesOnly = true, true }) }

// Heal undoes Cut and CutAnswers. The stalled bytes are delivered, followed by the EOF of any connection that was
// closed in the meantime.
func (l *APILink) Heal() { l.gate.set(func(g *gate) { g.cut, g.responsesOnly = false, false }) }
