package httpapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// request holds the state of one API request while it is being handled.
type request struct {
	api     *API
	route   *route
	gin     *gin.Context
	httpReq *http.Request
	params  paramValues
	body    []byte // set only if the handler decodes the body itself
	out     jsonBuffer

	// proposed is set once a command has been passed to the node. After that, an internal failure must be reported as
	// an unknown outcome.
	proposed bool
	lease    lease.ID     // lease of the proposed command
	audit    *auditEntry  // audit entry of the proposed command
	auditLog *slog.Logger // carries the caller's attributes; nil if auditing is disabled

	permissions
	name    string    // resource name in the path, if any
	relayed bool      // the caller is a proxy node acting for its client
	start   time.Time // when the request arrived

	caller    admission.Caller
	ticket    admission.Ticket // slot in the Requests limiter, or in Running for a pipelined request
	overLimit bool             // the Requests limiter was full
	latency   time.Duration    // time until the stream started; 0 if not a stream

	reservation *admission.Reservation // held until a list is sent or a value is stored; may be nil

	staleness time.Duration // maximum staleness of the local reads behind this response
}

func (a *API) routeHandler(r *route, policy listenerPolicy) gin.HandlerFunc {
	return func(c *gin.Context) {
		req := &request{
			api: a, route: r, gin: c, httpReq: c.Request, start: time.Now(),
			permissions: permissions{keyRequired: policy.keys != nil, key: keys.Unrestricted, admin: policy.admin},
		}
		code := req.run(&policy)
		req.setActive(false) // net/http may still block on a client that does not read the rest of its response
		if req.latency == 0 {
			req.latency = time.Since(req.start)
		}
		req.ticket.Release()
		req.reservation.Release()
		a.recorder.Request(r.op, codeLabel(code), req.latency.Seconds())
	}
}

// run handles the request and returns the result code of its response.
func (req *request) run(policy *listenerPolicy) (code lease.Code) {
	defer func() {
		if cause := recover(); cause != nil {
			code = req.handlePanic(cause)
		}
	}()
	h := req.gin.Writer.Header()
	h["Cache-Control"] = noStore
	h["X-Content-Type-Options"] = noSniff
	if req.route.hasFlag(streamingBody) {
		h["Connection"] = []string{"close"} // otherwise a rejection would wait for the whole body
	}
	p := req.checkAccess(policy)
	if p == nil && !req.route.hasFlag(ignoreParams) {
		p = req.readParams(policy)
	}
	if p == nil {
		p = req.parsePath()
	}
	if p == nil {
		if !req.keyRequired || req.route.requiredVerbs != public { // on public routes the caller is unauthenticated
			req.setActive(true)
		}
		p = req.route.handle(req)
	}
	if p == nil {
		return lease.OK
	}
	name, _ := req.route.dialect().resourceName(req.gin.Params)
	req.auditDenial(req.route.op, name, p)
	req.reject(p)
	return p.code
}

// checkAccess runs the origin and API key checks, which do not need the parameters, and identifies the caller for the
// limiters and the audit log.
func (req *request) checkAccess(policy *listenerPolicy) (p *problem) {
	if policy.checkOrigin != nil {
		if p = policy.checkOrigin(req.httpReq); p != nil {
			return p
		}
	}
	if req.keyRequired && req.route.requiredVerbs != public {
		if p = req.authorize(policy.keys); p != nil {
			return p
		}
	}
	req.gin.Writer.Header()[nodeHeader] = req.api.nodeName
	if policy.peers {
		req.relayed, req.caller, req.key = true, req.identifyCaller(req.httpReq), keys.Scoped(req.httpReq.Header[scopeHeader])
	}
	if policy.limited {
		req.caller = req.identifyCaller(req.httpReq)
	}
	if req.api.config.Audit != nil {
		req.auditLog = req.api.config.Audit.With(req.callerAttrs()...)
	}
	return nil
}

// countRequest counts the request against the Requests limiter. It must be called only after the whole request has
// arrived, so that a client that stalls midway cannot lock others out.
func (req *request) countRequest() *problem {
	var withinLimit bool
	req.ticket, withinLimit = req.api.limits.Requests.Force(req.caller)
	if req.overLimit = !withinLimit; req.overLimit && !req.route.exemptFromLimit() {
		req.gin.Writer.Header().Set("Connection", "close")
		return &problem{code: api.CodeTooManyRequests}
	}
	return nil
}

// reserveListMemory reserves memory for a list response before it is built. It returns a problem if no memory becomes
// available within [admission.ReserveTimeout].
func (req *request) reserveListMemory() *problem {
	ctx := req.httpReq.Context()
	if req.reservation = req.api.limits.Lists.Reserve(ctx, listReservationBytes, nil); req.reservation == nil || !req.api.limits.AwaitMemory(ctx) {
		return &problem{code: raftnode.Overloaded,
			detail: "request was not applied: this sidecar has reached its memory limit for list responses; retry later"}
	}
	return nil
}

