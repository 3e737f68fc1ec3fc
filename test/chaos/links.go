package chaos

import (
	"cmp"
	encoding "encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"
)

// Links are the connections among the sidecars of a group that was started with [StartLinked]. A
// link is directed: the link from a to b carries the connections that a dials, in both directions.
// A cut of that link leaves the connections that b dials. Each method takes effect at once, on open
// and on new connections, until it is undone. Nodes are given by name. Links are safe for
// concurrent use.
type Links struct {
	mu    sync.Mutex
	names []string
	gates map[link]*gate
}

type link struct{ from, to string }

// Cut holds back every byte on a link, as a network that loses packets does. Connections stay open.
// New ones are accepted and get no answer.
func (l *Links) Cut(from, to string) { l.gate(from, to).set(func(g *gate) { g.cut = true }) }

// Heal undoes Cut and Delay on a link. The bytes that were held back arrive.
func (l *Links) Heal(from, to string) {
	l.gate(from, to).set(func(g *gate) { g.cut, g.delay = false, 0 })
}

// Delay delays all bytes on a link, in both directions. Their order stays the same.
func (l *Links) Delay(from, to string, by time.Duration) {
	l.gate(from, to).set(func(g *gate) { g.delay = by })
}

// Reset resets the open connections on a link. New connections are not affected.
func (l *Links) Reset(from, to string) { l.gate(from, to).reset() }

// Isolate cuts every link from and to a node.
func (l *Links) Isolate(node string) { l.around(node, l.Cut) }

func (l *Links) around(node string, do func(from, to string)) {
	for _, other := range l.all() {
		if other != node {
			do(node, other)
			do(other, node)
		}
	}
}

// HealAll heals every link.
func (l *Links) HealAll() {
	for _, from := range l.all() {
		l.around(from, l.Heal)
	}
}

func (l *Links) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.names)
}

// cover puts a proxy in front of a node's peer port. n.Peer, which the node advertises and the
// others join, becomes the address of the proxy.
func (l *Links) cover(n *Node) {
	n.t.Helper()
	n.proxy = startProxy(n.t, n.Peer, func(c net.Conn) (*gate, []byte, error) { return l.whoDials(c, n.Name) })
	n.Peer = n.proxy.address
	l.mu.Lock() // proxies that run already use the map
	defer l.mu.Unlock()
	for _, other := range l.names {
		l.gates[link{n.Name, other}], l.gates[link{other, n.Name}] = newGate(), newGate()
	}
	l.gates[link{n.Name, n.Name}] = newGate()
	l.names = append(l.names, n.Name)
}

func (l *Links) gate(from, to string) *gate {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.gates[link{from, to}]
	if g == nil {
		panic(fmt.Sprintf("there is no link from %q to %q", from, to))
	}
	return g
}

// StartLinked is Start for a group whose links can be cut.
func StartLinked(t testing.TB, size int, extra ...string) *Group {
	t.Helper()
	g := PlanLinked(t, size, extra...)
	g.start()
	return g
}

// PlanLinked is StartLinked, but starts no process.
func PlanLinked(t testing.TB, size int, extra ...string) *Group {
	t.Helper()
	g := Empty(t)
	g.Links = &Links{gates: map[link]*gate{}}
	g.plan(size, extra)
	return g
}

// maxHello is the maximum size of the JSON object in a sidecar's first frame, which identifies the
// sidecar. The frame begins with the size, in 4 bytes.
const maxHello = 64 << 10

// whoDials reads the first frame of a connection to a node. It returns the gate of the connection's
// link, and the bytes that it has read.
func (l *Links) whoDials(c net.Conn, to string) (*gate, []byte, error) {
	head := make([]byte, 4)
	if _, err := io.ReadFull(c, head); err != nil {
		return nil, nil, err
	}
	size := encoding.BigEndian.Uint32(head)
	if size > maxHello {
		return nil, nil, fmt.Errorf("a hello of %d bytes", size)
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, nil, err
	}
	var hello struct{ Name, Via string }
	if err := json.Unmarshal(body, &hello); err != nil {
		return nil, nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	from := cmp.Or(hello.Via, hello.Name) // Via relays the connection, and has dialed
	g := l.gates[link{from, to}]
	if g == nil {
		return nil, nil, fmt.Errorf("%q is no node of this group", from)
	}
	return g, append(head, body...), nil
}
