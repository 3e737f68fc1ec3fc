package httpapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/consul"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/httpapi/limits"
	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

const (
	// maxWaitWhenOverloaded is the longest that a request may block if it was admitted although the request limit was
	// reached. Blocking renewals are an example. The cap keeps such requests from occupying the reserved connections
	// for long.
	maxWaitWhenOverloaded = 1 * time.Second
	// maxParams is the maximum number of parameters in a query string or form. It exceeds what any route accepts.
	maxParams = 128
	// maxConnsWithoutYielding is the number of connections above which each request yields the processor.
	maxConnsWithoutYielding = 128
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

	caller budget.Caller
	charges
	overRequestLimit bool          // the request is served although its caller got no slot for it
	latency          time.Duration // for metrics; a stream sets it when it sends its headers

	worstReadStaleness time.Duration // highest staleness among the local reads for this response
}

func (a *API) routeHandler(r *route, policy listenerPolicy) gin.HandlerFunc {
	return func(c *gin.Context) {
		decodePathParams(c)
		req := &request{
			api:       a,
			route:     r,
			ginCtx:    c,
			httpReq:   c.Request,
			startTime: time.Now(),
			permissions: permissions{
				apiKeyRequired: policy.keyring != nil,
				key:            keys.Unrestricted,
				isAdmin:        policy.callersAreAdmins,
			},
		}
		defer req.charges.release()
		code := req.serve(&policy)
		req.setConnActive(false) // net/http may still block on a client that does not read the rest of its response
		if req.latency == 0 {
			req.latency = time.Since(req.startTime)
		}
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
	if req.route.hasFlag(hasStreamingBody) || req.route.ignoresBody() && req.httpReq.ContentLength != 0 {
		req.closeConnAfterResponse() // otherwise net/http would wait for the whole body before it responds
	}
	p := checkParamCount(req.httpReq.URL.RawQuery) // first, because a Consul token may be in the query string
	if p == nil {
		p = req.checkAccess(policy)
	}
	if p == nil {
		p = req.chargeHeaders()
	}
	if p == nil || headerBytes(req.httpReq) <= smallHeaderBytes {
		req.yieldIfManyConns(p == nil)
	} else {
		req.closeConnAfterResponse() // no budget covers the headers, so they must not wait for a turn
	}
	if p == nil {
		p = req.throttleIfLagging()
	}
	if p == nil {
		p = checkPathUnchanged(req.httpReq)
	}
	if p == nil && !req.route.hasFlag(ignoreParams) {
		p = req.readParams()
	}
	if p == nil {
		p = req.parsePathParams()
	}
	if p == nil {
		p = req.admit(policy)
	}
	if p == nil {
		if req.overRequestLimit {
			req.params.wait = min(req.params.wait, maxWaitWhenOverloaded)
		} else if !req.lacksRequiredKey() {
			// This protects the connection from eviction. No caller gets that protection for more than its share.
			req.setConnActive(true)
		}
		req.throttleHolderIfLagging()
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

// yieldIfManyConns makes the request take turns with those of other callers. With few connections, that would only cost
// throughput.
func (req *request) yieldIfManyConns(authorized bool) {
	caller := budget.Anonymous
	if authorized {
		caller = req.caller
	}
	if caller == budget.Local {
		return
	}
	limiter, counted := req.httpReq.Context().Value(connLimiterContextKey{}).(*limits.ConnLimiter)
	if !counted || limiter.OpenCount() > maxConnsWithoutYielding {
		req.api.budgets.yield(caller)
	}
}

// checkParamCount must be called before a query string or form is parsed. Thousands of short parameters would take many
// times their size in memory, which no budget covers.
func checkParamCount(encoded string) *problem {
	count := 0
	for param := range strings.SplitSeq(encoded, "&") {
		if param != "" {
			count++
		}
	}
	if count > maxParams {
		return invalidRequest("", "a query string or form must not have more than %d parameters", maxParams)
	}
	return nil
}

// checkAccess runs the origin and API key checks, which do not need the parameters, and identifies the caller for the
// budgets and the audit log.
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
		req.fromProxyNode = true
		req.key = keys.NewReadOnlyKey(req.httpReq.Header[keyPrefixesHeader])
	}
	if req.caller = req.identifyCaller(policy); req.caller != budget.Local {
		req.httpReq = req.httpReq.WithContext(budget.WithCaller(req.httpReq.Context(), req.caller))
	}
	if !req.lacksRequiredKey() {
		req.chargeConn()
	}
	if req.api.config.AuditLogger != nil {
		req.auditLog = req.api.config.AuditLogger.With(req.callerLogAttrs()...)
	}
	return nil
}

// lacksRequiredKey reports whether the request is for a public route of a listener that otherwise requires an API key.
func (req *request) lacksRequiredKey() bool {
	return req.apiKeyRequired && req.route.requiredVerbs == needsNoKey
}

// readParams decodes and validates the parameters. For a blocking request, it also starts watching for a client
// disconnect.
func (req *request) readParams() *problem {
	if req.route.hasFlag(hasStreamingBody) { // the handler reads the body
		return decodeParams(req.httpReq, nil, 0, &req.params)
	}
	body, p := req.readBody()
	if p != nil {
		return p
	}
	if p = req.route.dialect().decodeParams(req, body); p != nil {
		return p
	}
	if !req.route.hasFlag(allowsLargeBody) {
		req.bodyMemory.Release()
	}
	if p = req.api.requireFeatureLevel(req.route.operationID, req.params.given); p != nil {
		return p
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
		req.resourceName = name
		invalidErr = lease.ValidateName(name)
	} else if id, given := req.ginCtx.Params.Get("lease"); given {
		req.params.lease = lease.ID(id)
		invalidErr = validateLeaseID(lease.ID(id))
	}
	if invalidErr != nil {
		return &problem{code: invalidErr.Code, param: invalidErr.Param, detail: invalidErr.Detail}
	}
	if token, given := req.ginCtx.Params.Get("token"); given {
		return req.params.parseAndSet(paramToken, token)
	}
	return nil
}

// pathHeader optionally repeats the path as the client encoded it, so that a proxy that rewrites paths is detected.
const pathHeader = "Sidelock-Path"

// decodePathParams percent-decodes the parameters in the path, exactly once. Authorization, auditing and the handlers
// all read its result, so they cannot disagree about a name.
//
// The router matches RawPath, in which an encoded slash does not separate segments. If the path has the default
// encoding, RawPath is empty and the router matches Path, which is already decoded. gin's own decoding is disabled
// because it turns a plus into a space.
func decodePathParams(c *gin.Context) {
	if c.Request.URL.RawPath == "" {
		return
	}
	for i := range c.Params {
		c.Params[i].Value, _ = url.PathUnescape(c.Params[i].Value) // net/http has rejected invalid escapes
	}
}

// checkPathUnchanged rejects a request whose path differs from the one in pathHeader. A proxy that decodes paths would
// otherwise turn a request for the lock "a/hold" into a hold of the lock "a", and one for "/b" into one for "b".
func checkPathUnchanged(r *http.Request) *problem {
	for _, sent := range r.Header[pathHeader] {
		received := cmp.Or(r.URL.RawPath, r.URL.EscapedPath())
		if !slices.EqualFunc(strings.Split(sent, "/"), strings.Split(received, "/"), equalWhenDecoded) {
			return invalidRequest("", "the client sent the path %s, but this sidecar received %s; configure the proxy "+
				"between them to forward paths unchanged (in nginx, use proxy_pass without a path or trailing slash)",
				quoteInput(sent), quoteInput(received))
		}
	}
	return nil
}

func equalWhenDecoded(a, b string) bool {
	a, errA := url.PathUnescape(a)
	b, errB := url.PathUnescape(b)
	return errA == nil && errB == nil && a == b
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

// RequestTimeout is the time allowed for one request, in addition to any wait that the client asked for. It includes
// internal retries while there is no Raft leader.
const RequestTimeout = 5 * time.Second

// newTimeoutContext returns a context that times out after RequestTimeout plus the requested wait. For a blocking
// request, it is also canceled when the caller's key is revoked or changed.
func (req *request) newTimeoutContext() (context.Context, context.CancelFunc) {
	ctx := req.httpReq.Context()
	if req.params.wait > 0 && req.clientMayReconnect() {
		ctx = locks.WithRetryableCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout+req.params.wait)
	if req.key == keys.Unrestricted || req.params.wait == 0 {
		return ctx, cancel
	}
	stop := context.AfterFunc(req.key.Context, cancel)
	return ctx, func() { stop(); cancel() }
}

// executeCommand runs a command, sets the index header and returns the result. A rejection by the state machine is
// returned as a problem.
func (req *request) executeCommand(c lease.Command) (locks.TimedResult, *problem) {
	ctx, cancel := req.newTimeoutContext()
	defer cancel()
	out, err := req.proposeCommand(ctx, c)
	// If the API key is revoked while an acquire is waiting, the acquire is canceled, and the node releases the lock if
	// it was granted in the meantime. Do not report the result: it may show a lock that the client no longer holds.
	if req.params.wait > 0 && req.apiKeyRevoked() {
		return out, req.keyRevokedProblem()
	}
	p := req.resultToProblem(&out, err)
	if p == nil {
		req.setIndexHeader(out.Index)
	}
	return out, p
}

// authorizeCommand returns a problem if the caller's API key does not have the verb that the command needs. This check
// is independent of the verbs that the route requires. On success, it sets req.commandProposed and creates the
// command's audit entry.
//
// It must be called before every command that is passed to the node.
func (req *request) authorizeCommand(c *lease.Command) *problem {
	needs := needsWrite
	if c.Op == lease.OpConfigure || c.Op == lease.OpForgetRounds || c.Op == lease.OpRestore || c.Op == lease.OpTransfer ||
		c.Op == lease.OpForceRelease && c.Lease == "" {
		needs = needsAdmin
	}
	if p := req.requireVerb(needs); p != nil {
		return p
	}
	if c.Op == lease.OpRelease || c.Op == lease.OpForceRelease || c.Op == lease.OpRevokeLease {
		c.APIKeyPrefixes = req.key.Prefixes() // the state machine checks the names that are not in the request
	}
	req.pendingAudit = req.newAuditEntry(c)
	req.commandProposed = true
	req.proposedLeaseID = c.Lease
	return nil
}

// proposeCommand authorizes a command, passes it to the node, waits for the result and writes it to the audit log.
func (req *request) proposeCommand(ctx context.Context, c lease.Command) (out locks.TimedResult, err error) {
	if p := req.authorizeCommand(&c); p != nil {
		return locks.TimedResult{}, &raftnode.Error{Code: p.code, Detail: p.detail}
	}
	switch {
	case c.Op == lease.OpAcquire && c.Kind == lease.KindLock:
		out, err = req.api.node.AcquireUntil(ctx, c, req.params.wait, nil)
	case c.Op == lease.OpRenew && req.params.wait > 0:
		out, err = req.api.node.RenewCampaignUntilChange(ctx, c, req.params.wait)
	case c.Op == lease.OpForceRelease || c.ForceRelease:
		// Only the result names all locks that were freed, so a caller must not keep it from the audit log by disconnecting.
		detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), RequestTimeout)
		defer cancel()
		out, err = req.api.node.Do(detached, c)
	default:
		out, err = req.api.node.Do(ctx, c)
	}
	req.pendingAudit.logResult(&out, err)
	if c.Op == lease.OpForceRelease && err == nil && out.Code == lease.OK {
		req.api.log.Info("grant force-released", resourceAttr(&c, &out.Result),
			"owner", out.Owner, "fencing_token", uint64(out.Token),
			"message", c.Message, "immediate", c.FreeImmediately, "key", req.key.Name)
	}
	return out, err
}

