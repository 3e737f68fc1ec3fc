package httpapi

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

const (
	leaseHeader     = "Sidelock-Lease"
	indexHeader     = "Sidelock-Index"
	nodeHeader      = "Sidelock-Node"
	stalenessHeader = "Sidelock-Staleness-Ms"
)

// Header values that are shared by many responses.
var (
	typeJSON        = []string{"application/json"}
	typeProblem     = []string{"application/problem+json"}
	typeText        = []string{"text/plain; charset=utf-8"}
	typeBytes       = []string{"application/octet-stream"}
	noStore         = []string{"no-store"}
	noSniff         = []string{"nosniff"}
	bearerChallenge = []string{`Bearer realm="sidelock"`}
)

func (req *request) setIndex(index uint64) {
	req.gin.Writer.Header()[indexHeader] = []string{strconv.FormatUint(index, 10)}
}

func (req *request) reject(p *problem) {
	if p.code == clientGone { // the client may still be reading if it closed only its sending side
		if p = req.abortProblem(raftnode.NoLeader); !req.proposed {
			p.detail = "request was canceled because the client closed its side of the connection"
		}
	}
	c, known := codeInfos[p.code]
	if !known {
		req.api.log.Error("no HTTP status defined for error code", "op", req.route.op, "code", string(p.code))
		p = req.abortProblem(api.CodeInternal)
		c = codeInfos[p.code]
	}
	h := req.gin.Writer.Header()
	switch p.code {
	case api.CodeUnauthenticated:
		h["Www-Authenticate"] = bearerChallenge
		h["Connection"] = []string{"close"} // do not spend time on anything else that the caller has sent
	case api.CodeForbidden:
		req.api.log.Debug("rejected unauthorized request", "op", req.route.op, "key", req.key.Name,
			"from", req.httpReq.RemoteAddr)
	}
	if s := p.retryAfter(c.status); s > 0 {
		h["Retry-After"] = []string{strconv.FormatInt(s, 10)}
	}
	if p.result != nil {
		req.setIndex(p.result.Index)
	}
	req.out.b = req.out.b[:0]
	req.route.dialect().sendError(req, p, c)
}

func (req *request) sendProblem(p *problem, c codeInfo) {
	req.out.encode(p.toAPI(c))
	req.send(c.status, typeProblem)
}

// reply sends a value of package api as JSON.
func (req *request) reply(body any) *problem {
	req.out.encode(body)
	return req.sendJSON(http.StatusOK)
}

func (req *request) sendJSON(status int) *problem {
	req.send(status, typeJSON)
	return nil
}

func (req *request) send(status int, contentType []string) {
	req.setActive(false)
	// Count the response before giving up the reservation under which it was built. Otherwise any
	// number of responses could be in memory between the two steps.
	defer req.countInFlight(req.out.b).Release()
	req.reservation.Release()
	w := req.gin.Writer
	h := w.Header()
	h["Content-Type"] = contentType
	if _, named := h[nodeHeader]; named {
		if _, indexed := h[indexHeader]; !indexed {
			req.setIndex(req.api.node.Index())
		}
	}
	if len(req.out.b) > LargeResponseBytes {
		h["Content-Length"] = []string{strconv.Itoa(len(req.out.b))}
		w.WriteHeader(status)
		_ = req.flush(req.out.b, LargeResponseWriteTimeout)
		return
	}
	w.WriteHeader(status)
	_, _ = w.Write(req.out.b) // fails only if the client has disconnected
}

// countInFlight counts a large response or frame against MaxInFlightBytes, which may disconnect the slowest clients.
// It returns nil for a small one. The caller must call Release on the result after the write.
func (req *request) countInFlight(b []byte) *admission.Reservation {
	if len(b) <= LargeResponseBytes {
		return nil
	}
	ctx := req.httpReq.Context()
	return req.api.limits.Responses.Charge(len(b), func() { disconnect(ctx) })
}

// write is like flush, but counts b against MaxInFlightBytes while it is being sent.
func (req *request) write(b []byte, timeout time.Duration) error {
	defer req.countInFlight(b).Release()
	return req.flush(b, timeout)
}

// flush sends b, and logs a failure. It fails if the client does not receive b in time.
func (req *request) flush(b []byte, timeout time.Duration) error {
	control := req.responseController()
	// Writers in tests may not support deadlines, but have no slow clients either.
	if control.SetWriteDeadline(time.Now().Add(timeout)) == nil {
		// The deadline belongs to the connection, so clear it before the next response.
		defer control.SetWriteDeadline(time.Time{})
	}
	_, err := req.gin.Writer.Write(b)
	if err == nil {
		err = control.Flush()
	}
	if err != nil {
		req.api.log.Debug("failed to write response", "op", req.route.op, "from", req.httpReq.RemoteAddr, "err", err)
	}
	return err
}

// responseController returns a controller for the underlying net/http writer. It bypasses gin's writer, whose Flush
// does not return errors.
func (req *request) responseController() *http.ResponseController {
	outer := req.gin.Writer.(interface{ Unwrap() http.ResponseWriter })
	return http.NewResponseController(outer.Unwrap())
}

