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

// call is one request during its handling.
type call struct {
	api   *API
	route *route
	gin   *gin.Context
	r     *http.Request
	v     values
	body  []byte // if the handler decodes it
	out   encoder

	// proposed is true once a command was passed to the node. From then on, an internal failure is
	// an unknown outcome.
	proposed bool
	lease    lease.ID     // lease of that command
	audit    *auditEntry  // of that command
	auditLog *slog.Logger // has the attributes of the caller; nil without an audit log

	access
	name    string    // the name in the path, if any
	relayed bool      // the caller is an agent, on behalf of its client
	start   time.Time // arrival of the request

	caller    admission.Caller
	ticket    admission.Ticket // in the Requests limiter or, for a line of a pipeline, in Running
	overLimit bool             // the Requests limiter was full
	took      time.Duration    // time until a stream began; 0: not a stream

	room *admission.Reservation // for a list until it is sent, or a value until it is stored; nil: none

	staleness time.Duration // greatest staleness of the local reads for this answer
}

func (a *API) serve(r *route, d listenerPolicy) gin.HandlerFunc {
	return func(c *gin.Context) {
		q := &call{
			api: a, route: r, gin: c, r: c.Request, start: time.Now(),
			access: access{keyed: d.keys != nil, key: keys.Unrestricted, admin: d.admin},
		}
		code := q.run(&d)
		q.working(false) // net/http may still wait for a client that does not read the end of its answer
		if q.took == 0 {
			q.took = time.Since(q.start)
		}
		q.ticket.Release()
		q.room.Release()
		a.recorder.Request(r.op, label(code), q.took.Seconds())
	}
}

// run handles the request and returns the code of the answer.
func (q *call) run(d *listenerPolicy) (code lease.Code) {
	defer func() {
		if cause := recover(); cause != nil {
			code = q.panicked(cause)
		}
	}()
	h := q.gin.Writer.Header()
	h["Cache-Control"] = noStore
	h["X-Content-Type-Options"] = noSniff
	if q.route.is(lines) {
		h["Connection"] = []string{"close"} // otherwise a refusal would wait for the end of the body
	}
	p := q.admit(d)
	if p == nil && !q.route.is(lax) {
		p = q.readParams(d)
	}
	if p == nil {
		p = q.checkPath()
	}
	if p == nil {
		if !q.keyed || q.route.needs != open { // otherwise the caller may be anybody
			q.working(true)
		}
		p = q.route.handle(q)
	}
	if p == nil {
		return lease.OK
	}
	name, _ := q.route.dialect().name(q.gin.Params)
	q.auditRefusal(q.route.op, name, p)
	q.refuse(p)
	return p.code
}

// admit runs the checks that do not need the parameters: origin, API key and limits.
func (q *call) admit(d *listenerPolicy) (p *problem) {
	if d.check != nil {
		if p = d.check(q.r); p != nil {
			return p
		}
	}
	if q.keyed && q.route.needs != open {
		if p = q.authorise(d.keys); p != nil {
			return p
		}
	}
	q.gin.Writer.Header()[nodeHeader] = q.api.nodeName
	if d.peers {
		q.relayed, q.caller, q.key = true, q.identify(q.r), keys.Scoped(q.r.Header[scopeHeader])
	}
	if d.bounded {
		q.caller = q.identify(q.r)
	}
	if q.api.config.Audit != nil {
		q.auditLog = q.api.config.Audit.With(q.describeCaller()...)
	}
	return nil
}

// count counts the request in the Requests limiter. Call it when the whole request has arrived: a client
// that goes no further must not keep others out.
func (q *call) count() *problem {
	var withinLimit bool
	q.ticket, withinLimit = q.api.limits.Requests.Force(q.caller)
	if q.overLimit = !withinLimit; q.overLimit && !q.route.always() {
		q.gin.Writer.Header().Set("Connection", "close")
		return &problem{code: api.SidecarFull}
	}
	return nil
}

// reserve reserves memory for a list before it is built. It returns a problem if none becomes
// available within [admission.ReserveTimeout].
func (q *call) reserve() *problem {
	ctx := q.r.Context()
	if q.room = q.api.limits.Lists.Reserve(ctx, expectedAnswer, nil); q.room == nil || !q.api.limits.AwaitMemory(ctx) {
		return &problem{code: raftnode.Overloaded,
			detail: "nothing happened; this sidecar builds as many lists as its memory allows; try again a little later"}
	}
	return nil
}