// resultToProblem converts an error from the node, or a rejection by the state machine, to a problem. It returns nil
// on success. The problem points to a copy of the result, so that out does not escape to the heap.
func (req *request) resultToProblem(out *locks.TimedResult, err error) *problem {
	switch {
	case err != nil:
		return req.errToProblem(err)
	case out.Code != lease.OK:
		result := out.Result
		return &problem{
			code:      out.Code,
			param:     out.InvalidParam,
			result:    &result,
			lockNames: req.params.lockNames,
		}
	}
	return nil
}

// executeQuery runs a query. If the request has an index parameter, it blocks until there is a change. A rejection is
// returned as a problem.
func (req *request) executeQuery(query lease.Query) (lease.QueryResult, *problem) {
	var result lease.QueryResult
	var info locks.ReadInfo
	var err error
	if req.params.given.has(paramIndex) {
		watch, p := req.takeSlot(req.api.budgets.watches)
		if p != nil {
			return result, p
		}
		defer watch.Release()
		ctx, cancel := req.newTimeoutContext()
		defer cancel()
		result, info, err = req.blockingQuery(ctx, query,
			req.params.consistency, req.params.blockingQueryIndex, req.params.wait)
	} else {
		result, info, err = req.query(req.httpReq.Context(), query, req.params.consistency)
	}
	if err != nil {
		return result, req.errToProblem(err)
	}
	if req.params.wait > 0 && req.apiKeyRevoked() { // a local read returns no error when it is canceled
		return result, req.keyRevokedProblem()
	}
	req.setReadHeaders(info)
	if result.Code == lease.OK {
		return result, nil
	}
	rejection := cmp.Or(result.Lease, &lease.Result{Code: result.Code})
	rejection.Index = result.Index
	if result.Resource != nil {
		rejection.Holders = result.Resource.Holders
	}
	return result, &problem{code: result.Code, result: rejection}
}