// jsonBuffer accumulates JSON output. It can encode any type in package api.
type jsonBuffer struct{ b []byte }

// Write implements io.Writer for package json.
func (e *jsonBuffer) Write(b []byte) (int, error) {
	e.b = append(e.b, b...)
	return len(b), nil
}

var jsonOptions = json.JoinOptions(
	json.Deterministic(true),
	jsontext.AllowInvalidUTF8(true), // invalid bytes are replaced, so responses are still valid JSON
	jsontext.AllowDuplicateNames(true),
	json.WithMarshalers(json.MarshalToFunc(func(out *jsontext.Encoder, t time.Time) error {
		return out.WriteToken(jsontext.String(t.UTC().Format("2006-01-02T15:04:05.000Z")))
	})),
)

// take returns the buffered bytes and resets the buffer. A large buffer is not reused, because a stream may stay open
// for days.
func (e *jsonBuffer) take() []byte {
	text := e.b
	if e.b = text[:0]; cap(text) > maxRetainedBufferBytes {
		e.b = nil
	}
	return text
}

// encode appends v, whose type must come from package api, as one line of JSON.
func (e *jsonBuffer) encode(v any) {
	if err := json.MarshalWrite(e, v, jsonOptions); err != nil {
		panic(fmt.Sprintf("httpapi: %T cannot be encoded: %v", v, err)) // unreachable: all fields have plain types
	}
	e.b = append(e.b, '\n')
}

// The remaining functions in this file convert the node's results to the types of package api.

// mapSlice applies fn to each element of list. It never returns nil, because omitzero would drop a nil list from the
// response.
func mapSlice[A, B any](list []A, fn func(*A) B) []B {
	out := make([]B, len(list))
	for i := range list {
		out[i] = fn(&list[i])
	}
	return out
}

// orNull returns nil for the zero value and a pointer to v otherwise.
func orNull[T comparable](v T) *T {
	var zero T
	if v == zero {
		return nil
	}
	return &v
}

func millis(d time.Duration) api.Milliseconds { return api.MillisecondsOf(d) }

func toMetadata(pairs []lease.Pair) map[string]string {
	if len(pairs) == 0 {
		return nil // encoded as {}
	}
	m := make(map[string]string, len(pairs))
	for _, p := range pairs {
		m[p.Key] = p.Value
	}
	return m
}

func toLockGrant(name string, out locks.TimedResult) any {
	return &api.LockGrant{
		Name: name, State: "held", Lease: string(out.Lease), Owner: out.Owner, Token: uint64(out.Token),
		Limit: orNull(int(out.Limit)),
		TTL:   millis(out.TTL), ValidFor: millis(out.ValidFor),
	}
}

func toCandidacy(name string, out locks.TimedResult) any {
	c := &api.Candidacy{
		Name: name, State: "standby", Lease: string(out.Lease), Owner: out.Owner, Value: out.Value,
		Token: orNull(uint64(out.Token)),
		TTL:   millis(out.TTL), ValidFor: millis(out.ValidFor), Position: int(out.Position),
	}
	if out.State == lease.Holding {
		c.State = "leading"
	}
	return c
}

func toForceReleased(name string, out *locks.TimedResult) *api.ForceReleaseResponse {
	return &api.ForceReleaseResponse{Name: name, State: "force_released", Owner: out.Owner, Token: uint64(out.Token),
		FreeIn: millis(out.FreeIn)}
}

func toLeaseGrant(out *locks.TimedResult) *api.LeaseGrant {
	return &api.LeaseGrant{
		Lease: string(out.Lease), Owner: out.Owner, TTL: millis(out.TTL), ValidFor: millis(out.ValidFor),
		Claims: toClaims(out.Claims),
	}
}

func toLease(id lease.ID, info *lease.Result) *api.Lease {
	return &api.Lease{
		Lease: string(id), Explicit: info.Explicit, Owner: info.Owner, TTL: millis(info.TTL),
		ExpiresIn: millis(info.Remaining),
		Metadata:  toMetadata(info.Metadata), Claims: toClaims(info.Claims),
	}
}

func toClaims(list []lease.Claim) (claims api.Claims) {
	for _, p := range list {
		held := api.HeldClaim{Name: p.Name, Token: uint64(p.Token)}
		switch {
		case p.State == lease.Waiting:
			claims.Waiting = append(claims.Waiting, api.PendingClaim{Kind: kindOf(p.Space).name, Name: p.Name, Position: int(p.Position)})
		case p.State != lease.Holding:
		case p.Space == lease.Elections:
			claims.Elections = append(claims.Elections, held)
		default:
			claims.Locks = append(claims.Locks, held)
		}
	}
	return claims
}

// toHolderSummary converts a holder to the short form used in error responses. toHolderDetail adds more fields.
func toHolderSummary(h *lease.Holder) api.Holder {
	return api.Holder{
		Owner: h.Owner, Token: uint64(h.Token), Limit: orNull(int(h.Limit)), HeldFor: heldFor(h),
		ExpiresIn: millis(h.ExpiresIn),
		Metadata:  toMetadata(h.Metadata), EndReason: endReason(h),
	}
}

