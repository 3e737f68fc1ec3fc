package peer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/internal/errno"
	"github.com/sidelock/sidelock/internal/loglimit"
)

const (
	// DefaultMaxConns is the default for Config.MaxConns, the maximum number of accepted connections. Further
	// connections are closed immediately. A new leader of the largest cluster needs two for each proxy: one for
	// requests, and one for an event stream.
	DefaultMaxConns = 2048

	// DefaultMaxPendingHellos is the default for Config.MaxPendingHellos, the maximum number of accepted
	// connections that have not completed their hello. It keeps callers that send nothing from using up all
	// connections.
	DefaultMaxPendingHellos = 128

	// acceptBackoff is the delay after a failed Accept, for example when file descriptors have run out.
	acceptBackoff = 50 * time.Millisecond

	// rejectionLogInterval is the minimum time between two warnings about rejecting the same node.
	rejectionLogInterval = 10 * time.Minute
)

// Config is the configuration of a Mux.
type Config struct {
	Network    Network // defaults to TCPNetwork
	ListenAddr string  // host:port; port 0 lets the system choose
	// Identity returns the current identity of this node, whose cluster ID is known only after bootstrap. It is
	// called for every hello, must be safe for concurrent use, and must not block.
	Identity func() Identity
	Registry *Registry // defaults to an empty registry
	Log      *slog.Logger
	Alarms   *alarm.Set // may be nil
	// OnDialError, if not nil, is called after each failed Mux.Dial. The node may have moved, so the callback can
	// start a search for its new address. It must not block.
	OnDialError func(nodeID string, err error)
	// AdmitForwardConn, if not nil, decides whether a node of this cluster may open a KindForward connection, over
	// which it forwards requests to this node. It returns a rejection code and message, or an empty code to accept the
	// connection. It must not block.
	AdmitForwardConn func(Hello) (RejectionCode, string)
	// OnDataDirRollback, if not nil, is called when this node finds that its own data directory was rolled back,
	// because a peer remembers a later boot count, term or commit index for it.
	OnDataDirRollback func(reason string)
	// WasAdmitted, if not nil, reports whether a Raft leader has admitted this process; see Mux.RejectRollbackReport.
	// It must not block.
	WasAdmitted func() bool
	Security    Security // defaults to PlaintextSecurity

	// RTTAllowance is added to every timeout for a response from another node. See Mux.WithRTTAllowance.
	RTTAllowance time.Duration

	MaxConns         int // defaults to DefaultMaxConns
	MaxPendingHellos int // defaults to DefaultMaxPendingHellos
}

// Mux listens on a node's peer port, dispatches incoming connections by kind, and dials other nodes. All methods are
// safe for concurrent use.
type Mux struct {
	cfg Config
	ln  net.Listener
	wg  sync.WaitGroup // the accept loop and every connection's goroutine

	rejectionLogLimiter *loglimit.Limiter // by peer and code

	mu                sync.Mutex
	handlers          map[ConnKind]func(net.Conn, Hello)
	conns             map[net.Conn]net.Conn // raw connection to secured connection; nil before the handshake
	acceptedConnCount int                   // accepted connections that are still open
	pendingHelloCount int                   // accepted connections that have not completed their hello
	closed            bool
	done              chan struct{}
	dialStatuses      map[string]DialStatus // by address
}

// Listen opens the peer port and starts responding to hellos. Connections of a kind are rejected until Handle has
// been called for that kind. Probes always get a response, and are then closed if they have no handler.
func Listen(cfg Config) (*Mux, error) {
	if cfg.Identity == nil {
		return nil, errors.New("peer: Config.Identity is missing")
	}
	cfg.Network = cmp.Or[Network](cfg.Network, &TCPNetwork{})
	cfg.Security = cmp.Or[Security](cfg.Security, PlaintextSecurity{})
	cfg.Registry = cmp.Or(cfg.Registry, NewRegistry(nil))
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	cfg.MaxConns = cmp.Or(cfg.MaxConns, DefaultMaxConns)
	cfg.MaxPendingHellos = cmp.Or(cfg.MaxPendingHellos, DefaultMaxPendingHellos)
	ln, err := cfg.Network.Listen(cfg.ListenAddr)
	if err != nil {
		return nil, err
	}
	m := &Mux{
		cfg:                 cfg,
		ln:                  ln,
		handlers:            make(map[ConnKind]func(net.Conn, Hello)),
		conns:               make(map[net.Conn]net.Conn),
		done:                make(chan struct{}),
		rejectionLogLimiter: loglimit.New(1, rejectionLogInterval),
		dialStatuses:        make(map[string]DialStatus),
	}
	m.handlers[KindReverse] = m.handleReverseConn
	cfg.Security.OnChange(m.revalidateConns)
	m.wg.Add(1)
	go m.acceptLoop()
	return m, nil
}

// Addr returns the address on which the Mux listens.
func (m *Mux) Addr() net.Addr { return m.ln.Addr() }

