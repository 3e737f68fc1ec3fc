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
	Recorder Recorder     // nil: nothing is counted
	Logger   *slog.Logger // nil: nothing is logged
	Audit    *slog.Logger // gets a line for each change by a client, and for each refused caller; nil: none
	// AllowHosts are additional names accepted in Host, without port and trailing dot. Localhost
	// and IP literals are always accepted.
	AllowHosts     []string
	MetricsHandler http.Handler // serves /metrics; nil: 404
	Keys           *keys.Ring   // API keys for Handler and SocketHandler; nil: none required
	Version        string       // version of the program, for display
	DataDir        string       // absolute path of the directory with the admin socket, for display
	WithoutConsul  bool         // omits the calls of Consul's API
	// Connections is the number of connections that the servers of Handler and SocketHandler accept
	// together. 0 means MaxConnections.
	Connections int
	// Clock is the clock of Node. nil means the system clock.
	Clock raftnode.Clock
}

// API serves the HTTP API of one sidecar. It is safe for concurrent use. It starts no goroutines
// that outlive their request.
type API struct {
	config   Config
	node     Node
	recorder Recorder
	log      *slog.Logger
	clock    raftnode.Clock
	guard    guard
	routes   []route
	nodeName []string // value of the Sidelock-Node header, and the default owner
	limits   *admission.Controller
}

// New returns an API. It reads the name of the node once, because the name can only change with a
// restart.
func New(c Config) *API {
	a := &API{
		config: c, node: c.Node,
		recorder: cmp.Or[Recorder](c.Recorder, noRecorder{}),
		log:      cmp.Or(c.Logger, slog.New(slog.DiscardHandler)),
		clock:    cmp.Or[raftnode.Clock](c.Clock, raftnode.SystemClock{}),
		guard:    newGuard(c.AllowHosts),
		routes:   served(!c.WithoutConsul),
		nodeName: []string{c.Node.Status().Name},
	}
	// The connections beyond Requests are reserved for renewals, releases and probes.
	connections := cmp.Or(c.Connections, MaxConnections)
	a.limits = admission.New(admission.Config{
		Requests:       connections - connections/reservedShare,
		Watches:        min(MaxWatches, connections/4),
		Streams:        MaxStreams - MaxStreams/reservedShare,
		ResumedStreams: MaxStreams / reservedShare,
		Running:        MaxRunningCalls,
		Waiting:        MaxWaitingCalls,
		Held:           MaxHeldCalls,
		ResponseBytes:  MaxInFlight,
		BodyBytes:      MaxBodies,
		WriteBytes:     MaxWrites,
		Logger:         a.log,
	})
	return a
}

// Handler returns the handler of the whole API for the API listener.
func (a *API) Handler() http.Handler {
	return a.engine(anyRoute, listenerPolicy{check: a.guard.check, keys: a.config.Keys, bounded: true})
}

// SocketHandler is like Handler, but for a Unix socket. It does not check Host, because DNS
// rebinding cannot reach a Unix socket.
func (a *API) SocketHandler() http.Handler {
	return a.engine(anyRoute, listenerPolicy{check: sameOrigin, keys: a.config.Keys, bounded: true})
}

// AdminHandler returns the handler of the whole API for administrators, without API keys. Use it
// only on a Unix socket that only administrators can open. It does not check Host.
func (a *API) AdminHandler() http.Handler {
	return a.engine(anyRoute, listenerPolicy{check: sameOrigin, admin: true})
}

// OpsHandler returns the handler for --ops-addr. It only serves /livez, /readyz, /health/leader and
// /metrics, and does not check Host.
func (a *API) OpsHandler() http.Handler {
	return a.engine(func(r *route) bool { return r.is(ops) }, listenerPolicy{})
}

// PeerHandler returns the handler of event streams for agents. Use it with raftnode's
// EventListener.
func (a *API) PeerHandler() http.Handler {
	return a.engine(func(r *route) bool { return r.op == "events" }, listenerPolicy{peers: true})
}

func anyRoute(*route) bool { return true }

// Streams returns the number of open streams.
func (a *API) Streams() int { return a.limits.Streams.InUse() }

// Pipelined returns how many calls of pipelines run, wait in a queue, and hold a lock.
func (a *API) Pipelined() (running, waiting, held int) {
	return a.limits.Running.InUse(), a.limits.Waiting.InUse(), a.limits.Held.InUse()
}

// listenerPolicy has the rules for all requests of one listener.
type listenerPolicy struct {
	check func(*http.Request) *problem // runs before the body is read; nil: no check
	keys  *keys.Ring                   // the caller needs one of these keys; nil: none required
	admin bool                         // all callers are administrators

	peers   bool // callers are agents, on behalf of clients that they have authorised
	bounded bool // requests count against the Requests limiter
}

func (a *API) engine(serves func(*route) bool, d listenerPolicy) *gin.Engine {
	gin.SetMode(gin.ReleaseMode)
	e := gin.New()
	e.HandleMethodNotAllowed = true
	e.RedirectTrailingSlash = false
	// An escaped slash or NUL is part of the name, and the check of the name then refuses it.
	e.UseRawPath = true
	for i := range a.routes {
		if r := &a.routes[i]; serves(r) {
			e.Handle(r.method, r.path, a.serve(r, d))
			if r.method == http.MethodGet {
				e.HEAD(r.path, a.serve(r, d))
			}
			if r.is(ops) { // HAProxy's `option httpchk` sends OPTIONS
				e.OPTIONS(r.path, a.serve(r, d))
			}
		}
	}
	e.NoRoute(a.serve(&route{op: opOther, needs: anyKey, traits: lax, handle: notFound}, d))
	e.NoMethod(a.serve(&route{op: opOther, needs: anyKey, traits: lax, handle: methodNotAllowed}, d))
	return e
}

// NewServer returns a server with the limits of this package. It has no write timeout, because that
// would end requests that wait. Connections of Listen and Watch have a deadline for each write. limit
// may be nil.
func NewServer(h http.Handler, log *slog.Logger, limit *admission.ConnLimit) *http.Server {
	const slack = 4096 // net/http adds this to the configured limit
	s := &http.Server{
		Handler:                      h,
		ReadHeaderTimeout:            HeaderTimeout,
		ReadTimeout:                  ReadTimeout, // ends with the request's last byte
		IdleTimeout:                  IdleTimeout,
		MaxHeaderBytes:               MaxHeaderBytes - slack,
		DisableGeneralOptionsHandler: true,
		Protocols:                    new(http.Protocols),
		ConnContext:                  rememberConnection,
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

// Recorder records metrics of requests.
type Recorder interface {
	Request(op, code string, seconds float64)
	Jeopardy() // a client was told that its hold is in jeopardy
	PipelineLine()
	PipelineRefusal() // a line was refused, because this sidecar or its caller has too many
}

type noRecorder struct{}

func (noRecorder) Request(string, string, float64) {}
func (noRecorder) Jeopardy()                       {}
func (noRecorder) PipelineLine()                   {}
func (noRecorder) PipelineRefusal()                {}

var _ Recorder = noRecorder{}