// heldFor returns the time since the grant by the wall clock, because cluster time stands still while there is no
// Raft leader. Cluster time still serves as a lower bound, because the clocks of two machines may differ.
func heldFor(h *lease.Holder) api.Milliseconds {
	return millis(max(h.Held, time.Since(time.UnixMicro(h.GrantedWall))))
}

func toHolderDetail(h *lease.Holder) api.Holder {
	out := toHolderSummary(h)
	out.GrantInfo = new(toGrantInfo(h))
	return out
}

func toGrantInfo(h *lease.Holder) api.GrantInfo {
	return api.GrantInfo{GrantedAt: time.UnixMicro(h.GrantedWall), LastRenewedAgo: millis(h.LastRenewed), ViaNode: h.Via}
}

// endReason returns why the grant was terminated for a former holder whose claim still blocks the lock. It returns ""
// for an active holder.
func endReason(h *lease.Holder) string {
	if h.EndReason == lease.NotEnded {
		return ""
	}
	return h.EndReason.String()
}

func toLock(info *lease.ResourceInfo) api.Lock {
	l := api.Lock{
		Name: info.Name, State: "free", Limit: orNull(int(info.Limit)), Holders: mapSlice(info.Holders, toHolderDetail),
		Index: info.Index,
		Queue: mapSlice(info.Queue, func(w *lease.Holder) api.Waiter {
			return api.Waiter{Owner: w.Owner, Limit: orNull(int(w.Limit)), Waited: millis(w.Waiting)}
		}),
	}
	if len(info.Holders) > 0 {
		l.State = "held"
	}
	if info.Round != nil {
		l.Round = toRound(info.Round)
	}
	if s := info.Value; s != nil {
		l.ValueInfo = toValueInfo(s.Version, s.Size)
	}
	return l
}

func toRound(r *lease.Round) *api.Round {
	out := &api.Round{Name: r.Name, State: r.State.String(), Attempt: r.Run, Owner: r.Owner, ViaNode: r.Via,
		StartedAt: time.UnixMicro(r.StartedAt), PreviousOwner: r.PreviousOwner}
	finishedAt := time.Now()
	if r.State != lease.Running {
		finishedAt = time.UnixMicro(r.EndedAt)
	}
	out.Duration = millis(finishedAt.Sub(out.StartedAt))
	if r.State == lease.Done || r.State == lease.Failed {
		out.ExitCode = new(int(r.ExitCode))
	}
	if r.NextDue != 0 {
		out.NextRunAt = new(time.UnixMicro(r.NextDue))
	}
	return out
}

// toLockSummary converts a lock to the short form used in lists.
func toLockSummary(info *lease.ResourceInfo) api.Lock {
	l := toLock(info)
	l.Queue, l.HolderCount, l.QueueLength = nil, new(int(info.HolderCount)), new(int(info.QueueLength))
	return l
}

func toElection(info *lease.ResourceInfo) api.Election {
	e := api.Election{Name: info.Name, Index: info.Index, Candidates: mapSlice(info.Queue, toCandidate)}
	if len(info.Holders) > 0 {
		h := &info.Holders[0]
		e.Leader = &api.Leader{
			Owner: h.Owner, Value: h.Value, Token: uint64(h.Token), HeldFor: heldFor(h), ExpiresIn: millis(h.ExpiresIn),
			Metadata: toMetadata(h.Metadata), GrantInfo: toGrantInfo(h), EndReason: endReason(h),
		}
	}
	return e
}

func toCandidate(w *lease.Holder) api.Candidate {
	return api.Candidate{Owner: w.Owner, Value: w.Value, Waited: millis(w.Waiting), Metadata: toMetadata(w.Metadata),
		ViaNode: w.Via}
}

func toElectionSummary(info *lease.ResourceInfo) api.Election {
	e := toElection(info)
	e.Candidates, e.CandidateCount = nil, new(int(info.QueueLength))
	return e
}

func toHistoryEvent(p *lease.Event) api.HistoryEvent {
	at := time.UnixMicro(p.Wall)
	out := api.HistoryEvent{
		Event: p.Kind.String(), Owner: p.Owner, Token: uint64(p.Token), At: at, ViaNode: p.Via, Message: p.Message,
		// Use this sidecar's wall clock, because cluster time stands still while there is no Raft leader.
		Ago:       millis(time.Since(at)),
		ValueInfo: toValueInfo(p.Version, p.Size),
	}
	switch p.Kind {
	case lease.EventGranted:
		out.Waited = new(millis(p.Waited))
	case lease.EventReleased, lease.EventExpired, lease.EventDisconnected, lease.EventForceReleased:
		out.Waited, out.HeldFor, out.LastRenewedAgo = new(millis(p.Waited)), new(millis(p.Held)), new(millis(p.SinceRenewal))
	}
	return out
}
