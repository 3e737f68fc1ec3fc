// Package linearizability checks the history of one exclusive lock and its value against a sequential
// model, using Porcupine (https://github.com/anishathalye/porcupine).
//
// The model covers acquiring without a wait, renewing, releasing and force-releasing the lock, reading its holder, and
// reading, writing and deleting the value, optionally conditional on a fencing token and a version. A lease's TTL is counted
// from when its last acknowledged acquire or renewal was sent, and the lease may expire at any time after that. The model
// does not cover queues, semaphores or streams.
package linearizability

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Kind is the type of a request.
type Kind string

// The kinds of requests that the model covers.
const (
	Acquire      Kind = "acquire"
	Renew        Kind = "renew"
	Release      Kind = "release"
	ForceRelease Kind = "force-release"
	GetHolder    Kind = "get-holder" // reports no holder after a forced release
	Get          Kind = "get"
	Put          Kind = "put"
	Delete       Kind = "delete"
)

// Request holds the parameters that a client sent.
type Request struct {
	Kind      Kind
	Lease     string        // for Acquire, Renew and Release; every Acquire must use a new lease ID
	TTL       time.Duration // of the lease, for Acquire and Renew
	Token     uint64        // for ForceRelease, and optionally for Put and Delete; 0 means none
	Immediate bool          // for ForceRelease
	Data      string        // for Put; must not be empty
	IfVersion *uint64       // the optional version condition of Put and Delete
}

// Response holds what a client learned from the response to a request.
type Response struct {
	// OutcomeUnknown is set if the request timed out or failed with outcome_unknown. Such a request may take
	// effect at any time after it was sent, or never. The other fields are ignored.
	OutcomeUnknown bool

	Code          string // the error code, or empty on success
	Token         uint64 // of the grant, or of the holder that Get, GetHolder or lock_held reported; 0 means none
	ForceReleased bool   // Get reported that the holder has been force-released
	Data          string // returned by Get
	Version       uint64 // returned by Get, Put, Delete or version_mismatch; 0 means none
}

// Operation is a request and its response.
//
// Leave a request out of the history if the API guarantees that it had no effect, as it does for status 503. If such a
// request did take effect, the model then cannot explain the later responses, and the check fails.
type Operation struct {
	Client         int
	Request        Request
	Response       Response
	Sent, Received time.Duration // since the start of the test, on one monotonic clock
}

// Errors returned by [Check].
var (
	ErrNotLinearizable = errors.New("history is not linearizable")
	ErrUndecided       = errors.New("linearizability check timed out without a result")
)

// Check returns nil only if it finds a linearization of the operations, which must all concern the same
// name. It returns [ErrUndecided] if the search takes longer than timeout.
func Check(ops []Operation, timeout time.Duration) error {
	switch porcupine.CheckOperationsTimeout(model, toPorcupine(ops), timeout) {
	case porcupine.Ok:
		return nil
	case porcupine.Illegal:
		return ErrNotLinearizable
	default:
		return ErrUndecided
	}
}

// Visualize writes an HTML page to path that shows the operations and their longest partial
// linearizations. It repeats the search of [Check], for at most timeout.
func Visualize(ops []Operation, timeout time.Duration, path string) error {
	_, info := porcupine.CheckOperationsVerbose(model, toPorcupine(ops), timeout)
	return porcupine.VisualizePath(model, info, path)
}

var model = (&porcupine.NondeterministicModel{
	Init: func() []any { return []any{lockState{}} },
	Step: func(before, op, _ any) (after []any) {
		for _, s := range before.(lockState).successors(op.(*Operation)) {
			after = append(after, s)
		}
		return after
	},
	Equal:             func(a, b any) bool { return a == b },
	DescribeOperation: func(op, _ any) string { return op.(*Operation).String() },
	DescribeState:     func(s any) string { return fmt.Sprintf("%+v", s) },
}).ToModel()

func toPorcupine(ops []Operation) []porcupine.Operation {
	converted := make([]porcupine.Operation, len(ops))
	for i := range ops {
		op := &ops[i]
		converted[i] = porcupine.Operation{
			ClientId: op.Client,
			Input:    op,
			Call:     int64(op.Sent),
			Return:   int64(op.latestEffectTime()),
		}
	}
	return converted
}

// latestEffectTime returns the latest time at which the operation can have taken effect.
func (op *Operation) latestEffectTime() time.Duration {
	if op.Response.OutcomeUnknown {
		return math.MaxInt64
	}
	return op.Received
}

// String describes the request and its response on one line.
func (op *Operation) String() string {
	var b strings.Builder
	field := func(name string, value any, present bool) {
		if present {
			fmt.Fprintf(&b, " %s=%v", name, value)
		}
	}
	req, resp := &op.Request, &op.Response
	b.WriteString(string(req.Kind))
	field("lease", req.Lease, req.Lease != "")
	field("value", req.Data, req.Data != "")
	field("token", req.Token, req.Token != 0)
	field("immediate", true, req.Immediate)
	if req.IfVersion != nil {
		field("version", *req.IfVersion, true)
	}
	b.WriteString(" -> " + resp.Outcome())
	field("value", resp.Data, resp.Data != "")
	field("token", resp.Token, resp.Token != 0)
	field("force_released", true, resp.ForceReleased)
	field("version", resp.Version, resp.Version != 0)
	return b.String()
}

// Outcome returns "ok", "unknown" or the error code.
func (r *Response) Outcome() string {
	switch {
	case r.OutcomeUnknown:
		return "unknown"
	case r.Code == "":
		return "ok"
	}
	return r.Code
}