// WithRTTAllowance returns timeout plus Config.RTTAllowance. The timeouts in the code assume that all nodes are in one
// data center. Every timeout that waits for another node must therefore be extended with WithRTTAllowance, or a
// multi-region cluster could neither bootstrap nor fail over.
func (m *Mux) WithRTTAllowance(timeout time.Duration) time.Duration {
	return timeout + m.cfg.RTTAllowance
}

// Registry returns the node registry of the Mux.
func (m *Mux) Registry() *Registry { return m.cfg.Registry }

// Handle registers the handler for connections of kind k, replacing any previous handler. A nil handler removes it.
//
// The handler runs in its own goroutine, and the Mux closes the connection when the handler returns. The hello that
// the handler receives has been verified, unless the connection is a probe. The handler must return promptly when a
// read or write fails, because Mux.Close closes all connections and then waits for their handlers.
func (m *Mux) Handle(k ConnKind, f func(net.Conn, Hello)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.handlers[k] = f
}

// Close stops listening, closes all connections, accepted and dialed, and waits for all handlers.
func (m *Mux) Close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		m.wg.Wait()
		return nil
	}
	m.closed = true
	close(m.done)
	conns := slices.Collect(maps.Keys(m.conns))
	m.mu.Unlock()
	err := m.ln.Close()
	for _, c := range conns {
		c.Close()
	}
	m.wg.Wait()
	return err
}

// secureConn wraps a new connection using Config.Security before any data is sent. addr is the dialed address, or empty
// for an accepted connection.
func (m *Mux) secureConn(ctx context.Context, c net.Conn, addr string) (conn net.Conn, err error) {
	if addr == "" {
		conn, err = m.cfg.Security.Server(ctx, c)
	} else {
		conn, err = m.cfg.Security.Client(ctx, c, addr)
	}
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, tracked := m.conns[c]; tracked {
		m.conns[c] = conn
	}
	return conn, nil
}

func (m *Mux) acceptLoop() {
	defer m.wg.Done()
	for {
		c, err := m.ln.Accept()
		if err == nil {
			m.acceptConn(c)
			continue
		}
		timer := time.NewTimer(acceptBackoff)
		select {
		case <-m.done:
			timer.Stop()
			return
		case <-timer.C:
			m.cfg.Log.Warn("failed to accept peer connection; retrying", "err", err)
			m.raiseOverloadAlarm()
		}
	}
}

func (m *Mux) raiseOverloadAlarm() {
	m.cfg.Alarms.RaiseFor(alarm.PeerPortOverloaded, alarm.RecurrenceWindow, "the peer port recently could not accept "+
		"connections; check what else connects to it, and the limit on open files")
}

// acceptConn starts a goroutine to serve an accepted connection, or closes it if a connection limit has been reached.
func (m *Mux) acceptConn(c net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed || m.acceptedConnCount >= m.cfg.MaxConns || m.pendingHelloCount >= m.cfg.MaxPendingHellos {
		c.Close()
		if !m.closed {
			m.cfg.Log.Warn("too many peer connections; rejecting new ones", "connections", m.acceptedConnCount,
				"pending_handshakes", m.pendingHelloCount)
			m.raiseOverloadAlarm()
		}
		return
	}
	m.acceptedConnCount++
	m.pendingHelloCount++
	m.conns[c] = nil
	m.wg.Add(1)
	go m.serveConn(c)
}

func (m *Mux) serveConn(c net.Conn) {
	defer m.wg.Done()
	defer func() {
		c.Close()
		m.mu.Lock()
		defer m.mu.Unlock()
		m.acceptedConnCount--
		delete(m.conns, c)
	}()
	conn, h, handler := m.serverHandshake(c)
	m.mu.Lock()
	m.pendingHelloCount--
	m.mu.Unlock()
	if handler != nil {
		defer conn.Close()
		if h.Kind == KindProbe { // the identity in a probe is unverified
			handler(conn, h)
			return
		}
		tracked, done := m.cfg.Registry.trackConn(conn, h)
		defer done()
		handler(tracked, h)
	}
}

// verifyHello performs the checks that follow validateHello. It verifies the caller's certificate, looks for a
// copied or rolled-back data directory on either side, and calls Config.AdmitForwardConn. It returns a rejection code
// and message, or an empty code if the hello is accepted.
func (m *Mux) verifyHello(conn net.Conn, self Identity, h Hello) (RejectionCode, string) {
	if err := m.cfg.Security.VerifyIdentity(conn, h); err != nil {
		return CodeBadCertificate, err.Error()
	}
	if h.Kind == KindProbe || self.ClusterID == "" || h.ClusterID != self.ClusterID {
		return "", ""
	}
	if reason := detectRollback(self, h); reason != "" && m.cfg.OnDataDirRollback != nil {
		if code, message := m.RejectRollbackReport(h); code != "" {
			return code, message
		}
		m.cfg.OnDataDirRollback(reason)
		return CodeUnavailable, "remote node detected a rollback of its data directory and is shutting down"
	}
	if code, message := m.verifyNodeNotCopied(h, ""); code != "" {
		return code, message
	}
	if h.Kind == KindForward && m.cfg.AdmitForwardConn != nil {
		return m.cfg.AdmitForwardConn(h)
	}
	return "", ""
}