// setReadHeaders sets the index header and, for a local read, the staleness header. If it is called for several reads
// of one request, the headers report the index of the first read and the highest staleness of any read.
func (req *request) setReadHeaders(info locks.ReadInfo) {
	h := req.ginCtx.Writer.Header()
	if _, set := h[indexHeader]; !set {
		req.setIndexHeader(info.Index)
	}
	if req.params.consistency == locks.Local {
		req.worstReadStaleness = max(req.worstReadStaleness, info.Staleness)
		h[stalenessHeader] = []string{strconv.FormatInt(req.worstReadStaleness.Milliseconds(), 10)}
	}
}

// keyRevokedProblem returns the problem for a blocking request whose API key was revoked or changed, or whose
// client certificate became stale.
func (req *request) keyRevokedProblem() *problem {
	if errors.Is(context.Cause(req.key.Context), keys.ErrCertificateStale) {
		return req.problemOrOutcomeUnknown(api.CodeStaleConnection)
	}
	p := req.problemOrOutcomeUnknown(api.CodeUnauthenticated)
	p.detail = "the API key expired, was removed, or had its permissions changed while the request was waiting"
	return p
}

func (req *request) errToProblem(err error) *problem {
	switch {
	case req.httpReq.Context().Err() != nil:
		return &problem{code: codeClientGone}
	case req.params.wait > 0 && req.apiKeyRevoked():
		return req.keyRevokedProblem()
	}
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	if e, ok := errors.AsType[*raftnode.Error](err); ok {
		if e.Code == raftnode.CodeOverloaded {
			req.api.recorder.RecordBudgetRejection(cmp.Or(e.Budget, raftLeaderBudget), req.caller.KeyName())
		}
		if _, known := errorCodeTable[e.Code]; known {
			p := &problem{code: e.Code, detail: e.Detail}
			if e.Code == raftnode.CodeOutcomeUnknown {
				p.leaseToRetryWith = req.proposedLeaseID
			}
			return p
		}
	}
	req.api.log.Error("request failed with unexpected error", "op", req.route.operationID, "err", err)
	if errors.Is(err, context.DeadlineExceeded) {
		return req.problemOrOutcomeUnknown(raftnode.CodeNoQuorum)
	}
	return req.problemOrOutcomeUnknown(api.CodeInternal)
}

