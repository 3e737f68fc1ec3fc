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
)

// Config is the configuration of a Port.
type Config struct {
	Network Network // defaults to TCP
	Listen  string  // host:port; port 0 lets the system choose
	// Identity returns the current identity of this node, whose cluster ID is known only after bootstrap. It is
	// called for every hello, must be safe for concurrent use, and must not block.
	Identity func() Identity
	Registry *Registry // defaults to an empty registry
	Log      *slog.Logger
	// OnDialError, if not nil, is called after each failed Mux.Dial so that the owner can search for the node. It
	// must not block.
	OnDialError func(nodeID string, err error)
	// Admit, if not nil, is called for each KindForward connection from a node of this cluster. It returns the reason
	// why that node may not forward requests to this one, or an empty code if it may. It must not block.
	Admit func(Hello) (Code, string)
	// OnRollback, if not nil, is called when a peer remembers more of this node's progress than its disk has, which
	// means that the disk was rolled back.
	OnRollback func(reason string)
	Security   Security // defaults to Plain

	// RTTAllowance is added to every timeout for a response from another node. See Mux.WithRTT.
	RTTAllowance time.Duration

	MaxConns         int // defaults to DefaultMaxConns
	MaxPendingHellos int // defaults to DefaultMaxPendingHellos
}

// Mux listens on a node's peer port, dispatches incoming connections by Kind, and dials other nodes. All methods are
// safe for concurrent use.
type Mux struct {
	cfg Config
	ln  net.Listener
	wg  sync.WaitGroup // the accept loop and every connection's goroutine

	mu              sync.Mutex
	handlers        map[Kind]func(net.Conn, Hello)
	conns           map[net.Conn]net.Conn // maps every raw connection to its secured one, which is nil before the handshake
	accepted        int
	pending         int // accepted connections that have not completed their hello
	closed          bool
	done            chan struct{}
	rejectionLogged map[string]time.Time  // when a rejection was last logged, by peer and code
	dialStatuses    map[string]DialStatus // by address
}

// Listen opens the peer port and starts responding to hellos. Connections of a kind are rejected until Handle has
// been called for that kind. Probes always get a response, and are then closed if they have no handler.
func Listen(cfg Config) (*Mux, error) {
	if cfg.Identity == nil {
		return nil, errors.New("peer: Config.Identity is missing")
	}
	cfg.Network = cmp.Or[Network](cfg.Network, &TCP{})
	cfg.Security = cmp.Or[Security](cfg.Security, Plain{})
	cfg.Registry = cmp.Or(cfg.Registry, NewRegistry(nil))
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	cfg.MaxConns = cmp.Or(cfg.MaxConns, DefaultMaxConns)
	cfg.MaxPendingHellos = cmp.Or(cfg.MaxPendingHellos, DefaultMaxPendingHellos)
	ln, err := cfg.Network.Listen(cfg.Listen)
	if err != nil {
		return nil, err
	}
	p := &Mux{cfg: cfg, ln: ln, handlers: make(map[Kind]func(net.Conn, Hello)),
		conns: make(map[net.Conn]net.Conn), done: make(chan struct{}),
		rejectionLogged: make(map[string]time.Time), dialStatuses: make(map[string]DialStatus)}
	p.handlers[KindReverse] = p.handleReverseConn
	cfg.Security.OnChange(p.revalidateConns)
	p.wg.Add(1)
	go p.acceptLoop()
	return p, nil
}

// Addr returns the address on which the Mux listens.
func (p *Mux) Addr() net.Addr { return p.ln.Addr() }

// WithRTT adds the round-trip allowance to a timeout that is sufficient within one data center. Every timeout that
// covers a response from another node must use WithRTT, or a multi-region cluster cannot bootstrap or fail over.
func (p *Mux) WithRTT(timeout time.Duration) time.Duration { return timeout + p.cfg.RTTAllowance }

// Registry returns the node registry of the Mux.
func (p *Mux) Registry() *Registry { return p.cfg.Registry }

