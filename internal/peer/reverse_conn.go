package peer

import (
	"context"
	"io"
	"net"
	"time"
)

// A firewall may allow connections between two nodes in one direction only. Each member therefore dials every other
// member and offers it that connection as a reverse connection, which a node uses if it cannot dial the other side
// itself. Both ends then treat the connection as new: they secure it and verify each other's hello. Code outside this
// file does not need to know which side opened a connection.

// OfferReverseConns offers a node one reverse connection after another until ctx is done. Each is replaced after
// reverseConnTTL, so Registry.BlockedAddresses soon reports a node whose port was blocked while the existing
// connections to it stayed open.
func (p *Mux) OfferReverseConns(ctx context.Context, nodeID string) {
	defer p.cfg.Registry.recordDial(nodeID, true)
	for ctx.Err() == nil {
		if p.offerReverseConn(ctx, nodeID) {
			continue
		}
		select {
		case <-time.After(reverseConnBackoff):
		case <-ctx.Done():
		}
	}
}

// offerReverseConn dials a node and waits up to reverseConnTTL for that node to use the connection. The Mux then
// serves it like an accepted connection. offerReverseConn returns false if the connection fails.
func (p *Mux) offerReverseConn(ctx context.Context, nodeID string) bool {
	address := p.cfg.Registry.Get(nodeID).Address
	if address == "" {
		return false
	}
	dialing, cancel := context.WithTimeout(ctx, p.WithRTT(DefaultConnectTimeout))
	rawConn, err := p.cfg.Network.Dial(dialing, address)
	cancel()
	p.cfg.Registry.recordDial(nodeID, err == nil)
	if err != nil {
		return false
	}
	conn, _, err := p.handshake(ctx, rawConn, KindReverse, address, nodeID, "")
	if err != nil {
		return false
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	start, signal := time.Now(), make([]byte, 1)
	conn.SetReadDeadline(start.Add(reverseConnTTL))
	if _, err = conn.Read(signal); err == nil {
		_, err = conn.Write(signal)
	}
	if err != nil {
		conn.Close()
		return time.Since(start) >= reverseConnTTL
	}
	conn.SetReadDeadline(time.Time{})
	p.acceptConn(conn)
	return true
}

// reverseConn is a connection that another node has dialed and offered to this node.
type reverseConn struct {
	net.Conn
	idle    chan struct{} // closed when handleReverseConn has stopped reading from it
	release func()        // signals handleReverseConn that it is no longer in use
}

// handleReverseConn serves a KindReverse connection by making it available to takeReverseConn until either end closes
// it.
func (p *Mux) handleReverseConn(conn net.Conn, h Hello) {
	inUse, release := context.WithCancel(context.Background())
	defer release()
	rc := &reverseConn{Conn: conn, idle: make(chan struct{}), release: release}
	go func() {
		defer close(rc.idle)
		conn.Read(make([]byte, 1)) // the dialer sends nothing, so this returns on close or in activate
	}()
	select {
	case <-rc.idle:
	case p.cfg.Registry.reverseConns(h.NodeID) <- rc:
		<-inUse.Done()
	}
}

func (rc *reverseConn) Close() error {
	rc.release()
	return rc.Conn.Close()
}

// activate asks the offering node to serve the connection and reports whether it does so before ctx is done.
// Otherwise it closes the connection.
func (rc *reverseConn) activate(ctx context.Context) bool {
	rc.SetReadDeadline(time.Unix(1, 0))
	<-rc.idle
	rc.SetReadDeadline(time.Time{})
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

// connect opens a connection to a node. If the dial fails or does not succeed within reverseConnDelay, connect also
// tries the node's reverse connections and returns the first connection that works.
func (p *Mux) connect(ctx context.Context, addr, nodeID string) (net.Conn, error) {
	if nodeID == "" {
		return p.cfg.Network.Dial(ctx, addr)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	dialing, stop := context.WithCancel(ctx)
	dialFailed, reverse := make(chan struct{}), make(chan *reverseConn, 1)
	go func() {
		rc := p.takeReverseConn(ctx, nodeID, dialFailed)
		stop()
		reverse <- rc
	}()
	conn, err := p.cfg.Network.Dial(dialing, addr)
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

// takeReverseConn returns a working reverse connection from a node. It starts looking after reverseConnDelay and then
// waits for one until ctx is done. Once the direct dial has failed it no longer waits, and returns nil if none is
// available.
func (p *Mux) takeReverseConn(ctx context.Context, nodeID string, dialFailed <-chan struct{}) *reverseConn {
	offered := p.cfg.Registry.reverseConns(nodeID)
	var ready <-chan *reverseConn // nil until reverseConnDelay has passed
	delay := time.NewTimer(reverseConnDelay)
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