// The size of a result is not known before it is read, and reserving the maximum for every read would allow only a few
// at a time. Each query therefore says how much its request has reserved. If the result is larger, the state machine
// leaves it out, and the request starts over with a larger reservation.

// readSize is one step of that escalation.
type readSize struct {
	resultBytes   int // limit on the total [lease.QueryResult.Size]
	reservedBytes int // also covers the copies that are made while a result is decoded and encoded
}

var (
	smallRead  = readSize{lease.SmallResultBytes, 0}           // covered by the request slot
	mediumRead = readSize{64 << 10, 256 << 10}                 // fits any value
	largeRead  = readSize{lease.MaxPageBytes * 5 / 4, 4 << 20} // fits any single query
	// hugeRead is for lists that consist of several queries. They enforce their own limits.
	hugeRead = readSize{1 << 30, consul.MaxListBytes}

	readSizes = []readSize{smallRead, mediumRead, largeRead, hugeRead}
)

// errResultTooLarge means that the results of a read exceed its reservation.
var errResultTooLarge = errors.New("the result exceeds the reserved memory")

// read calls run, which reads the data for one response with the given function and returns its errors. run may be called
// several times, and must start over each time. The memory stays reserved until the response is encoded or the
// request reads again.
func (req *request) read(ctx context.Context, run func(locks.QueryFunc) error) error {
	reads := req.api.budgets.reads
	req.building.Release()
	sizes := readSizes
	// While memory is plentiful, start with a large reservation, which saves a large read two round trips.
	if reads.Used() < reads.Limit()/2 {
		if req.building = reads.TryReserve(req.caller, largeRead.reservedBytes); req.building != nil {
			sizes = sizes[slices.Index(sizes, largeRead):]
		}
	}
	for _, size := range sizes {
		if size != smallRead && req.building.Budget() == nil {
			var p *problem
			if req.building, p = req.reserve(ctx, reads, size.reservedBytes); p != nil {
				return p
			}
		}
		if err := req.readAtMost(size.resultBytes, run); !errors.Is(err, errResultTooLarge) {
			return err
		}
		req.building.Release()
	}
	return errResultTooLarge
}

