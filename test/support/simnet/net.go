package simnet

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"time"
)

// Net is a network of named hosts. All methods may be called at any time from
// any goroutine.
type Net struct {
	mu           sync.Mutex // never held while blocking
	links        map[link]*linkState
	listeners    map[string]*listener // by "host:port"
	crashedHosts map[string]bool
	killedHosts  map[string]bool
	pausedUntil  map[string]time.Time // by host
	conns        map[*duplex]struct{}
	nextPort     int
	closed       bool
	dialCount    int
	refusedCount int

	lastLoopbackPort int // the client port of the latest connection from Loopback
}

// link is a directed link between two hosts.
type link struct{ from, to string }

type linkState struct {
	cut         bool
	rejectDials bool // new connections are rejected
	delay       time.Duration
	loss        float64    // probability that a transmission is lost
	random      *rand.Rand // decides which transmissions are lost; nil if SetLoss was not called
	mtu         int        // largest write that is delivered, in bytes; 0 means no limit
	rate        int        // bytes per second; 0 means no limit
	busyUntil   time.Time  // when the data sent so far will have been transmitted, if rate is set
}

// Loopback names the host of a process that runs on the same machine as whatever it dials. Both ends of its connections
// have a [*net.TCPAddr] on loopback, and each connection has another client port.
const Loopback = "127.0.0.1"

// firstEphemeralPort is given to the first listener that asks for port 0.
const firstEphemeralPort = 40000

// New returns a network without faults. Close it when done.
func New() *Net {
	return &Net{
		links:        make(map[link]*linkState),
		listeners:    make(map[string]*listener),
		crashedHosts: make(map[string]bool),
		killedHosts:  make(map[string]bool),
		pausedUntil:  make(map[string]time.Time),
		conns:        make(map[*duplex]struct{}),
		nextPort:     firstEphemeralPort,
	}
}

// Host returns the named host's view of the network. Hosts do not need to be declared.
func (n *Net) Host(name string) *Host { return &Host{net: n, name: name} }

// Cut blocks all traffic from one host to another. The reverse direction is unaffected.
func (n *Net) Cut(from, to string) { n.updateLink(from, to, func(l *linkState) { l.cut = true }) }

// Heal undoes Cut for one direction. As with TCP, data sent while the link was cut arrives with the sender's next
// retransmission.
func (n *Net) Heal(from, to string) { n.updateLink(from, to, func(l *linkState) { l.cut = false }) }

// Partition cuts both directions between a and each of the others.
func (n *Net) Partition(a string, others ...string) {
	for _, b := range others {
		n.Cut(a, b)
		n.Cut(b, a)
	}
}

// RejectDials makes dials from one host to another fail immediately, like a firewall that rejects connections.
// Established connections are unaffected.
func (n *Net) RejectDials(from, to string) {
	n.updateLink(from, to, func(l *linkState) { l.rejectDials = true })
}

// LimitMTU makes one direction drop every write larger than mtu bytes. It simulates an MTU black hole, such as a
// tunnel behind a firewall that drops ICMP. Later data on the same connection is blocked behind the dropped write.
func (n *Net) LimitMTU(from, to string, mtu int) {
	n.updateLink(from, to, func(l *linkState) { l.mtu = mtu })
}

func (n *Net) fitsMTU(from, to string, size int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[link{from, to}]
	return l == nil || l.mtu == 0 || size <= l.mtu
}

// HealAll undoes Cut, [Net.RejectDials] and LimitMTU on every link. Delays and bandwidth limits remain.
func (n *Net) HealAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range n.links {
		l.cut = false
		l.rejectDials = false
		l.mtu = 0
	}
}

// Delay sets the latency of one direction to d. It applies to data sent from now on.
func (n *Net) Delay(from, to string, d time.Duration) {
	n.updateLink(from, to, func(l *linkState) { l.delay = d })
}

// SetLoss makes one direction lose each write, and each retransmission of it, with the given probability. As with TCP,
// the data arrives after a retransmission timeout, and later data on the same connection waits for it. The seed
// determines the sequence of losses. Dials are unaffected.
func (n *Net) SetLoss(from, to string, probability float64, seed uint64) {
	n.updateLink(from, to, func(l *linkState) { l.loss, l.random = probability, rand.New(rand.NewPCG(seed, 0)) })
}

func (n *Net) losesTransmission(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[link{from, to}]
	return l != nil && l.random != nil && l.random.Float64() < l.loss
}

// Pause holds back the data that a host sends and receives for the next d, and then delivers it without loss. To its
// peers, the host looks like a suspended process. Its own timers keep running, and dials are unaffected.
func (n *Net) Pause(host string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pausedUntil[host] = time.Now().Add(d)
}

// remainingPause returns the time until neither host is paused.
func (n *Net) remainingPause(a, b string) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return max(time.Until(n.pausedUntil[a]), time.Until(n.pausedUntil[b]))
}

// LimitBandwidth limits one direction to rate bytes per second. Connections share the bandwidth fairly, because each
// transmits at most one chunk at a time.
func (n *Net) LimitBandwidth(from, to string, rate int) {
	n.updateLink(from, to, func(l *linkState) { l.rate = rate })
}