// acquireSlot acquires a slot in l for the caller. If none is available, it returns a problem with the given detail.
func (req *request) acquireSlot(l *admission.Limiter, detail string) (admission.Ticket, *problem) {
	ticket, ok := l.Acquire(req.caller)
	if !ok {
		return ticket, &problem{code: api.CodeTooManyRequests, detail: detail}
	}
	return ticket, nil
}

// tooManyWatches is the error detail for an event stream or blocking query that exceeds the Watches limit.
const tooManyWatches = "this sidecar has reached its total or per-caller limit on event streams and long polls; " +
	"close some, or try another sidecar"

// readParams decodes and validates the parameters. For a blocking request, it also starts watching for a client
// disconnect.
func (req *request) readParams(policy *listenerPolicy) *problem {
	if req.route.hasFlag(streamingBody) { // the handler reads the body
		if p := decodeParams(req.httpReq, nil, 0, &req.params); p != nil || !policy.limited {
			return p
		}
		return req.countRequest()
	}
	body, p := req.readBody()
	if p == nil && policy.limited {
		p = req.countRequest()
	}
	if p != nil {
		return p
	}
	if p = req.route.dialect().decode(req, body); p != nil {
		return p
	}
	if p = req.api.checkFeatureLevel(req.route.op, req.params.given); p != nil {
		return p
	}
	if req.overLimit {
		req.params.wait = min(req.params.wait, maxWaitOverLimit)
	}
	if req.params.wait > 0 {
		req.watchDisconnect()
	}
	if req.route.hasFlag(rejectWhenDraining) && !req.params.given.has(pLease) && req.api.node.Draining() {
		return &problem{code: raftnode.Draining}
	}
	return nil
}

func (req *request) parsePath() *problem {
	if req.route.op == opOther {
		return nil // gin may leave parameters from a partially matched route
	}
	var invalidErr *lease.ValidationError
	if name, given := req.gin.Params.Get("name"); given {
		req.name, invalidErr = name, lease.ValidateName(name)
	} else if id, given := req.gin.Params.Get("lease"); given {
		req.params.lease, invalidErr = lease.ID(id), validLeaseID(lease.ID(id))
	}
	if invalidErr != nil {
		return &problem{code: invalidErr.Code, param: invalidErr.Param, detail: invalidErr.Detail}
	}
	if token, given := req.gin.Params.Get("token"); given {
		return req.params.set(pToken, token)
	}
	return nil
}

// handlePanic logs a handler's panic and sends an error response, unless a response has already been started.
func (req *request) handlePanic(cause any) lease.Code {
	if cause == http.ErrAbortHandler {
		panic(cause)
	}
	req.api.log.Error("recovered from panic in handler", "op", req.route.op, "cause", cause, "stack", string(debug.Stack()))
	p := req.abortProblem(api.CodeInternal)
	if !req.gin.Writer.Written() {
		req.reject(p)
	}
	return p.code
}

// abortProblem returns a problem with the given code, which promises the client that nothing happened. If a command
// has already been passed to the node, it returns outcome_unknown instead.
func (req *request) abortProblem(code lease.Code) *problem {
	if req.proposed {
		return &problem{code: raftnode.OutcomeUnknown, lease: req.lease}
	}
	return &problem{code: code}
}

// context returns a context that times out after RequestTimeout plus the requested wait. For a blocking request, it
// is also canceled when the caller's key is revoked or changed.
func (req *request) context() (context.Context, context.CancelFunc) {
	ctx := req.httpReq.Context()
	if req.params.wait > 0 && req.mayRetry() {
		ctx = locks.WithRetryableCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout+req.params.wait)
	if req.key == keys.Unrestricted || req.params.wait == 0 {
		return ctx, cancel
	}
	stop := context.AfterFunc(req.key.Context, cancel)
	return ctx, func() { stop(); cancel() }
}

// execute runs a command, sets the index header and returns the result. A rejection by the state machine is returned
// as a problem.
func (req *request) execute(c lease.Command) (locks.TimedResult, *problem) {
	ctx, cancel := req.context()
	defer cancel()
	out, err := req.propose(ctx, c)
	// As after a disconnect, a grant made in the meantime may have been withdrawn.
	if req.params.wait > 0 && req.keyRevoked() {
		return out, req.keyRevokedProblem()
	}
	p := req.resultToProblem(&out, err)
	if p == nil {
		req.setIndex(out.Index)
	}
	return out, p
}

