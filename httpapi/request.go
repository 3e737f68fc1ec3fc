package httpapi

import (
	"log/slog"
	"net/http"
	"runtime/debug"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
)

const (
	// listReservationBytes is the memory reserved for a response whose size is not known in advance, such as a list.
	listReservationBytes = 4 << 20
	// maxWaitWhenOverloaded is the longest that a request may block if it was admitted although the request limit was
	// reached. Blocking renewals are an example. The cap keeps such requests from occupying the reserved connections
	// for long.
	maxWaitWhenOverloaded = 1 * time.Second
)

// request holds the state of one API request while it is being handled.
type request struct {
	api         *API
	route       *route
	ginCtx      *gin.Context
	httpReq     *http.Request
	params      paramValues
	body        []byte // set only if the handler decodes the body itself
	responseBuf jsonBuffer

	// commandProposed is set once a command has been passed to the node. After that, an internal failure must be
	// reported as an unknown outcome.
	commandProposed bool
	proposedLeaseID lease.ID     // lease of the proposed command
	pendingAudit    *auditEntry  // audit entry of the proposed command
	auditLog        *slog.Logger // carries the caller's attributes; nil if auditing is disabled

	permissions
	releaseKey    func()    // set if the key was found by a client certificate
	resourceName  string    // resource name in the path, if any
	fromProxyNode bool      // the caller is a proxy node acting for its client
	direct        bool      // the client owns the other end of the connection; set by detectDirectConn
	startTime     time.Time // when the request arrived

	caller           admission.Caller
	limiterTicket    admission.Ticket // the request's slot in the limit on concurrent requests
	overRequestLimit bool             // that limit had been reached when the request arrived
	latency          time.Duration    // for metrics; a stream sets it when it sends its headers

	memoryReservation *admission.Reservation // held until a list is sent or a value is stored; may be nil

	worstReadStaleness time.Duration // highest staleness among the local reads for this response
}

func (a *API) routeHandler(r *route, policy listenerPolicy) gin.HandlerFunc {
	return func(c *gin.Context) {
		decodePathParams(c)
		req := &request{
			api: a, route: r, ginCtx: c, httpReq: c.Request, startTime: time.Now(),
			permissions: permissions{
				apiKeyRequired: policy.keyring != nil,
				key:            keys.Unrestricted,
				isAdmin:        policy.callersAreAdmins,
			},
		}
		code := req.serve(&policy)
		req.setConnActive(false) // net/http may still block on a client that does not read the rest of its response
		if req.latency == 0 {
			req.latency = time.Since(req.startTime)
		}
		req.limiterTicket.Release()
		req.memoryReservation.Release()
		a.recorder.RecordRequest(r.operationID, codeMetricLabel(code), req.latency.Seconds())
	}
}

// serve handles the request and returns the result code of its response.
func (req *request) serve(policy *listenerPolicy) (code lease.Code) {
	defer func() {
		if cause := recover(); cause != nil {
			code = req.handlePanic(cause)
		}
	}()
	defer func() {
		if req.releaseKey != nil {
			req.releaseKey()
		}
	}()
	h := req.ginCtx.Writer.Header()
	h["Cache-Control"] = cacheControlNoStore
	h["X-Content-Type-Options"] = noSniffHeaderValue
	if req.route.hasFlag(hasStreamingBody) {
		h["Connection"] = []string{"close"} // otherwise a rejection would wait for the whole body
	}
	p := req.checkAccess(policy)
	if p == nil {
		p = checkPathUnchanged(req.httpReq)
	}
	if p == nil && !req.route.hasFlag(ignoreParams) {
		p = req.readParams(policy)
	}
	if p == nil {
		p = req.parsePathParams()
	}
	if p == nil {
		// Marking the connection as active protects it from eviction. If API keys are required, do not extend that
		// protection to routes that anyone can call without a key.
		if !req.apiKeyRequired || req.route.requiredVerbs != needsNoKey {
			req.setConnActive(true)
		}
		p = req.route.handler(req)
	}
	if p == nil {
		return lease.OK
	}
	name, _ := req.route.dialect().resourceName(req.ginCtx.Params)
	req.auditDenial(req.route.operationID, name, p)
	req.sendErrorResponse(p)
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
	if req.apiKeyRequired && req.route.requiredVerbs != needsNoKey {
		if p = req.authorize(policy.keyring); p != nil {
			return p
		}
	}
	req.ginCtx.Writer.Header()[nodeHeader] = req.api.nodeName
	if policy.callersAreProxyNodes {
		req.fromProxyNode, req.caller, req.key =
			true, req.callerForLimits(req.httpReq), keys.NewReadOnlyKey(req.httpReq.Header[keyPrefixesHeader])
	}
	if policy.enforceRequestLimit {
		req.caller = req.callerForLimits(req.httpReq)
	}
	if req.api.config.AuditLogger != nil {
		req.auditLog = req.api.config.AuditLogger.With(req.callerLogAttrs()...)
	}
	return nil
}