func (n *Net) isRateLimited(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[link{from, to}]
	return l != nil && l.rate > 0
}

// reserveBandwidth queues size bytes on a link and returns how long it takes to transmit them and all data queued
// earlier.
func (n *Net) reserveBandwidth(from, to string, size int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[link{from, to}]
	if l == nil || l.rate == 0 {
		return 0
	}
	if now := time.Now(); l.busyUntil.Before(now) {
		l.busyUntil = now
	}
	l.busyUntil = l.busyUntil.Add(time.Duration(size) * time.Second / time.Duration(l.rate))
	return time.Until(l.busyUntil)
}

// ResetConns resets every connection between two hosts. Both endpoints notice immediately.
func (n *Net) ResetConns(a, b string) {
	for _, d := range n.filterConns(func(d *duplex) bool {
		return d.dialer == a && d.acceptor == b || d.dialer == b && d.acceptor == a
	}) {
		d.reset()
	}
}

// Crash simulates a power loss. It closes the host's endpoints and listeners without notifying its peers. Their idle
// connections fail after keepAliveTimeout. Until Restart, dials to the host hang and data sent to it is not delivered.
func (n *Net) Crash(host string) {
	n.stopHost(n.crashedHosts, host, func(d *duplex) { d.crashEndpoint(host) })
}

// Kill simulates the death of the host's process. It closes the host's listeners and connections, and its peers
// notice immediately. Until Restart, dials to and from the host fail with ECONNREFUSED.
func (n *Net) Kill(host string) { n.stopHost(n.killedHosts, host, (*duplex).reset) }

// stopHost adds a host to set, closes its listeners, and calls f for each of its connections.
func (n *Net) stopHost(set map[string]bool, host string, f func(*duplex)) {
	n.mu.Lock()
	set[host] = true
	var ls []*listener
	for _, l := range n.listeners {
		if l.host == host {
			ls = append(ls, l)
		}
	}
	n.mu.Unlock()
	for _, l := range ls {
		l.Close()
	}
	for _, d := range n.filterConns(func(d *duplex) bool { return d.dialer == host || d.acceptor == host }) {
		f(d)
	}
}

// Restart undoes Crash and Kill. The host has no record of its earlier connections, so a peer that uses one gets a
// reset.
func (n *Net) Restart(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.crashedHosts, host)
	delete(n.killedHosts, host)
}

// DialCount returns the total number of dials started.
func (n *Net) DialCount() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dialCount
}

// RefusedDialCount returns how many dials were refused because there was no listener, or by [Net.RejectDials].
func (n *Net) RefusedDialCount() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.refusedCount
}

// OpenConnCount returns the number of open connections, including half-open ones.
func (n *Net) OpenConnCount() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.conns)
}

// Close resets every connection and closes every listener.
func (n *Net) Close() {
	n.mu.Lock()
	n.closed = true
	var ls []*listener
	for _, l := range n.listeners {
		ls = append(ls, l)
	}
	n.mu.Unlock()
	for _, l := range ls {
		l.Close()
	}
	for _, d := range n.filterConns(func(*duplex) bool { return true }) {
		d.reset()
	}
}

func (n *Net) updateLink(from, to string, f func(*linkState)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[link{from, to}]
	if l == nil {
		l = &linkState{}
		n.links[link{from, to}] = l
	}
	f(l)
}

// canDeliver reports whether data sent now would arrive, and with what latency.
func (n *Net) canDeliver(from, to string) (bool, time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.crashedHosts[from] || n.crashedHosts[to] {
		return false, 0
	}
	if l := n.links[link{from, to}]; l != nil {
		return !l.cut, l.delay
	}
	return true, 0
}

func (n *Net) isKilled(host string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.killedHosts[host]
}

// rejectsDial reports whether a dial from one host to another fails with ECONNREFUSED.
func (n *Net) rejectsDial(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[link{from, to}]
	return n.killedHosts[from] || l != nil && l.rejectDials
}

func (n *Net) filterConns(match func(*duplex) bool) []*duplex {
	n.mu.Lock()
	defer n.mu.Unlock()
	var out []*duplex
	for d := range n.conns {
		if match(d) {
			out = append(out, d)
		}
	}
	return out
}

func (n *Net) listen(host, addr string) (net.Listener, error) {
	h, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("sim: listen %q: %w", addr, err)
	}
	if h != "" && h != host {
		return nil, fmt.Errorf("sim: host %s cannot listen at %s", host, addr)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed || n.crashedHosts[host] || n.killedHosts[host] {
		return nil, fmt.Errorf("sim: host %s is down", host)
	}
	if port == "0" {
		port = strconv.Itoa(n.nextPort)
		n.nextPort++
	}
	addr = net.JoinHostPort(host, port)
	if n.listeners[addr] != nil {
		return nil, fmt.Errorf("sim: listen %s: address already in use", addr)
	}
	l := &listener{
		net:     n,
		host:    host,
		addr:    simAddr(addr),
		backlog: make(chan net.Conn),
		done:    make(chan struct{}),
	}
	n.listeners[addr] = l
	return l, nil
}