// authorizeCommand must be called before a command is passed to the node. It returns a problem if the caller's API
// key does not have the verb that the command needs, regardless of what the route requires.
func (req *request) authorizeCommand(c *lease.Command) *problem {
	needs := needsWrite
	if c.Op == lease.OpConfigure || c.Op == lease.OpForceRelease && c.Lease == "" {
		needs = needsAdmin
	}
	if p := req.requireVerb(needs); p != nil {
		return p
	}
	req.proposed, req.lease, req.audit = true, c.Lease, req.newAuditEntry(c)
	return nil
}

func (req *request) propose(ctx context.Context, c lease.Command) (out locks.TimedResult, err error) {
	if p := req.authorizeCommand(&c); p != nil {
		return locks.TimedResult{}, &raftnode.Error{Code: p.code, Detail: p.detail}
	}
	switch {
	case c.Op == lease.OpAcquire && c.Space == lease.Locks:
		out, err = req.api.node.AcquireUntil(ctx, c, req.params.wait, nil)
	case c.Op == lease.OpRenew && req.params.wait > 0:
		out, err = req.api.node.RenewUntilChange(ctx, c, req.params.wait)
	default:
		out, err = req.api.node.Do(ctx, c)
	}
	req.audit.record(&out, err)
	if c.Op == lease.OpForceRelease && err == nil && out.Code == lease.OK {
		req.api.log.Info("forced release", kindOf(c.Space).name, c.Name, "owner", out.Owner, "fencing_token", uint64(out.Token),
			"message", c.Message, "immediate", c.Immediate, "key", req.key.Name)
	}
	return out, err
}

// resultToProblem converts an error or a rejection to a problem, and returns nil on success. It copies a rejected
// result so that out does not escape to the heap.
func (req *request) resultToProblem(out *locks.TimedResult, err error) *problem {
	switch {
	case err != nil:
		return req.errToProblem(err)
	case out.Code != lease.OK:
		result := out.Result
		return &problem{code: out.Code, param: out.Param, result: &result, names: req.params.names}
	}
	return nil
}

// query runs a query. If the request has an index parameter, it blocks until there is a change. A rejection is
// returned as a problem.
func (req *request) query(query lease.Query) (lease.QueryResult, *problem) {
	ctx, cancel := req.context()
	defer cancel()
	var result lease.QueryResult
	var info locks.ReadInfo
	var err error
	if req.params.given.has(pIndex) {
		watch, p := req.acquireSlot(req.api.limits.Watches, tooManyWatches)
		if p != nil {
			return result, p
		}
		defer watch.Release()
		result, info, err = req.api.node.BlockingQuery(ctx, query, req.params.consistency, req.params.index, req.params.wait)
	} else {
		result, info, err = req.api.node.Query(ctx, query, req.params.consistency)
	}
	if err != nil {
		return result, req.errToProblem(err)
	}
	if req.params.wait > 0 && req.keyRevoked() { // a local read does not report why it stopped waiting
		return result, req.keyRevokedProblem()
	}
	req.setReadHeaders(info)
	if result.Code == lease.OK {
		return result, nil
	}
	rejection := cmp.Or(result.Lease, &lease.Result{Code: result.Code})
	rejection.Index = result.Index
	if result.Info != nil {
		rejection.Holders = result.Info.Holders
	}
	return result, &problem{code: result.Code, result: rejection}
}

// setReadHeaders sets the index header and, for a local read, the staleness header. If a response needs several
// reads, it reports the index of the first and the maximum staleness.
func (req *request) setReadHeaders(info locks.ReadInfo) {
	h := req.gin.Writer.Header()
	if _, set := h[indexHeader]; !set {
		req.setIndex(info.Index)
	}
	if req.params.consistency == locks.Local {
		req.staleness = max(req.staleness, info.Staleness)
		h[stalenessHeader] = []string{strconv.FormatInt(req.staleness.Milliseconds(), 10)}
	}
}

// keyRevokedProblem returns the problem for a blocking request whose API key was revoked or changed.
func (req *request) keyRevokedProblem() *problem {
	p := req.abortProblem(api.CodeUnauthenticated)
	p.detail = "the API key expired, was removed, or had its permissions changed while the request was waiting"
	return p
}

func (req *request) errToProblem(err error) *problem {
	switch {
	case req.httpReq.Context().Err() != nil:
		return &problem{code: clientGone}
	case req.params.wait > 0 && req.keyRevoked():
		return req.keyRevokedProblem()
	}
	if e, ok := errors.AsType[*raftnode.Error](err); ok {
		if _, known := codeInfos[e.Code]; known {
			p := &problem{code: e.Code, detail: e.Detail}
			if e.Code == raftnode.OutcomeUnknown {
				p.lease = req.lease
			}
			return p
		}
	}
	req.api.log.Error("request failed with unexpected error", "op", req.route.op, "err", err)
	if errors.Is(err, context.DeadlineExceeded) {
		return req.abortProblem(raftnode.NoQuorum)
	}
	return req.abortProblem(api.CodeInternal)
}