// admitRequest counts the request against the limit on concurrent requests, and rejects it if the limit is reached and
// the route is not exempt.
//
// It must be called only after the whole request has arrived. Otherwise clients that stall midway could occupy all
// slots.
func (req *request) admitRequest() *problem {
	var withinLimit bool
	req.limiterTicket, withinLimit = req.api.admissionController.RequestLimiter.ForceAcquire(req.caller)
	if req.overRequestLimit = !withinLimit; req.overRequestLimit && !req.route.exemptFromRequestLimit() {
		req.ginCtx.Writer.Header().Set("Connection", "close")
		return &problem{code: api.CodeTooManyRequests}
	}
	return nil
}

// reserveListMemory reserves memory for a list response before it is built. It returns a problem if no memory becomes
// available within [admission.ReserveTimeout].
func (req *request) reserveListMemory() *problem {
	ctx := req.httpReq.Context()
	if req.memoryReservation = req.api.admissionController.ListBudget.Reserve(
		ctx, listReservationBytes, nil,
	); req.memoryReservation == nil || !req.api.admissionController.AwaitResponseMemory(ctx) {
		return &problem{code: raftnode.CodeOverloaded,
			detail: "request was not applied: this sidecar has reached its memory limit for list responses; retry later"}
	}
	return nil
}

// acquireLimiterSlot acquires a slot in l for the caller. If none is available, it returns a problem with the given
// detail.
func (req *request) acquireLimiterSlot(l *admission.Limiter, detail string) (admission.Ticket, *problem) {
	ticket, ok := l.Acquire(req.caller)
	if !ok {
		return ticket, &problem{code: api.CodeTooManyRequests, detail: detail}
	}
	return ticket, nil
}

// detailTooManyWatches is the error detail for a request that exceeds the limit on event streams and blocking queries.
const detailTooManyWatches = "this sidecar has reached its total or per-caller limit on event streams and blocking queries; " +
	"close some, or try another sidecar"

// readParams decodes and validates the parameters. For a blocking request, it also starts watching for a client
// disconnect.
func (req *request) readParams(policy *listenerPolicy) *problem {
	if req.route.hasFlag(hasStreamingBody) { // the handler reads the body
		if p := decodeParams(req.httpReq, nil, 0, &req.params); p != nil || !policy.enforceRequestLimit {
			return p
		}
		return req.admitRequest()
	}
	body, p := req.readBody()
	if p == nil && policy.enforceRequestLimit {
		p = req.admitRequest()
	}
	if p != nil {
		return p
	}
	if p = req.route.dialect().decodeParams(req, body); p != nil {
		return p
	}
	if p = req.api.requireFeatureLevel(req.route.operationID, req.params.given); p != nil {
		return p
	}
	if req.overRequestLimit {
		req.params.wait = min(req.params.wait, maxWaitWhenOverloaded)
	}
	if req.params.wait > 0 {
		req.cancelOnDisconnect()
	}
	if req.route.hasFlag(rejectWhenDraining) && !req.params.given.has(paramLease) && req.api.node.Draining() {
		return &problem{code: raftnode.CodeDraining}
	}
	return nil
}

func (req *request) parsePathParams() *problem {
	if req.route.operationID == opUnmatchedRoute {
		return nil // gin may leave parameters from a partially matched route
	}
	var invalidErr *lease.ValidationError
	if name, given := req.ginCtx.Params.Get("name"); given {
		req.resourceName, invalidErr = name, lease.ValidateName(name)
	} else if id, given := req.ginCtx.Params.Get("lease"); given {
		req.params.lease, invalidErr = lease.ID(id), validateLeaseID(lease.ID(id))
	}
	if invalidErr != nil {
		return &problem{code: invalidErr.Code, param: invalidErr.Param, detail: invalidErr.Detail}
	}
	if token, given := req.ginCtx.Params.Get("token"); given {
		return req.params.parseAndSet(paramToken, token)
	}
	return nil
}

// handlePanic logs a handler's panic and sends an error response, unless a response has already been started.
func (req *request) handlePanic(cause any) lease.Code {
	if cause == http.ErrAbortHandler {
		panic(cause)
	}
	req.api.log.Error("recovered from panic in handler",
		"op", req.route.operationID, "cause", cause, "stack", string(debug.Stack()))
	p := req.problemOrOutcomeUnknown(api.CodeInternal)
	if !req.ginCtx.Writer.Written() {
		req.sendErrorResponse(p)
	}
	return p.code
}

// problemOrOutcomeUnknown returns the problem for a request that failed midway. The problem has the given code if no
// command has been passed to the node. Otherwise the command may have been applied, so the code is outcome_unknown.
func (req *request) problemOrOutcomeUnknown(code lease.Code) *problem {
	if req.commandProposed {
		return &problem{code: raftnode.CodeOutcomeUnknown, leaseToRetryWith: req.proposedLeaseID}
	}
	return &problem{code: code}
}
