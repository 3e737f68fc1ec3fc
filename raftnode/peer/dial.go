package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// DefaultConnectTimeout limits how long it may take to open a TCP connection to a peer. The kernel retransmits a
// lost SYN only after 1 s. If an election cannot wait that long, set the transport's ConnectTimeout to half the
// election timeout.
//
// The hello exchange that follows has a separate limit, HelloTimeout, because it can take much longer on a
// CPU-starved machine. Such a machine would never manage to connect if one short timeout covered both steps.
const DefaultConnectTimeout = time.Second

// Dial connects to the node with the given ID at its address in the registry and returns that node's hello. The error
// is ErrNoAddress if no address is known, and a *HelloError if the node rejects the connection or a different node
// responds. Dial reports every failure to Config.OnDialError. Mux.Close closes the connection if the caller has not.
func (m *Mux) Dial(ctx context.Context, k ConnKind, nodeID string) (net.Conn, Hello, error) {
	return m.DialWithTimeout(ctx, 0, k, nodeID)
}

// DialWithTimeout is like Dial with a separate timeout for establishing the connection. Zero means no timeout.
func (m *Mux) DialWithTimeout(
	ctx context.Context, connectTimeout time.Duration, k ConnKind, nodeID string,
) (conn net.Conn, h Hello, err error) {
	if address := m.cfg.Registry.Get(nodeID).Address; address != "" {
		conn, h, err = m.dialAddr(ctx, connectTimeout, k, address, nodeID)
	} else {
		err = fmt.Errorf("%w for node %s: waiting for discovery to find it", ErrNoAddress, nodeID)
	}
	if err != nil && m.cfg.OnDialError != nil {
		m.cfg.OnDialError(nodeID, err)
	}
	return conn, h, err
}

// DialAddr connects to whichever node listens at host:port, without naming a target node in the hello. It is meant
// for KindProbe. The remote node rejects all other kinds of connection if they name no target.
func (m *Mux) DialAddr(ctx context.Context, k ConnKind, addr string) (net.Conn, Hello, error) {
	return m.dialAddr(ctx, 0, k, addr, "")
}

// Resolve returns the addresses that DialAddr would try for host:port, in order. See [Network].
func (m *Mux) Resolve(ctx context.Context, addr string) ([]string, error) {
	return m.cfg.Network.Resolve(ctx, addr)
}

func (m *Mux) dialAddr(ctx context.Context, connectTimeout time.Duration, k ConnKind, addr, target string) (net.Conn, Hello,
	error) {
	connecting, cancel := ctx, context.CancelFunc(func() {})
	if connectTimeout > 0 {
		connecting, cancel = context.WithTimeout(ctx, connectTimeout)
	}
	rawConn, err := m.dialDirectOrReverse(connecting, addr, target)
	cancel()
	if err != nil {
		m.clearDialStatus(addr)
		return nil, Hello{}, fmt.Errorf("peer %s is unreachable: %w", addr, err)
	}
	start := time.Now()
	conn, h, err := m.clientHandshake(ctx, rawConn, k, addr, target, "")
	if status, known := dialStatusFromHandshake(err, time.Since(start)-m.cfg.RTTAllowance); known {
		m.setDialStatus(addr, k, status)
	}
	return conn, h, err
}

// clientHandshake secures a new connection and exchanges hellos over it. It closes the connection on error. via is the
// name of the relay, or empty for a direct connection.
func (m *Mux) clientHandshake(
	ctx context.Context, rawConn net.Conn, k ConnKind, addr, target, via string,
) (net.Conn, Hello, error) {
	tracked, err := m.trackDialedConn(rawConn)
	if err != nil {
		return nil, Hello{}, err
	}
	conn, h, err := m.exchangeHellos(ctx, tracked, k, addr, target, via)
	if err != nil {
		tracked.Close()
		helloErr, isHelloErr := errors.AsType[*HelloError](err)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded): // exchangeHellos sets the deadline when ctx is done
			err = fmt.Errorf("%w (%w)", err, cmp.Or(ctx.Err(), context.DeadlineExceeded))
		case ctx.Err() == nil && (!isHelloErr || helloErr.Code == CodeBadCertificate):
			m.logHandshakeError(rawConn.RemoteAddr(), err)
		}
		return nil, Hello{}, err
	}
	if k != KindProbe {
		m.cfg.Registry.addDialedConn(tracked, h)
	}
	return conn, h, nil
}