// acquireSlot takes a slot of a limiter for the caller, or returns a problem with the given detail.
func (q *call) acquireSlot(l *admission.Limiter, detail string) (admission.Ticket, *problem) {
	ticket, ok := l.Acquire(q.caller)
	if !ok {
		return ticket, &problem{code: api.SidecarFull, detail: detail}
	}
	return ticket, nil
}

// tooManyWatches is the detail for an event stream or a blocking query above the Watches limiter.
const tooManyWatches = "this sidecar, or this caller's share of it, has no room for another event stream or long poll; " +
	"close some, or ask another sidecar"

// readParams reads and checks the parameters, and starts to watch the client of a waiting request.
func (q *call) readParams(d *listenerPolicy) *problem {
	if q.route.is(lines) { // the handler reads the body
		if p := decode(q.r, nil, 0, &q.v); p != nil || !d.bounded {
			return p
		}
		return q.count()
	}
	body, p := q.readBody()
	if p == nil && d.bounded {
		p = q.count()
	}
	if p != nil {
		return p
	}
	if p = q.route.dialect().decode(q, body); p != nil {
		return p
	}
	if p = q.api.checkLevel(q.route.op, q.v.given); p != nil {
		return p
	}
	if q.overLimit {
		q.v.wait = min(q.v.wait, waitReserved)
	}
	if q.v.wait > 0 {
		q.watchHangUp()
	}
	if q.route.is(fresh) && !q.v.given.has(pLease) && q.api.node.Draining() {
		return &problem{code: raftnode.Draining}
	}
	return nil
}

func (q *call) checkPath() *problem {
	if q.route.op == opOther {
		return nil // gin may leave parameters of a route that matches only partly
	}
	var f *lease.Fault
	if name, given := q.gin.Params.Get("name"); given {
		q.name, f = name, lease.ValidName(name)
	} else if id, given := q.gin.Params.Get("lease"); given {
		q.v.lease, f = lease.ID(id), validLeaseID(lease.ID(id))
	}
	if f != nil {
		return &problem{code: f.Code, param: f.Param, detail: f.Detail}
	}
	if token, given := q.gin.Params.Get("token"); given {
		return q.v.set(pToken, token)
	}
	return nil
}

// panicked returns an error to the client after a panic of a handler.
func (q *call) panicked(cause any) lease.Code {
	if cause == http.ErrAbortHandler {
		panic(cause)
	}
	q.api.log.Error("a handler panicked", "op", q.route.op, "cause", cause, "stack", string(debug.Stack()))
	p := q.failure(api.Internal)
	if !q.gin.Writer.Written() {
		q.refuse(p)
	}
	return p.code
}

// failure returns a problem with the given code, which says that nothing happened. If a command was
// passed to the node, the outcome is unknown instead.
func (q *call) failure(code lease.Code) *problem {
	if q.proposed {
		return &problem{code: raftnode.OutcomeUnknown, lease: q.lease}
	}
	return &problem{code: code}
}

