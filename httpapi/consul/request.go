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

// RequestContext holds one request from a Consul client. Its API key has already been authorized for the endpoint and
// for the lock that Key maps to.
type RequestContext struct {
	Sidecar
	Request *http.Request // its body has already been read
	Body    []byte
	Key     string // KV key in the path, if any
	Session string // session ID in the path, if any
	APIKey  *keys.Key
}

// Sidecar is what the handlers need from the sidecar that serves the request.
type Sidecar interface {
	// Do submits a command to the cluster. If the cluster rejects it, the error is an *Error, and the result carries
	// its code and index.
	Do(context.Context, lease.Command) (locks.TimedResult, error)
	// Wait admits a blocking request, unless there are too many already. ctx is canceled when the client disconnects.
	// The caller must call done after the wait.
	Wait() (ctx context.Context, done func(), err error)
	// Reserve reserves memory for a list before it is read. The caller must call release unless the list becomes the
	// response.
	Reserve() (release func(), err error)
	Boot() time.Duration // see raftnode.Clock

	// These methods behave like those of *raftnode.Node.
	Query(context.Context, lease.Query, locks.Consistency) (lease.QueryResult, locks.ReadInfo, error)
	BlockingQuery(ctx context.Context, q lease.Query, c locks.Consistency, after uint64,
		wait time.Duration) (lease.QueryResult, locks.ReadInfo, error)
	Status() raftnode.Status
	ShutdownCh() <-chan struct{}
}

// Response is the result of a successful request.
type Response struct {
	Index  uint64 // X-Consul-Index, see [Index]
	Body   any    // a Raw, or a value for encoding/json; nil if the key does not exist
	Status int    // HTTP status if Body is not nil; 0 means 200
}

// Index converts a Raft log index to a Consul index, which is never 0. Converted indexes are even. The expiry of a
// session is a change without a log entry, so it gets the odd number after the key's previous change.
func Index(logIndex uint64) uint64 { return max(1, 2*logIndex) }

// Raw is a response body that is sent verbatim.
type Raw []byte

// Error is a rejection by this package or by the cluster. All other errors come from the Sidecar.
type Error struct {
	lease.Result
	Text   string // message of a rejection by this package
	Status int    // HTTP status; 0 means the one that [Status] returns
}

func (e *Error) Error() string { return string(e.Code) + ": " + e.Text }

func newError(code lease.Code, text string) error {
	return &Error{Result: lease.Result{Code: code}, Text: text}
}

func invalidRequest(format string, args ...any) error {
	return newError(lease.InvalidRequest, fmt.Sprintf(format, args...))
}

// Status maps an error of the native API to the HTTP status that has the same meaning for a Consul client. Consul
// clients retry only on status 500.
func Status(code lease.Code, status int, retryable bool) int {
	if retryable || code == lease.InvalidTTL || code == lease.LeaseEnded {
		return http.StatusInternalServerError
	}
	return status
}

// GetAgent returns the name and address of the node that the client is connected to.
func GetAgent(c *RequestContext) (*Response, error) {
	status := c.Status()
	var a struct {
		Config struct{ NodeName, Datacenter string }
		Member struct{ Name, Addr string }
	}
	a.Config.NodeName, a.Config.Datacenter, a.Member.Name = status.Name, datacenter(&status), status.Name
	for _, m := range status.Members {
		if m.ID == status.ID {
			a.Member.Addr, _, _ = net.SplitHostPort(m.Address) // empty if the address is not known
		}
	}
	return &Response{Index: Index(status.AppliedIndex), Body: &a}, nil
}

// RejectService rejects a service registration, such as the one that Vault attempts.
func RejectService(*RequestContext) (*Response, error) {
	return nil, invalidRequest("sidelock does not register services; remove service_registration from Vault's configuration, " +
		"and register other programs in Consul itself")
}

// GetLeader returns the address of the Raft leader, or "" if none is known. Clients such as consul watch
// call it to check that the agent responds.
func GetLeader(c *RequestContext) (*Response, error) {
	status, address := c.Status(), ""
	if status.Leader != nil {
		address = status.Leader.Address
	}
	return &Response{Index: Index(status.AppliedIndex), Body: address}, nil
}

// datacenter returns the name of the only datacenter, which is the cluster name or else Consul's default.
func datacenter(status *raftnode.Status) string { return cmp.Or(status.ClusterName, "dc1") }

// CheckScope rejects a request for another datacenter, namespace or admin partition. Serving it from the local
// cluster would grant a lock that provides no mutual exclusion in the intended scope.
func (c *RequestContext) CheckScope() error {
	query := c.Request.URL.Query()
	if dc := cmp.Or(query.Get("dc"), query.Get("datacenter")); dc != "" {
		if own := datacenter(new(c.Status())); !strings.EqualFold(dc, own) {
			return invalidRequest("no path to datacenter %.64q: sidelock does not forward requests between clusters; "+
				"omit dc, set it to %q, or use the address of the other cluster", dc, own)
		}
	}
	return checkDefaultScope(query.Get("ns"), c.Request.Header.Get("X-Consul-Namespace"),
		query.Get("partition"), c.Request.Header.Get("X-Consul-Partition"))
}

// checkDefaultScope rejects namespaces and admin partitions other than the default.
func checkDefaultScope(scopes ...string) error {
	for _, scope := range scopes {
		if scope != "" && scope != "default" {
			return invalidRequest("sidelock has no namespaces or admin partitions; use a key prefix instead")
		}
	}
	return nil
}
