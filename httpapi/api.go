package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/raftnode"
)

// Config is the configuration of an API. Only Node is required.
type Config struct {
	Node     Node
	Recorder Recorder     // nil disables metrics
	Logger   *slog.Logger // nil disables logging
	Audit    *slog.Logger // records changes by clients and denied requests; nil disables the audit log
	// AllowHosts lists additional names that are accepted in the Host header, without a port or trailing dot.
	// Localhost and IP literals are always accepted.
	AllowHosts     []string
	MetricsHandler http.Handler  // serves /metrics; if nil, that path returns 404
	Keys           *keys.Keyring // API keys for Handler and SocketHandler; nil disables authentication
	Version        string        // version of the program, for display
	DataDir        string        // absolute path of the directory with the admin socket, for display
	DisableConsul  bool          // omits the Consul-compatible endpoints
	// Connections is the combined connection limit of the servers for Handler and SocketHandler. Zero means
	// MaxConnections.
	Connections int
	// Clock is the clock of Node. nil means the system clock.
	Clock raftnode.Clock
}

// API serves the HTTP API of one sidecar. It is safe for concurrent use. It starts no goroutines
// that outlive their request.
type API struct {
	config        Config
	node          Node
	recorder      Recorder
	log           *slog.Logger
	clock         raftnode.Clock
	originChecker originChecker
	routes        []route
	nodeName      []string // value of the Sidelock-Node header, and the default owner
	limits        *admission.Controller
}

// New returns an API. It reads the name of the node once, because the name can only change with a
// restart.
func New(c Config) *API {
	a := &API{
		config: c, node: c.Node,
		recorder:      cmp.Or[Recorder](c.Recorder, nopRecorder{}),
		log:           cmp.Or(c.Logger, slog.New(slog.DiscardHandler)),
		clock:         cmp.Or[raftnode.Clock](c.Clock, raftnode.SystemClock{}),
		originChecker: newOriginChecker(c.AllowHosts),
		routes:        enabledRoutes(!c.DisableConsul),
		nodeName:      []string{c.Node.Status().Name},
	}
	// Connections beyond the Requests limit are reserved for renewals, releases and probes.
	connections := cmp.Or(c.Connections, MaxConnections)
	a.limits = admission.New(admission.Config{
		Requests:       connections - connections/reservedDivisor,
		Watches:        min(MaxWatches, connections/4),
		Streams:        MaxStreams - MaxStreams/reservedDivisor,
		ResumedStreams: MaxStreams / reservedDivisor,
		Running:        MaxRunningRequests,
		Waiting:        MaxWaitingRequests,
		Held:           MaxPipelineHolds,
		ResponseBytes:  MaxInFlightBytes,
		BodyBytes:      BodyBudgetBytes,
		WriteBytes:     WriteBudgetBytes,
		Logger:         a.log,
	})
	return a
}

// Handler returns the handler of the whole API for the API listener.
func (a *API) Handler() http.Handler {
	return a.newEngine(anyRoute, listenerPolicy{checkOrigin: a.originChecker.check, keys: a.config.Keys, limited: true})
}

// SocketHandler is like Handler, but for a Unix socket. It does not check Host, because DNS
// rebinding cannot reach a Unix socket.
func (a *API) SocketHandler() http.Handler {
	return a.newEngine(anyRoute, listenerPolicy{checkOrigin: checkSameOrigin, keys: a.config.Keys, limited: true})
}

// AdminHandler returns the handler of the whole API for administrators, without API keys. Use it
// only on a Unix socket that only administrators can open. It does not check Host.
func (a *API) AdminHandler() http.Handler {
	return a.newEngine(anyRoute, listenerPolicy{checkOrigin: checkSameOrigin, admin: true})
}

// OpsHandler returns the handler for --ops-addr. It only serves /livez, /readyz, /health/leader and
// /metrics, and does not check Host.
func (a *API) OpsHandler() http.Handler {
	return a.newEngine(func(r *route) bool { return r.hasFlag(opsEndpoint) }, listenerPolicy{opsOnly: true})
}