// serverHandshake secures an accepted connection, reads the caller's hello and responds to it. It returns the secured
// connection, the hello and the handler for the connection. If the handler is nil, the connection must be closed.
func (m *Mux) serverHandshake(c net.Conn) (net.Conn, Hello, func(net.Conn, Hello)) {
	h := Hello{HandshakeStartedAt: time.Now()}
	ctx, cancel := context.WithTimeout(context.Background(), m.WithRTTAllowance(HelloTimeout))
	defer cancel()
	deadline, _ := ctx.Deadline()
	_ = c.SetDeadline(deadline) // fails only if the connection is closed, which the handshake reports
	conn, err := m.secureConn(ctx, c, "")
	if err != nil {
		m.logHandshakeError(c.RemoteAddr(), err)
		return nil, Hello{}, nil
	}
	if err := readFrame(conn, &h); err != nil {
		if fe, ok := errors.AsType[*notHelloError](err); ok {
			// Do not reveal this node's identity to a caller without a valid hello.
			_ = writeFrame(conn, helloResponse{Code: CodeBadHello, Message: fe.msg})
			DiscardUnreadInput(conn)
		}
		m.cfg.Log.Debug("failed to read hello from peer", "remote", c.RemoteAddr(), "err", err)
		return nil, Hello{}, nil
	}
	self := m.cfg.Identity()
	code, message := validateHello(self, h)
	if code == "" {
		code, message = m.verifyHello(conn, self, h)
	}
	m.mu.Lock()
	handler := m.handlers[h.Kind]
	m.mu.Unlock()
	if code == "" && handler == nil && h.Kind != KindProbe {
		code, message = CodeUnavailable, "the node is starting or stopping: try again"
	}
	if code != "" {
		level := slog.LevelWarn
		if code.isTemporary() {
			level = slog.LevelDebug // callers retry often
		} else if m.isRepeatedRejection(h.NodeID, code) {
			level = slog.LevelDebug
		}
		m.cfg.Log.Log(context.Background(), level, "peer connection rejected", "remote", c.RemoteAddr(), "kind", h.Kind,
			"peer", h.NodeID, "code", code, "reason", message)
		handler = nil
	} else if h.Kind != KindProbe || h.TargetNodeID == "" && m.isProbeFromGenuineNode(self, h, "") {
		m.recordEndpoint(self, h)
	}
	hello := self.newHello(h.Kind, h.NodeID)
	hello.LastSeenReceiverIncarnation = m.cfg.Registry.Get(h.NodeID).Incarnation
	if err := writeFrame(conn, helloResponse{OK: code == "", Code: code, Message: message, Hello: hello}); err != nil {
		return nil, Hello{}, nil
	}
	_ = c.SetDeadline(time.Time{}) // fails if the caller has disconnected, which the handler's next read reports
	return conn, h, handler
}

// logHandshakeError logs why a connection could not be secured, usually because the secrets or certificates of the
// two sides do not match. It warns at most once per rejectionLogInterval for each host. A plain disconnect is logged
// at debug level, since the peer is shutting down or was only testing the port.
func (m *Mux) logHandshakeError(remote net.Addr, err error) {
	level := slog.LevelWarn
	host, _, _ := net.SplitHostPort(remote.String())
	if isDisconnectError(err) || m.isRepeatedRejection(host, CodeBadCertificate) {
		level = slog.LevelDebug
	}
	m.cfg.Log.Log(context.Background(), level, "failed to secure peer connection", "remote", remote, "err", err)
}

// isDisconnectError reports whether err only means that the connection was closed.
func isDisconnectError(err error) bool {
	return errors.Is(err, io.EOF) || errno.Is(err, syscall.ECONNRESET) || errno.Is(err, syscall.EPIPE) ||
		errors.Is(err, net.ErrClosed)
}

// isRepeatedRejection reports whether the given node ID or host was already rejected with the same code within
// rejectionLogInterval. If not, it records the rejection. A rejected node retries indefinitely, and would flood the log
// without this check.
func (m *Mux) isRepeatedRejection(peer string, code RejectionCode) bool {
	allowed := m.rejectionLogLimiter.Allow(peer + " " + string(code))
	return !allowed
}

// recordEndpoint records the address and configuration of a node of this cluster.
func (m *Mux) recordEndpoint(self Identity, h Hello) {
	if self.ClusterID != "" && h.ClusterID == self.ClusterID && h.NodeID != self.NodeID {
		m.cfg.Registry.SetEndpoint(h.NodeID, Endpoint{Address: h.Address, Name: h.Name})
		m.cfg.Registry.RecordHelloMeta(h)
	}
}