// readAtMost calls run once. Its queries fail with errResultTooLarge once their results exceed maxBytes in total.
func (req *request) readAtMost(maxBytes int, run func(locks.QueryFunc) error) error {
	return run(func(ctx context.Context, q lease.Query, c locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
		ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
		defer cancel()
		q.MaxBytes = max(1, maxBytes)
		result, info, err := req.api.node.Query(ctx, q, c)
		size := result.Size()
		if result.TooLarge || size > q.MaxBytes {
			return lease.QueryResult{}, info, errResultTooLarge
		}
		maxBytes -= size
		if size > mediumRead.resultBytes {
			req.api.garbage.CollectIfNeeded()
		}
		return result, info, err
	})
}

// query is [request.read] for a single query.
func (req *request) query(ctx context.Context, q lease.Query, c locks.Consistency) (
	result lease.QueryResult, info locks.ReadInfo, err error) {
	err = req.read(ctx, func(query locks.QueryFunc) error {
		result, info, err = query(ctx, q, c)
		return err
	})
	return result, info, err
}

// blockingQuery is like [request.query], but first waits for a change; see [locks.Service.BlockingQuery]. It reserves no
// memory while it waits.
func (req *request) blockingQuery(ctx context.Context, q lease.Query, c locks.Consistency, after uint64,
	wait time.Duration) (lease.QueryResult, locks.ReadInfo, error) {
	req.building.Release()
	q.MaxBytes = smallRead.resultBytes
	result, info, err := req.api.node.BlockingQuery(ctx, q, c, after, wait)
	if result.TooLarge {
		return req.query(ctx, q, c)
	}
	return result, info, err
}

// queryPage returns one page of a list of resources. If the caller's API key is limited to some prefixes, the page is
// assembled from one query for each range of names that the key may see.
func (req *request) queryPage(query lease.Query) (page lease.QueryResult, p *problem) {
	spans, p := req.visibleNameRanges(req.params.prefix)
	if p != nil {
		return page, p
	}
	err := req.read(req.httpReq.Context(), func(run locks.QueryFunc) (err error) {
		page, err = req.assemblePage(run, query, spans)
		return err
	})
	if err != nil {
		return page, req.errToProblem(err)
	}
	return page, nil
}

func (req *request) assemblePage(run locks.QueryFunc, query lease.Query, spans []keys.NameRange) (lease.QueryResult, error) {
	var page lease.QueryResult
	limit := cmp.Or(req.params.pageSize, lease.DefaultListLimit)
	bytesLeft := lease.MaxPageBytes
	for _, span := range spans {
		query.Type = lease.QueryList
		query.StartAfter = req.params.afterName
		query.PageSize = limit - len(page.Resources)
		if !restrictQueryToRange(&query, span) {
			continue
		}
		if len(page.Resources) == limit || bytesLeft < 0 {
			page.NextPageCursor = page.Resources[len(page.Resources)-1].Name // later ranges may contain more names
			break
		}
		result, info, err := run(req.httpReq.Context(), query, req.params.consistency)
		if err != nil {
			return lease.QueryResult{}, err
		}
		req.setReadHeaders(info)
		if result.Code != lease.OK {
			return lease.QueryResult{}, &problem{code: result.Code}
		}
		page.LastToken = max(page.LastToken, result.LastToken)
		for i := range result.Resources {
			if in := &result.Resources[i]; !span.Exact || in.Name == span.Prefix {
				page.Resources = append(page.Resources, *in)
				bytesLeft -= in.Size()
			}
		}
		if result.NextPageCursor != "" && !span.Exact {
			page.NextPageCursor = result.NextPageCursor
			break
		}
	}
	return page, nil
}

// restrictQueryToRange limits query to a range of names. It returns false if the whole range precedes query.StartAfter.
func restrictQueryToRange(query *lease.Query, span keys.NameRange) bool {
	query.Prefix = span.Prefix
	if span.Exact {
		query.PageSize = 1
	}
	if query.StartAfter < span.Prefix {
		query.StartAfter = "" // the whole range follows the cursor
		return true
	}
	return !span.Exact && strings.HasPrefix(query.StartAfter, span.Prefix)
}
