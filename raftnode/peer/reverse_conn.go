package peer

import (
	"context"
	"io"
	"net"
	"time"
)

// A firewall may allow connections between two nodes in one direction only. Each member therefore dials every other
// member and leaves that connection idle, offering it as a reverse connection. If the other member later fails to
// dial this one, it uses the reverse connection instead.
//
// Both ends then treat the connection as new, with their roles swapped: they secure it and verify each other's
// hello. Code outside this file does not need to know which side opened a connection.

const (
	// reverseConnFallbackDelay is how long a direct dial may take before a reverse connection is tried as well. It is
	// the connection attempt delay recommended by RFC 8305.
	reverseConnFallbackDelay = 250 * time.Millisecond

	// reverseConnBackoff is the delay after a failed attempt to offer a reverse connection.
	reverseConnBackoff = time.Second

	// reverseConnTTL is how long an unused reverse connection stays open before it is replaced.
	reverseConnTTL = time.Minute
)

// OfferReverseConns keeps one idle reverse connection open to a node until ctx is done. It dials a new connection
// whenever the node has taken the previous one, and at least once per reverseConnTTL.
//
// The regular dials also reveal a firewall that has started to block the node's port while leaving established
// connections open. Registry.UndialableLiveAddresses reports such nodes.
func (m *Mux) OfferReverseConns(ctx context.Context, nodeID string) {
	defer m.cfg.Registry.recordDialResult(nodeID, true)
	for ctx.Err() == nil {
		if m.offerReverseConn(ctx, nodeID) {
			continue
		}
		select {
		case <-time.After(reverseConnBackoff):
		case <-ctx.Done():
		}
	}
}

// offerReverseConn dials a node and waits up to reverseConnTTL for that node to start using the connection. If it
// does, the Mux serves the connection as if it had accepted it. offerReverseConn returns true if the connection was
// used or expired unused, and false if it failed.
func (m *Mux) offerReverseConn(ctx context.Context, nodeID string) bool {
	address := m.cfg.Registry.Get(nodeID).Address
	if address == "" {
		return false
	}
	dialing, cancel := context.WithTimeout(ctx, m.WithRTTAllowance(DefaultConnectTimeout))
	rawConn, err := m.cfg.Network.Dial(dialing, address)
	cancel()
	m.cfg.Registry.recordDialResult(nodeID, err == nil)
	if err != nil {
		return false
	}
	conn, _, err := m.clientHandshake(ctx, rawConn, KindReverse, address, nodeID, "")
	if err != nil {
		return false
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	start := time.Now()
	signal := make([]byte, 1)
	_ = conn.SetReadDeadline(start.Add(reverseConnTTL)) // the read reports a closed connection
	if _, err = conn.Read(signal); err == nil {
		_, err = conn.Write(signal)
	}
	if err != nil {
		conn.Close()
		return time.Since(start) >= reverseConnTTL
	}
	_ = conn.SetReadDeadline(time.Time{})
	m.acceptConn(conn)
	return true
}

// reverseConn is a connection that another node has dialed and offered to this node.
type reverseConn struct {
	net.Conn
	readerStopped chan struct{} // closed when handleReverseConn has stopped reading from it
	release       func()        // signals handleReverseConn that it is no longer in use
}

// handleReverseConn serves a KindReverse connection by making it available to takeReverseConn until either end closes
// it.
func (m *Mux) handleReverseConn(conn net.Conn, h Hello) {
	inUse, release := context.WithCancel(context.Background())
	defer release()
	rc := &reverseConn{Conn: conn, readerStopped: make(chan struct{}), release: release}
	go func() {
		defer close(rc.readerStopped)
		// The other node sends nothing on an idle reverse connection. Read therefore blocks until the connection closes
		// or reverseConn.activate interrupts the read.
		_, _ = conn.Read(make([]byte, 1))
	}()
	select {
	case <-rc.readerStopped:
	case m.cfg.Registry.reverseConns(h.NodeID) <- rc:
		<-inUse.Done()
	}
}

// NetConn returns the underlying connection.
func (rc *reverseConn) NetConn() net.Conn { return rc.Conn }

func (rc *reverseConn) Close() error {
	rc.release()
	return rc.Conn.Close()
}

// activate tells the node that offered the connection to start serving it, and waits for that node's confirmation.
// If the confirmation does not arrive before ctx is done, activate closes the connection and returns false.
func (rc *reverseConn) activate(ctx context.Context) bool {
	_ = rc.SetReadDeadline(time.Unix(1, 0))
	<-rc.readerStopped
	_ = rc.SetReadDeadline(time.Time{})
	defer context.AfterFunc(ctx, func() { rc.Close() })()
	signal := make([]byte, 1)
	_, err := rc.Write(signal)
	if err == nil {
		_, err = io.ReadFull(rc, signal)
	}
	if err != nil {
		rc.Close()
	}
	return err == nil
}

// dialDirectOrReverse opens a connection to a node. If the dial fails or does not succeed within
// reverseConnFallbackDelay, dialDirectOrReverse also tries the node's reverse connections and returns the first
// connection that works.
func (m *Mux) dialDirectOrReverse(ctx context.Context, addr, nodeID string) (net.Conn, error) {
	if nodeID == "" {
		return m.cfg.Network.Dial(ctx, addr)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	dialing, stop := context.WithCancel(ctx)
	dialFailed := make(chan struct{})
	reverse := make(chan *reverseConn, 1)
	go func() {
		rc := m.takeReverseConn(ctx, nodeID, dialFailed)
		stop()
		reverse <- rc
	}()
	conn, err := m.cfg.Network.Dial(dialing, addr)
	if err == nil {
		cancel()
	} else {
		close(dialFailed)
	}
	rc := <-reverse
	switch {
	case rc == nil:
		return conn, err
	case err == nil:
		rc.Close()
		return conn, nil
	}
	return rc, nil
}

// takeReverseConn returns a working reverse connection from a node. It runs concurrently with a direct dial to that
// node, and gives the dial a head start of reverseConnFallbackDelay. It then waits for a reverse connection, and
// returns nil if ctx is done first.
//
// The caller closes dialFailed if the direct dial fails. takeReverseConn then stops waiting: it returns a
// connection that is already on offer, or nil.
func (m *Mux) takeReverseConn(ctx context.Context, nodeID string, dialFailed <-chan struct{}) *reverseConn {
	offered := m.cfg.Registry.reverseConns(nodeID)
	var ready <-chan *reverseConn // nil until reverseConnFallbackDelay has passed
	delay := time.NewTimer(reverseConnFallbackDelay)
	defer delay.Stop()
	for {
		var rc *reverseConn
		select {
		case <-ctx.Done():
			return nil
		case <-delay.C:
			ready = offered
			continue
		case rc = <-ready:
		case <-dialFailed:
			select {
			case rc = <-offered:
			default:
				return nil
			}
		}
		if rc.activate(ctx) {
			return rc
		}
	}
}