// PeerHandler returns the handler that serves event streams to proxy nodes. Use it with raftnode's EventListener.
func (a *API) PeerHandler() http.Handler {
	return a.newEngine(func(r *route) bool { return r.op == "events" }, listenerPolicy{peers: true})
}

func anyRoute(*route) bool { return true }

// Streams returns the number of open streams.
func (a *API) Streams() int { return a.limits.Streams.InUse() }

// PipelineStats returns the number of pipelined requests that are running, waiting in a queue, and holding a lock.
func (a *API) PipelineStats() (running, waiting, held int) {
	return a.limits.Running.InUse(), a.limits.Waiting.InUse(), a.limits.Held.InUse()
}

// listenerPolicy holds the rules that apply to all requests on one listener.
type listenerPolicy struct {
	checkOrigin func(*http.Request) *problem // runs before the body is read; may be nil
	keys        *keys.Keyring                // accepted API keys; nil disables authentication
	admin       bool                         // all callers are administrators

	peers   bool // callers are proxy nodes acting for clients they have authorized
	opsOnly bool // the listener serves only probes and metrics
	limited bool // requests count against the Requests limiter
}

func (a *API) newEngine(include func(*route) bool, policy listenerPolicy) *gin.Engine {
	gin.SetMode(gin.ReleaseMode)
	e := gin.New()
	e.HandleMethodNotAllowed = true
	e.RedirectTrailingSlash = false
	// Treat an escaped slash or NUL as part of the name, so that name validation rejects it.
	e.UseRawPath = true
	for i := range a.routes {
		if r := &a.routes[i]; include(r) {
			e.Handle(r.method, r.path, a.routeHandler(r, policy))
			if r.method == http.MethodGet {
				e.HEAD(r.path, a.routeHandler(r, policy))
			}
			if r.hasFlag(opsEndpoint) { // HAProxy's `option httpchk` sends OPTIONS
				e.OPTIONS(r.path, a.routeHandler(r, policy))
			}
		}
	}
	noRoute := notFound
	if policy.opsOnly {
		noRoute = notFoundOnOpsAddr
	}
	e.NoRoute(a.routeHandler(&route{op: opOther, requiredVerbs: needsAnyVerb, flags: ignoreParams, handle: noRoute}, policy))
	e.NoMethod(a.routeHandler(&route{op: opOther, requiredVerbs: needsAnyVerb, flags: ignoreParams, handle: methodNotAllowed}, policy))
	return e
}

// NewServer returns an HTTP server configured with this package's limits. It sets no write timeout, because that
// would abort blocking requests. Instead, connections from Listen and TrackingListener set a deadline for each write.
// limit may be nil.
func NewServer(h http.Handler, log *slog.Logger, limit *admission.ConnLimit) *http.Server {
	const slack = 4096 // net/http adds this to the configured limit
	s := &http.Server{
		Handler:                      h,
		ReadHeaderTimeout:            HeaderTimeout,
		ReadTimeout:                  ReadTimeout, // applies until the request's last byte
		IdleTimeout:                  IdleTimeout,
		MaxHeaderBytes:               MaxHeaderBytes - slack,
		DisableGeneralOptionsHandler: true,
		Protocols:                    new(http.Protocols),
		ConnContext:                  contextWithConn,
	}
	s.Protocols.SetHTTP1(true)
	if limit != nil {
		s.ConnState = limit.ConnState
		limited := context.WithValue(context.Background(), connLimitKey{}, limit)
		s.BaseContext = func(net.Listener) context.Context { return limited }
	}
	if log != nil {
		s.ErrorLog = slog.NewLogLogger(log.Handler(), slog.LevelDebug)
	}
	return s
}

// Recorder records request metrics.
type Recorder interface {
	Request(op, code string, seconds float64)
	Jeopardy() // a client was notified that its hold is in jeopardy
	PipelineRequest()
	PipelineRejected() // a pipelined request was rejected at a node or per-caller limit
}

type nopRecorder struct{}

func (nopRecorder) Request(string, string, float64) {}
func (nopRecorder) Jeopardy()                       {}
func (nopRecorder) PipelineRequest()                {}
func (nopRecorder) PipelineRejected()               {}

var _ Recorder = nopRecorder{}