// Handle registers the handler for a kind, replacing any previous one. A nil handler removes it. A handler runs in a
// goroutine of the Mux and owns the connection until it returns, after which the Mux closes the connection. Close
// closes the connection and waits for the handler, so the handler must return promptly when a read or write fails.
// The hello has been verified, except that the identity in a probe is unverified.
func (p *Mux) Handle(k Kind, f func(net.Conn, Hello)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handlers[k] = f
}

// Close stops listening, closes all connections, accepted and dialed, and waits for all handlers.
func (p *Mux) Close() error {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		p.wg.Wait()
		return nil
	}
	p.closed = true
	close(p.done)
	conns := slices.Collect(maps.Keys(p.conns))
	p.mu.Unlock()
	err := p.ln.Close()
	for _, c := range conns {
		c.Close()
	}
	p.wg.Wait()
	return err
}

// secure wraps a new connection using Config.Security before any data is sent. addr is the dialed address, or empty
// for an accepted connection.
func (p *Mux) secure(ctx context.Context, c net.Conn, addr string) (conn net.Conn, err error) {
	if addr == "" {
		conn, err = p.cfg.Security.Server(ctx, c)
	} else {
		conn, err = p.cfg.Security.Client(ctx, c, addr)
	}
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, tracked := p.conns[c]; tracked {
		p.conns[c] = conn
	}
	return conn, nil
}

func (p *Mux) acceptLoop() {
	defer p.wg.Done()
	for {
		c, err := p.ln.Accept()
		if err == nil {
			p.acceptConn(c)
			continue
		}
		timer := time.NewTimer(acceptBackoff)
		select {
		case <-p.done:
			timer.Stop()
			return
		case <-timer.C:
			p.cfg.Log.Warn("failed to accept peer connection; retrying", "err", err)
		}
	}
}

// acceptConn starts a goroutine to serve an accepted connection, or closes it if a connection limit has been reached.
func (p *Mux) acceptConn(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.accepted >= p.cfg.MaxConns || p.pending >= p.cfg.MaxPendingHellos {
		c.Close()
		if !p.closed {
			p.cfg.Log.Warn("peer port is full; closing new connections", "connections", p.accepted, "hellos", p.pending)
		}
		return
	}
	p.accepted++
	p.pending++
	p.conns[c] = nil
	p.wg.Add(1)
	go p.serve(c)
}

func (p *Mux) serve(c net.Conn) {
	defer p.wg.Done()
	defer func() {
		c.Close()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.accepted--
		delete(p.conns, c)
	}()
	conn, h, handler := p.serverHandshake(c)
	p.mu.Lock()
	p.pending--
	p.mu.Unlock()
	if handler != nil {
		defer conn.Close()
		if h.Kind == KindProbe { // the identity in a probe is unverified
			handler(conn, h)
			return
		}
		tracked, stale, done := p.cfg.Registry.trackConn(conn, h)
		defer done()
		for _, c := range stale {
			c.Close()
		}
		handler(tracked, h)
	}
}

// verifyHello returns the reason for rejecting a well-formed hello, or an empty code if it is accepted.
func (p *Mux) verifyHello(conn net.Conn, self Identity, h Hello) (Code, string) {
	if err := p.cfg.Security.VerifyIdentity(conn, h); err != nil {
		return CodeCertificate, err.Error()
	}
	if h.Kind == KindProbe || self.ClusterID == "" || h.ClusterID != self.ClusterID {
		return "", ""
	}
	if reason := detectRollback(self, h); reason != "" && p.cfg.OnRollback != nil {
		if p.IsFromClone(h) {
			return CodeDuplicateNode, clonedClusterMessage(h)
		}
		p.cfg.OnRollback(reason)
		return CodeNotServed, "remote node detected a rollback of its data directory and is shutting down"
	}
	if code, message := p.checkIncarnation(h, ""); code != "" {
		return code, message
	}
	if h.Kind == KindForward && p.cfg.Admit != nil {
		return p.cfg.Admit(h)
	}
	return "", ""
}