// context returns a context limited by RequestTimeout plus the requested wait. A waiting request
// also ends when the caller's key is revoked or changed.
func (q *call) context() (context.Context, context.CancelFunc) {
	ctx := q.r.Context()
	if q.v.wait > 0 && q.mayReturn() {
		ctx = locks.CutOff(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout+q.v.wait)
	if q.key == keys.Unrestricted || q.v.wait == 0 {
		return ctx, cancel
	}
	stop := context.AfterFunc(q.key.Life, cancel)
	return ctx, func() { stop(); cancel() }
}

// do executes a command and returns its result, and sets the header with its index. It returns a
// refusal by the state machine as a problem.
func (q *call) do(c lease.Command) (locks.Outcome, *problem) {
	ctx, cancel := q.context()
	defer cancel()
	out, err := q.propose(ctx, c)
	// As after a disconnect, a grant made in the meantime may have been withdrawn.
	if q.v.wait > 0 && q.keyRevoked() {
		return out, q.revoked()
	}
	p := q.unsettled(&out, err)
	if p == nil {
		q.index(out.Index)
	}
	return out, p
}

// permit must be called before a command is passed to the node. It returns a problem if the caller's
// API key lacks the verb of the command, whatever the route requires.
func (q *call) permit(c *lease.Command) *problem {
	needs := write
	if c.Op == lease.OpConfigure || c.Op == lease.OpForceRelease && c.Lease == "" {
		needs = admin
	}
	if p := q.lacks(needs); p != nil {
		return p
	}
	q.proposed, q.lease, q.audit = true, c.Lease, q.newAuditEntry(c)
	return nil
}

func (q *call) propose(ctx context.Context, c lease.Command) (out locks.Outcome, err error) {
	if p := q.permit(&c); p != nil {
		return locks.Outcome{}, &raftnode.Error{Code: p.code, Detail: p.detail}
	}
	switch {
	case c.Op == lease.OpAcquire && c.Space == lease.Locks:
		out, err = q.api.node.AcquireUntil(ctx, c, q.v.wait, nil)
	case c.Op == lease.OpRenew && q.v.wait > 0:
		out, err = q.api.node.RenewUntilChange(ctx, c, q.v.wait)
	default:
		out, err = q.api.node.Do(ctx, c)
	}
	q.audit.record(&out, err)
	if c.Op == lease.OpForceRelease && err == nil && out.Code == lease.OK {
		q.api.log.Info("forced release", kindOf(c.Space).name, c.Name, "owner", out.Owner, "fencing_token", uint64(out.Token),
			"reason", c.Why, "immediate", c.Immediate, "key", q.key.Name)
	}
	return out, err
}

// unsettled returns a problem for an error or a refusal, and nil for a success. It copies a
// refusal, so that out is not allocated.
func (q *call) unsettled(out *locks.Outcome, err error) *problem {
	switch {
	case err != nil:
		return q.failed(err)
	case out.Code != lease.OK:
		result := out.Result
		return &problem{code: out.Code, param: out.Param, result: &result, names: q.v.names}
	}
	return nil
}

// query executes a query. With an index it waits for a change. It returns a refusal as a problem.
func (q *call) query(ask lease.Query) (lease.Answer, *problem) {
	ctx, cancel := q.context()
	defer cancel()
	var answer lease.Answer
	var info locks.ReadInfo
	var err error
	if q.v.given.has(pIndex) {
		watch, p := q.acquireSlot(q.api.limits.Watches, tooManyWatches)
		if p != nil {
			return answer, p
		}
		defer watch.Release()
		answer, info, err = q.api.node.QueryChange(ctx, ask, q.v.consistency, q.v.index, q.v.wait)
	} else {
		answer, info, err = q.api.node.Query(ctx, ask, q.v.consistency)
	}
	if err != nil {
		return answer, q.failed(err)
	}
	if q.v.wait > 0 && q.keyRevoked() { // a local read does not report why the wait ended
		return answer, q.revoked()
	}
	q.readAt(info)
	if answer.Code == lease.OK {
		return answer, nil
	}
	refusal := cmp.Or(answer.Lease, &lease.Result{Code: answer.Code})
	refusal.Index = answer.Index
	if answer.Info != nil {
		refusal.Holders = answer.Info.Holders
	}
	return answer, &problem{code: answer.Code, result: refusal}
}

// readAt sets the headers with the index of a read and, for a local read, its staleness. If an
// answer needs several reads, the index is that of the first one, and the staleness is the
// greatest.
func (q *call) readAt(info locks.ReadInfo) {
	h := q.gin.Writer.Header()
	if _, set := h[indexHeader]; !set {
		q.index(info.Index)
	}
	if q.v.consistency == locks.Local {
		q.staleness = max(q.staleness, info.Staleness)
		h[stalenessHeader] = []string{strconv.FormatInt(q.staleness.Milliseconds(), 10)}
	}
}

// revoked returns the problem for a waiting request whose API key was revoked or changed.
func (q *call) revoked() *problem {
	p := q.failure(api.Unauthenticated)
	p.detail = "the API key of this request expired, was removed, or given other rights, while it waited"
	return p
}

func (q *call) failed(err error) *problem {
	switch {
	case q.r.Context().Err() != nil:
		return &problem{code: clientGone}
	case q.v.wait > 0 && q.keyRevoked():
		return q.revoked()
	}
	if e, ok := errors.AsType[*raftnode.Error](err); ok {
		if _, known := classes[e.Code]; known {
			p := &problem{code: e.Code, detail: e.Detail}
			if e.Code == raftnode.OutcomeUnknown {
				p.lease = q.lease
			}
			return p
		}
	}
	q.api.log.Error("the node failed in an unexpected way", "op", q.route.op, "err", err)
	if errors.Is(err, context.DeadlineExceeded) {
		return q.failure(raftnode.NoQuorum)
	}
	return q.failure(api.Internal)
}
