// Package linearizability checks the history of one lock against a sequential model, using Porcupine
// (https://github.com/anishathalye/porcupine).
//
// The model of an exclusive lock covers acquiring without a wait, renewing, releasing and force-releasing the lock, reading
// its holder, and reading, writing and deleting its value, optionally conditional on a fencing token and a version.
//
// The model of a semaphore applies if the acquires have a holder limit. It covers acquiring with or without a wait,
// releasing an acknowledged grant, and listing the holders.
//
// A lease's TTL is counted from when its last acknowledged acquire or renewal was sent, and the lease may expire at any time
// after that. Neither model covers streams or the order of waiters.
package linearizability

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Kind is the type of a request.
type Kind string

// The kinds of requests that the models cover.
const (
	Acquire      Kind = "acquire"
	Renew        Kind = "renew"
	Release      Kind = "release"
	ForceRelease Kind = "force-release"
	GetHolder    Kind = "get-holder"   // reports no holder after a forced release
	ListHolders  Kind = "list-holders" // of a semaphore
	Get          Kind = "get"
	Put          Kind = "put"
	Delete       Kind = "delete"
)

// Request holds the parameters that a client sent.
type Request struct {
	Kind      Kind
	Lease     string        // for Acquire, Renew and Release; every Acquire must use a new lease ID
	TTL       time.Duration // of the lease, for Acquire and Renew
	Limit     int           // the holder limit, for every Acquire of a semaphore
	Wait      time.Duration // optional, for an Acquire of a semaphore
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

	Holders     []Holder // all holders of a semaphore, oldest first, as reported by ListHolders or a rejected Acquire
	QueueLength int      // the number of a semaphore's waiters, as reported by lock_held
}

// Holder identifies a grant of a semaphore.
type Holder struct {
	Lease string
	Token uint64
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
	model, history := selectModel(ops)
	switch porcupine.CheckOperationsTimeout(model, history, timeout) {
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
	model, history := selectModel(ops)
	_, info := porcupine.CheckOperationsVerbose(model, history, timeout)
	return porcupine.VisualizePath(model, info, path)
}

// selectModel returns the model that applies to the operations, and the history to check against it.
func selectModel(ops []Operation) (porcupine.Model, []porcupine.Operation) {
	if slices.ContainsFunc(ops, func(op Operation) bool { return op.Request.Limit > 0 }) {
		return newModel(semaphoreState.successors, semaphoreState.equal), toPorcupine(resolveOutcomes(ops))
	}
	return newModel(lockState.successors, func(a, b lockState) bool { return a == b }), toPorcupine(ops)
}

// newModel returns a model whose initial state is the zero value of S.
func newModel[S any](successors func(S, *Operation) []S, equal func(a, b S) bool) porcupine.Model {
	var initial S
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{initial} },
		Step: func(before, op, _ any) (after []any) {
			for _, s := range successors(before.(S), op.(*Operation)) {
				after = append(after, s)
			}
			return after
		},
		Equal:             func(a, b any) bool { return equal(a.(S), b.(S)) },
		DescribeOperation: func(op, _ any) string { return op.(*Operation).String() },
		DescribeState:     func(s any) string { return fmt.Sprintf("%+v", s) },
	}
	return model.ToModel()
}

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
	field("limit", req.Limit, req.Limit != 0)
	field("wait", req.Wait, req.Wait != 0)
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
	field("holders", resp.Holders, len(resp.Holders) > 0)
	field("queue_length", resp.QueueLength, resp.QueueLength != 0)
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