// serverHandshake reads a hello and responds to it. If it returns no handler, the caller must close the connection.
func (p *Mux) serverHandshake(c net.Conn) (net.Conn, Hello, func(net.Conn, Hello)) {
	ctx, cancel := context.WithTimeout(context.Background(), p.WithRTT(HelloTimeout))
	defer cancel()
	deadline, _ := ctx.Deadline()
	c.SetDeadline(deadline)
	conn, err := p.secure(ctx, c, "")
	if err != nil {
		p.logHandshakeError(c.RemoteAddr(), err)
		return nil, Hello{}, nil
	}
	var h Hello
	if err := readFrame(conn, &h); err != nil {
		if fe, ok := errors.AsType[*frameError](err); ok {
			// Do not reveal this node's identity to a caller without a valid hello.
			writeFrame(conn, helloResponse{Code: CodeBadHello, Message: fe.msg})
			Linger(conn)
		}
		p.cfg.Log.Debug("failed to read hello from peer", "remote", c.RemoteAddr(), "err", err)
		return nil, Hello{}, nil
	}
	self := p.cfg.Identity()
	code, message := validateHello(self, h)
	if code == "" {
		code, message = p.verifyHello(conn, self, h)
	}
	p.mu.Lock()
	handler := p.handlers[h.Kind]
	p.mu.Unlock()
	if code == "" && handler == nil && h.Kind != KindProbe {
		code, message = CodeNotServed, "the node is starting or stopping: try again"
	}
	if code != "" {
		level := slog.LevelWarn
		if code.isTemporary() {
			level = slog.LevelDebug // callers retry often
		} else if p.isRepeatedRejection(h.NodeID, code) {
			level = slog.LevelDebug
		}
		p.cfg.Log.Log(context.Background(), level, "peer connection rejected", "remote", c.RemoteAddr(), "kind", h.Kind,
			"peer", h.NodeID, "code", code, "reason", message)
		handler = nil
	} else if h.Kind != KindProbe || h.Target == "" && p.acceptsProbeIdentity(self, h, "") {
		p.recordEndpoint(self, h)
	}
	hello := self.hello(h.Kind, h.NodeID)
	hello.PeerIncarnation = p.cfg.Registry.Get(h.NodeID).Incarnation
	if err := writeFrame(conn, helloResponse{OK: code == "", Code: code, Message: message, Hello: hello}); err != nil {
		return nil, Hello{}, nil
	}
	c.SetDeadline(time.Time{}) // fails if the caller has disconnected, which the handler's next read reports
	return conn, h, handler
}

// logHandshakeError logs why a connection could not be secured, usually because the secrets or certificates of the
// two sides do not match. It warns at most once per rejectionLogInterval for each host. A plain disconnect is logged
// at debug level, since the peer is shutting down or was only testing the port.
func (p *Mux) logHandshakeError(remote net.Addr, err error) {
	level := slog.LevelWarn
	host, _, _ := net.SplitHostPort(remote.String())
	if isDisconnect(err) || p.isRepeatedRejection(host, CodeCertificate) {
		level = slog.LevelDebug
	}
	p.cfg.Log.Log(context.Background(), level, "failed to secure peer connection", "remote", remote, "err", err)
}

// isDisconnect reports whether err only means that the connection was closed.
func isDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		errors.Is(err, net.ErrClosed)
}

// isRepeatedRejection reports whether the same rejection of peer, which is a node ID or a host, was logged within
// rejectionLogInterval. A rejected node retries indefinitely.
func (p *Mux) isRepeatedRejection(peer string, code Code) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	key, now := peer+" "+string(code), time.Now()
	if last, ok := p.rejectionLogged[key]; ok && now.Sub(last) < rejectionLogInterval {
		return true
	}
	if len(p.rejectionLogged) >= MaxRegistrySize {
		clear(p.rejectionLogged)
	}
	p.rejectionLogged[key] = now
	return false
}

// recordEndpoint records the address of a node of this cluster.
func (p *Mux) recordEndpoint(self Identity, h Hello) {
	if self.ClusterID != "" && h.ClusterID == self.ClusterID && h.NodeID != self.NodeID {
		p.cfg.Registry.SetEndpoint(h.NodeID, Endpoint{Address: h.Address, Name: h.Name})
	}
}
