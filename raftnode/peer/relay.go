package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// A node that cannot reach another node can connect to it through a third one, the relay, which only copies bytes.
// Both ends secure the connection and verify each other's hello as if it were direct, so the relay does not need to
// be trusted and no check is weakened. The relay dials the target directly, so a connection never passes through two
// relays.

// relayRequest is the message that the caller sends to a relay after the hello.
type relayRequest struct {
	TargetNodeID string `json:"target_node_id"` // ID of the node to which the relay connects the caller
}

// DialViaRelay is like Dial but connects through a third node, whose ID is given by the relay argument. That node must
// serve KindRelay connections.
func (m *Mux) DialViaRelay(ctx context.Context, k ConnKind, nodeID, relay string) (net.Conn, Hello, error) {
	address := m.cfg.Registry.Get(nodeID).Address
	if address == "" {
		return nil, Hello{}, fmt.Errorf("%w for node %s", ErrNoAddress, nodeID)
	}
	tunnel, relayHello, err := m.DialWithTimeout(ctx, m.WithRTTAllowance(DefaultConnectTimeout), KindRelay, relay)
	if err != nil {
		// Do not wrap err, or callers would mistake a rejection by the relay for a rejection by the target node.
		return nil, Hello{}, fmt.Errorf("connect to the relay: %v", err)
	}
	if err := writeFrame(tunnel, relayRequest{nodeID}); err != nil {
		tunnel.Close()
		return nil, Hello{}, fmt.Errorf("send relay request: %w", err)
	}
	conn, h, err := m.clientHandshake(ctx, tunnel, k, address, nodeID, relayHello.Name)
	if err != nil && m.cfg.OnDialError != nil {
		m.cfg.OnDialError(nodeID, err)
	}
	return conn, h, err
}

// errRelayNotAllowed is returned when this node declines to relay to the requested node.
var errRelayNotAllowed = errors.New("this node cannot relay to the requested node")

// ServeRelay serves a KindRelay connection. It connects the caller to the requested node if allow returns true for that
// node's ID, and returns when either end closes the connection.
func (m *Mux) ServeRelay(caller net.Conn, allow func(nodeID string) bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), m.WithRTTAllowance(HelloTimeout))
	defer cancel()
	deadline, _ := ctx.Deadline()
	_ = caller.SetReadDeadline(deadline) // fails only if the connection is closed, which the read reports
	var to relayRequest
	if err := readFrame(caller, &to); err != nil {
		return err
	}
	if !allow(to.TargetNodeID) {
		return errRelayNotAllowed
	}
	_ = caller.SetReadDeadline(time.Time{})
	rawConn, err := m.dialDirectOrReverse(ctx, m.cfg.Registry.Get(to.TargetNodeID).Address, to.TargetNodeID)
	if err != nil {
		return err
	}
	target, err := m.trackDialedConn(rawConn)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // returns when either connection closes
		to.Close()
		from.Close()
	}
	wg.Go(func() { forward(target, caller) })
	wg.Go(func() { forward(caller, target) })
	wg.Wait()
	return nil
}
