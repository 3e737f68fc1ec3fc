package testcluster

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

	"github.com/sidelock/sidelock/raftnode/peer"
)

// Links controls the network between the nodes of a cluster that was started with [StartWithLinks]. Nodes are identified
// by name.
//
// Links are directed: the link from a to b carries both directions of the connections that a dials, so cutting it
// does not affect the connections that b dials. A fault takes effect immediately, on both open and new connections,
// and lasts until it is healed. Links is safe for concurrent use.
type Links struct {
	mu    sync.Mutex
	names []string
	gates map[link]*faultGate
}

type link struct{ from, to string }

// Cut stalls all traffic on a link to simulate packet loss. Connections stay open, and new ones are accepted but get
// no response.
func (l *Links) Cut(from, to string) { l.gate(from, to).update(func(g *faultGate) { g.cut = true }) }

// Heal undoes Cut and Delay on a link. The stalled bytes are delivered.
func (l *Links) Heal(from, to string) {
	l.gate(from, to).update(func(g *faultGate) { g.cut, g.delay = false, 0 })
}

// Delay delays all bytes on a link, in both directions. Their order stays the same.
func (l *Links) Delay(from, to string, by time.Duration) {
	l.gate(from, to).update(func(g *faultGate) { g.delay = by })
}

// Reset resets the open connections on a link. New connections are not affected.
func (l *Links) Reset(from, to string) { l.gate(from, to).resetConns() }

// Isolate cuts every link from and to a node.
func (l *Links) Isolate(node string) { l.forEachLink(node, l.Cut) }

func (l *Links) forEachLink(node string, do func(from, to string)) {
	for _, other := range l.nodeNames() {
		if other != node {
			do(node, other)
			do(other, node)
		}
	}
}

// HealAll heals every link.
func (l *Links) HealAll() {
	for _, from := range l.nodeNames() {
		l.forEachLink(from, l.Heal)
	}
}

func (l *Links) nodeNames() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.names)
}

// addNode puts a proxy in front of a node's peer port and creates the node's links. It sets n.Peer to the proxy's
// address, so that the node advertises that address and other nodes connect through the proxy.
func (l *Links) addNode(n *Node) {
	n.t.Helper()
	n.proxy = startProxy(n.t, n.Peer, func(c net.Conn) (*faultGate, []byte, error) { return l.identifyLink(c, n.Name) })
	n.Peer = n.proxy.address
	l.mu.Lock() // running proxies read the map
	defer l.mu.Unlock()
	for _, other := range l.names {
		l.gates[link{n.Name, other}] = newFaultGate()
		l.gates[link{other, n.Name}] = newFaultGate()
	}
	l.gates[link{n.Name, n.Name}] = newFaultGate()
	l.names = append(l.names, n.Name)
}

func (l *Links) gate(from, to string) *faultGate {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.gates[link{from, to}]
	if g == nil {
		panic(fmt.Sprintf("there is no link from %q to %q", from, to))
	}
	return g
}

// StartWithLinks is like Start, but routes peer traffic through [Links] so that the test can inject network faults.
func StartWithLinks(t testing.TB, size int, extra ...string) *Cluster {
	t.Helper()
	c := NewUnstartedWithLinks(t, size, extra...)
	c.start()
	return c
}

// NewUnstartedWithLinks is like StartWithLinks, but does not start any process.
func NewUnstartedWithLinks(t testing.TB, size int, extra ...string) *Cluster {
	t.Helper()
	c := NewEmptyCluster(t)
	c.Links = &Links{gates: map[link]*faultGate{}}
	c.addBootstrapNodes(size, extra)
	return c
}

// maxHelloBytes is the maximum size of the first frame of a peer connection. That frame holds a JSON object that
// identifies the dialing node. The frame has a 4-byte length prefix.
const maxHelloBytes = 64 << 10

// identifyLink determines which link an incoming peer connection belongs to, by reading the dialing node's name from
// the first frame. It returns the link's gate and the bytes that it read.
func (l *Links) identifyLink(c net.Conn, to string) (*faultGate, []byte, error) {
	head := make([]byte, 4)
	if _, err := io.ReadFull(c, head); err != nil {
		return nil, nil, err
	}
	size := encoding.BigEndian.Uint32(head)
	if size > maxHelloBytes {
		return nil, nil, fmt.Errorf("peer hello frame is too large: %d bytes", size)
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, nil, err
	}
	var hello peer.Hello
	if err := json.Unmarshal(body, &hello); err != nil {
		return nil, nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	from := cmp.Or(hello.RelayName, hello.Name) // a relayed connection is dialed by the relay
	g := l.gates[link{from, to}]
	if g == nil {
		return nil, nil, fmt.Errorf("%q is not a node of this cluster", from)
	}
	return g, append(head, body...), nil
}