// exchangeHellos sends this node's hello, reads the response and verifies the responder.
func (m *Mux) exchangeHellos(ctx context.Context, c net.Conn, k ConnKind, addr, target, via string) (net.Conn, Hello, error) {
	ctx, cancel := context.WithTimeout(ctx, m.WithRTTAllowance(HelloTimeout))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	conn, err := m.secureConn(ctx, c, addr)
	if err != nil {
		return nil, Hello{}, err
	}
	self := m.cfg.Identity()
	hello := self.newHello(k, target)
	hello.LastSeenReceiverIncarnation = m.cfg.Registry.Get(target).Incarnation
	hello.RelayName = via
	resp := helloResponse{Hello: Hello{HandshakeStartedAt: time.Now()}}
	if err := writeFrame(conn, hello); err != nil {
		return nil, Hello{}, m.cfg.Security.ExplainError(conn, addr, fmt.Errorf("sending the hello: %w", err))
	}
	if err := readFrame(conn, &resp); err != nil {
		return nil, Hello{}, m.cfg.Security.ExplainError(conn, addr, err)
	}
	if err := m.verifyHelloResponse(conn, self, k, addr, target, resp); err != nil {
		return nil, Hello{}, err
	}
	if k != KindProbe || target == "" && m.isProbeFromGenuineNode(self, resp.Hello, addr) {
		m.recordEndpoint(self, resp.Hello)
	}
	if !stop() {
		return nil, Hello{}, ctx.Err()
	}
	_ = c.SetDeadline(time.Time{}) // fails if the peer has closed the connection, which the caller's next read reports
	return conn, resp.Hello, nil
}

// verifyHelloResponse checks the response to this node's hello. It returns an error if the remote node rejected the
// hello, is not the node that was dialed, or has an identity that this node does not accept.
func (m *Mux) verifyHelloResponse(conn net.Conn, self Identity, k ConnKind, addr, target string, resp helloResponse) error {
	remote := resp.Hello.Identity
	reject := func(code RejectionCode, message string, locally bool) error {
		return &HelloError{
			Address:         addr,
			Code:            code,
			Message:         message,
			PeerHello:       resp.Hello,
			RejectedLocally: locally,
		}
	}
	isMember := self.ClusterID != "" && remote.ClusterID == self.ClusterID
	switch {
	case !resp.OK:
		return reject(resp.Code, resp.Message, false)
	case clusterNamesDiffer(self, remote):
		return reject(CodeClusterNameMismatch, clusterNameMismatchMessage(remote, self), true)
	case k != KindProbe && !isMember:
		return reject(CodeForeignCluster, foreignClusterMessage(remote, self), false)
	case target != "" && remote.NodeID != target:
		return reject(CodeWrongTargetNode, wrongTargetMessage(target, remote), true)
	}
	if err := m.cfg.Security.VerifyIdentity(conn, resp.Hello); err != nil {
		return reject(CodeBadCertificate, err.Error(), false)
	}
	if reason := detectRollback(m.cfg.Identity(), resp.Hello); isMember && reason != "" {
		switch code, message := m.RejectRollbackReport(resp.Hello); {
		case code == "":
			return reject(CodeDataRolledBack, reason, false)
		case k != KindProbe: // probes continue, because they detect split brain
			return reject(code, message, true)
		}
	}
	if k != KindProbe {
		if code, message := m.verifyNodeNotCopied(resp.Hello, addr); code != "" {
			return reject(code, message, true)
		}
	}
	return nil
}

