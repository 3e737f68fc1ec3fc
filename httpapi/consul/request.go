package consul

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// RequestContext holds one request from a Consul client. Package httpapi has already checked that its API key may use
// the endpoint and access the KV key in the path.
type RequestContext struct {
	Backend
	Request   *http.Request // its body has already been read
	Body      []byte
	KVKey     string // KV key in the path, if any; see [NormalizeKey]
	SessionID string // session ID in the path, if any
	APIKey    *keys.Key
}

// Backend is what the handlers need from the sidecar that serves the request.
type Backend interface {
	// Do submits a command to the cluster. If the cluster rejects it, the error is an *Error, and the result carries
	// its code and index.
	Do(context.Context, lease.Command) (locks.TimedResult, error)
	// AdmitBlockingQuery admits a blocking request, unless there are too many already. ctx is canceled when the client
	// disconnects. The caller must call done after the wait.
	AdmitBlockingQuery() (ctx context.Context, done func(), err error)
	// ReadList calls read with a function for the queries of one list, and reserves memory for their results. If the list
	// needs more memory, a query fails; read must return that error, and is then called again.
	ReadList(ctx context.Context, read func(locks.QueryFunc) error) error
	// ReleaseResults frees that memory before the response is sent.
	ReleaseResults()
	SinceBoot() time.Duration // see raftnode.Clock

	// These methods behave like those of *raftnode.Node.
	Query(context.Context, lease.Query, locks.Consistency) (lease.QueryResult, locks.ReadInfo, error)
	BlockingQuery(ctx context.Context, q lease.Query, c locks.Consistency, after uint64,
		wait time.Duration) (lease.QueryResult, locks.ReadInfo, error)
	BriefStatus() raftnode.Status
	ShutdownCh() <-chan struct{}
}

// Response is the result of a successful request.
type Response struct {
	Index  uint64 // X-Consul-Index, see [IndexFromLogIndex]
	Body   any    // a [RawBody], or a value for encoding/json; nil if the key does not exist
	Status int    // HTTP status if Body is not nil; 0 means 200
}

// IndexFromLogIndex converts a Raft log index to a Consul index by doubling it. Log index 0 becomes 1, because a
// Consul index is never 0.
//
// Doubling leaves the odd numbers free for session expiries. Clients must see an expiry as a change to the key, but an
// expiry has no log entry of its own. Its index is therefore that of the key's previous change plus one.
func IndexFromLogIndex(logIndex uint64) uint64 { return max(1, 2*logIndex) }

// RawBody is a response body that is sent verbatim.
type RawBody []byte

// Error reports that a request was rejected, either by a handler in this package or by the cluster's state machine. If
// a handler returns an error of any other type, that error came from the [Backend].
type Error struct {
	lease.Result
	Text   string // message of a rejection by this package
	Status int    // HTTP status; 0 means the one that [HTTPStatus] returns
}

func (e *Error) Error() string { return string(e.Code) + ": " + e.Text }

func newError(code lease.Code, text string) error {
	return &Error{Result: lease.Result{Code: code}, Text: text}
}

func invalidRequest(format string, args ...any) error {
	return newError(lease.InvalidRequest, fmt.Sprintf(format, args...))
}

// HTTPStatus returns the HTTP status with which to report an error to a Consul client. The arguments give the error's
// code, its status in the native API, and whether it is retryable. Retryable errors become 500, because Consul clients
// retry only that status.
func HTTPStatus(code lease.Code, status int, retryable bool) int {
	if retryable || code == lease.InvalidTTL || code == lease.LeaseEnded {
		return http.StatusInternalServerError
	}
	return status
}

// GetAgentSelf returns the name and address of the node that the client is connected to.
func GetAgentSelf(c *RequestContext) (*Response, error) {
	status := c.BriefStatus()
	var a struct {
		Config struct{ NodeName, Datacenter string }
		Member struct{ Name, Addr string }
	}
	a.Config.NodeName = status.Name
	a.Config.Datacenter = datacenter(&status)
	a.Member.Name = status.Name
	for _, m := range status.Members {
		if m.ID == status.ID {
			a.Member.Addr, _, _ = net.SplitHostPort(m.Address) // empty if the address is not known
		}
	}
	return &Response{Index: IndexFromLogIndex(status.AppliedIndex), Body: &a}, nil
}

// RejectServiceRegistration rejects a service registration, such as the one that Vault attempts.
func RejectServiceRegistration(*RequestContext) (*Response, error) {
	return nil, invalidRequest("sidelock does not register services; remove service_registration from Vault's configuration, " +
		"and register other programs in Consul itself")
}

// GetRaftLeader returns the address of the Raft leader, or "" if none is known. Clients such as `consul watch`
// call it to check that the agent responds.
func GetRaftLeader(c *RequestContext) (*Response, error) {
	status := c.BriefStatus()
	address := ""
	if status.Leader != nil {
		address = status.Leader.Address
	}
	return &Response{Index: IndexFromLogIndex(status.AppliedIndex), Body: address}, nil
}

// datacenter returns the name of the only datacenter, which is the cluster name or else Consul's default.
func datacenter(status *raftnode.Status) string { return cmp.Or(status.ClusterName, "dc1") }

// RequireLocalDatacenterAndNamespace rejects a request for another datacenter, namespace or admin partition. If this
// cluster served such a request, the client would get a lock that does not exclude the other clients of that
// datacenter or namespace.
func (c *RequestContext) RequireLocalDatacenterAndNamespace() error {
	query := c.Request.URL.Query()
	if dc := cmp.Or(query.Get("dc"), query.Get("datacenter")); dc != "" {
		if own := datacenter(new(c.BriefStatus())); !strings.EqualFold(dc, own) {
			return invalidRequest("no path to datacenter %.64q: sidelock does not forward requests between clusters; "+
				"omit dc, set it to %q, or use the address of the other cluster", dc, own)
		}
	}
	return requireDefaultNamespace(query.Get("ns"), c.Request.Header.Get("X-Consul-Namespace"),
		query.Get("partition"), c.Request.Header.Get("X-Consul-Partition"))
}

// requireDefaultNamespace rejects namespaces and admin partitions other than the default.
func requireDefaultNamespace(scopes ...string) error {
	for _, scope := range scopes {
		if scope != "" && scope != "default" {
			return invalidRequest("sidelock has no namespaces or admin partitions; use a key prefix instead")
		}
	}
	return nil
}