// dialedConn is an outbound connection that is tracked so that Mux.Close can close it.
type dialedConn struct {
	net.Conn
	mux   *Mux
	entry *registryEntry // of the remote node, once it is verified; guarded by Registry.mu
}

// trackDialedConn registers an outbound connection so that Mux.Close closes it. If the Mux is already closed,
// trackDialedConn closes the connection and returns ErrClosed.
func (m *Mux) trackDialedConn(c net.Conn) (*dialedConn, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		c.Close()
		return nil, ErrClosed
	}
	d := &dialedConn{Conn: c, mux: m}
	m.conns[d] = nil
	return d, nil
}

// NetConn returns the underlying connection, as the method of tls.Conn does.
func (d *dialedConn) NetConn() net.Conn { return d.Conn }

func (d *dialedConn) Close() error {
	d.mux.mu.Lock()
	delete(d.mux.conns, d)
	d.mux.mu.Unlock()
	d.mux.cfg.Registry.removeDialedConn(d)
	return d.Conn.Close()
}

// DialStatus describes what is wrong with the process that accepts connections at a peer's address. The zero value
// means that no problem is known or that no process listens there.
type DialStatus struct {
	Unresponsive     bool   // the process accepts connections but does not respond; it is paused or hung
	RejectionMessage string // error message from a rejected handshake, including the remedy
	UntrustedIssuer  string // issuer of the peer's certificate, if this node does not trust that issuer

	InOtherCluster bool // the handshake was rejected because the peer belongs to another cluster
	fromProbe      bool // the rejected connection was a probe
}

// unresponsiveTimeout is how long a process must fail to respond on a new connection before it counts as
// unresponsive.
const unresponsiveTimeout = 500 * time.Millisecond

// DialStatus returns the problem, if any, that this node found when it last dialed addr.
func (m *Mux) DialStatus(addr string) DialStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.dialStatuses[addr]
}

// clearDialStatus forgets the problem recorded for addr. It is called when that address is unreachable.
func (m *Mux) clearDialStatus(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.dialStatuses, addr)
}

// setDialStatus records the result of dialing addr with a connection of kind k. A successful dial normally clears the
// recorded problem. The exception is a successful probe after a connection of another kind was rejected. It proves
// nothing, because nodes accept probes even from callers that they otherwise reject.
func (m *Mux) setDialStatus(addr string, k ConnKind, f DialStatus) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if f == (DialStatus{}) {
		if old := m.dialStatuses[addr]; k != KindProbe || old.RejectionMessage == "" || old.fromProbe {
			delete(m.dialStatuses, addr)
		}
		return
	}
	f.fromProbe = k == KindProbe
	if len(m.dialStatuses) >= MaxRegistrySize {
		clear(m.dialStatuses)
	}
	m.dialStatuses[addr] = f
}

// dialStatusFromHandshake converts the result of a handshake to a DialStatus. It returns false if the handshake timed
// out or was canceled in less than unresponsiveTimeout, which is too soon to conclude that the peer is unresponsive.
func dialStatusFromHandshake(err error, elapsed time.Duration) (DialStatus, bool) {
	helloErr, isHelloErr := errors.AsType[*HelloError](err)
	switch {
	case isHelloErr && helloErr.Code.isTemporary():
		return DialStatus{}, true
	case isHelloErr:
		return DialStatus{
			RejectionMessage: err.Error(),
			InOtherCluster:   helloErr.Code == CodeForeignCluster,
		}, true
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return DialStatus{Unresponsive: true}, elapsed >= unresponsiveTimeout
	case err == nil, errors.Is(err, ErrClosed), isDisconnectError(err): // the peer may be shutting down
		return DialStatus{}, true
	}
	status := DialStatus{RejectionMessage: err.Error()}
	if verifyErr, ok := errors.AsType[CertificateError](err); ok {
		status.UntrustedIssuer = verifyErr.UnknownIssuer()
	}
	return status, true
}
