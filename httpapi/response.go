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

// Header values that are the same in many answers.
var (
	typeJSON    = []string{"application/json"}
	typeProblem = []string{"application/problem+json"}
	typeText    = []string{"text/plain; charset=utf-8"}
	typeBytes   = []string{"application/octet-stream"}
	noStore     = []string{"no-store"}
	noSniff     = []string{"nosniff"}
	challenge   = []string{`Bearer realm="sidelock"`}
)

func (q *call) index(index uint64) {
	q.gin.Writer.Header()[indexHeader] = []string{strconv.FormatUint(index, 10)}
}

func (q *call) refuse(p *problem) {
	if p.code == clientGone { // the client may still read, if it has closed only its sending side
		if p = q.failure(raftnode.NoLeader); !q.proposed {
			p.detail = "the caller closed its side of the connection, and the request was given up"
		}
	}
	c, known := classes[p.code]
	if !known {
		q.api.log.Error("a code has no status", "op", q.route.op, "code", string(p.code))
		p = q.failure(api.Internal)
		c = classes[p.code]
	}
	h := q.gin.Writer.Header()
	switch p.code {
	case api.Unauthenticated:
		h["Www-Authenticate"] = challenge
		h["Connection"] = []string{"close"} // what else the caller has sent would only take time
	case api.Forbidden:
		q.api.log.Debug("refused: the caller may not do this", "op", q.route.op, "key", q.key.Name,
			"from", q.r.RemoteAddr)
	}
	if s := p.retryAfter(c.status); s > 0 {
		h["Retry-After"] = []string{strconv.FormatInt(s, 10)}
	}
	if p.result != nil {
		q.index(p.result.Index)
	}
	q.out.b = q.out.b[:0]
	q.route.dialect().refuse(q, p, c)
}

func (q *call) sendProblem(p *problem, c class) {
	q.out.value(p.document(c))
	q.send(c.status, typeProblem)
}

// reply sends a value of package api as JSON.
func (q *call) reply(body any) *problem {
	q.out.value(body)
	return q.answer(http.StatusOK)
}

func (q *call) answer(status int) *problem {
	q.send(status, typeJSON)
	return nil
}

func (q *call) send(status int, contentType []string) {
	q.working(false)
	// Count the response before giving up the reservation under which it was built. Otherwise any
	// number of responses could be in memory between the two steps.
	defer q.countInFlight(q.out.b).Release()
	q.room.Release()
	w := q.gin.Writer
	h := w.Header()
	h["Content-Type"] = contentType
	if _, named := h[nodeHeader]; named {
		if _, indexed := h[indexHeader]; !indexed {
			q.index(q.api.node.Index())
		}
	}
	if len(q.out.b) > LargeAnswerBytes {
		h["Content-Length"] = []string{strconv.Itoa(len(q.out.b))}
		w.WriteHeader(status)
		_ = q.flush(q.out.b, LargeAnswerWrite)
		return
	}
	w.WriteHeader(status)
	_, _ = w.Write(q.out.b) // fails only if the client has disconnected
}

// countInFlight counts a large response or frame against MaxInFlight, which may disconnect the slowest
// clients. It returns nil for a small one. The caller must call Release on the result after the write.
func (q *call) countInFlight(b []byte) *admission.Reservation {
	if len(b) <= LargeAnswerBytes {
		return nil
	}
	ctx := q.r.Context()
	return q.api.limits.Responses.Charge(len(b), func() { disconnect(ctx) })
}

// write is like flush, and counts b against MaxInFlight while it is being sent.
func (q *call) write(b []byte, within time.Duration) error {
	defer q.countInFlight(b).Release()
	return q.flush(b, within)
}

// flush sends b, and logs a failure. It fails if the client does not receive b in time.
func (q *call) flush(b []byte, within time.Duration) error {
	control := q.control()
	// Writers in tests may not support deadlines, but have no slow clients either.
	if control.SetWriteDeadline(time.Now().Add(within)) == nil {
		// The deadline belongs to the connection and would affect the next answer.
		defer control.SetWriteDeadline(time.Time{})
	}
	_, err := q.gin.Writer.Write(b)
	if err == nil {
		err = control.Flush()
	}
	if err != nil {
		q.api.log.Debug("an answer was not taken", "op", q.route.op, "from", q.r.RemoteAddr, "err", err)
	}
	return err
}

// control returns the controls of the connection. They use the writer of net/http, because Flush of
// gin's writer returns no error.
func (q *call) control() *http.ResponseController {
	outer := q.gin.Writer.(interface{ Unwrap() http.ResponseWriter })
	return http.NewResponseController(outer.Unwrap())
}

// encoder appends JSON. It encodes any type of package api.
type encoder struct{ b []byte }

// Write implements io.Writer for package json.
func (e *encoder) Write(b []byte) (int, error) {
	e.b = append(e.b, b...)
	return len(b), nil
}

var encoding = json.JoinOptions(
	json.Deterministic(true),
	jsontext.AllowInvalidUTF8(true), // it is replaced, so that answers are valid JSON
	jsontext.AllowDuplicateNames(true),
	json.WithMarshalers(json.MarshalToFunc(func(out *jsontext.Encoder, t time.Time) error {
		return out.WriteToken(jsontext.String(t.UTC().Format("2006-01-02T15:04:05.000Z")))
	})),
)

// take returns the text and begins a new one. The buffer of a large text is not kept, because a stream may last
// for days.
func (e *encoder) take() []byte {
	text := e.b
	if e.b = text[:0]; cap(text) > maxKeptFrame {
		e.b = nil
	}
	return text
}

// value appends v, a type of package api, as a line of JSON.
func (e *encoder) value(v any) {
	if err := json.MarshalWrite(e, v, encoding); err != nil {
		panic(fmt.Sprintf("httpapi: %T cannot be encoded: %v", v, err)) // all its fields have plain types
	}
	e.b = append(e.b, '\n')
}

// The functions in this file convert the results of the node into the types of package api.

// convert applies one to each element. It never returns nil, because omitzero would omit a nil list
// from the answer.
func convert[A, B any](list []A, one func(*A) B) []B {
	out := make([]B, len(list))
	for i := range list {
		out[i] = one(&list[i])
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

func metadata(pairs []lease.Pair) map[string]string {
	if len(pairs) == 0 {
		return nil // encoded as {}
	}
	m := make(map[string]string, len(pairs))
	for _, p := range pairs {
		m[p.Key] = p.Value
	}
	return m
}

func lockGrant(name string, out locks.Outcome) any {
	return &api.LockGrant{
		Name: name, State: "held", Lease: string(out.Lease), Owner: out.Owner, Token: uint64(out.Token),
		Limit: orNull(int(out.Limit)),
		TTL:   millis(out.TTL), ValidFor: millis(out.ValidFor),
	}
}

func candidacy(name string, out locks.Outcome) any {
	c := &api.Candidacy{
		Name: name, State: "standby", Lease: string(out.Lease), Owner: out.Owner, Value: out.Value,
		Token: orNull(uint64(out.Token)),
		TTL:   millis(out.TTL), ValidFor: millis(out.ValidFor), Position: int(out.Position),
	}
	if out.Standing == lease.Holding {
		c.State = "leading"
	}
	return c
}

func forced(name string, out *locks.Outcome) *api.Forced {
	return &api.Forced{Name: name, State: "forced", Owner: out.Owner, Token: uint64(out.Token),
		FreeIn: millis(out.FreeIn)}
}

func leaseGrant(out *locks.Outcome) *api.LeaseGrant {
	return &api.LeaseGrant{
		Lease: string(out.Lease), Owner: out.Owner, TTL: millis(out.TTL), ValidFor: millis(out.ValidFor),
		Places: places(out.Places),
	}
}

func leaseState(id lease.ID, info *lease.Result) *api.Lease {
	return &api.Lease{
		Lease: string(id), Explicit: info.Explicit, Owner: info.Owner, TTL: millis(info.TTL),
		ExpiresIn: millis(info.Remaining),
		Metadata:  metadata(info.Metadata), Places: places(info.Places),
	}
}

func places(list []lease.Place) (all api.Places) {
	for _, p := range list {
		held := api.Held{Name: p.Name, Token: uint64(p.Token)}
		switch {
		case p.Standing == lease.Waiting:
			all.Waits = append(all.Waits, api.Waits{Kind: kindOf(p.Space).name, Name: p.Name, Position: int(p.Position)})
		case p.Standing != lease.Holding:
		case p.Space == lease.Elections:
			all.Elections = append(all.Elections, held)
		default:
			all.Locks = append(all.Locks, held)
		}
	}
	return all
}

// holderSummary returns a holder as shown in refusals. holderDetail has more fields.
func holderSummary(h *lease.Holder) api.Holder {
	return api.Holder{
		Owner: h.Owner, Token: uint64(h.Token), Limit: orNull(int(h.Limit)), HeldFor: heldFor(h),
		ExpiresIn: millis(h.ExpiresIn),
		Metadata:  metadata(h.Metadata), Ended: ended(h),
	}
}

// heldFor returns the time since the grant by the wall clock. Cluster time stands still without a Raft
// leader. It is the lower bound, because the clocks of two machines may differ.
func heldFor(h *lease.Holder) api.Milliseconds {
	return millis(max(h.Held, time.Since(time.UnixMicro(h.GrantedWall))))
}

func holderDetail(h *lease.Holder) api.Holder {
	out := holderSummary(h)
	out.Provenance = new(provenance(h))
	return out
}

func provenance(h *lease.Holder) api.Provenance {
	return api.Provenance{GrantedAt: time.UnixMicro(h.GrantedWall), LastRenewedAgo: millis(h.LastRenewed), ViaNode: h.Via}
}

// ended returns why the holder's grant ended if its place is still taken, and "" for an active
// holder.
func ended(h *lease.Holder) string {
	if h.Ended == lease.NotEnded {
		return ""
	}
	return h.Ended.String()
}

func lockState(info *lease.Info) api.Lock {
	l := api.Lock{
		Name: info.Name, State: "free", Limit: orNull(int(info.Limit)), Holders: convert(info.Holders, holderDetail),
		Index: info.Index,
		Queue: convert(info.Queue, func(w *lease.Holder) api.Waiter {
			return api.Waiter{Owner: w.Owner, Limit: orNull(int(w.Limit)), Waited: millis(w.Waiting)}
		}),
	}
	if len(info.Holders) > 0 {
		l.State = "held"
	}
	if info.Round != nil {
		l.Round = round(info.Round)
	}
	if s := info.Stored; s != nil {
		l.ValueInfo = valueInfo(s.Version, s.Size)
	}
	return l
}

func round(r *lease.Round) *api.Round {
	out := &api.Round{Name: r.Name, State: r.Outcome.String(), Run: r.Run, Owner: r.Owner, ViaNode: r.Via,
		BeganAt: time.UnixMicro(r.Began), FailedOn: r.Before}
	ended := time.Now()
	if r.Outcome != lease.Running {
		ended = time.UnixMicro(r.Ended)
	}
	out.Took = millis(ended.Sub(out.BeganAt))
	if r.Outcome == lease.Done || r.Outcome == lease.Failed {
		out.Exit = new(int(r.Exit))
	}
	if r.Next != 0 {
		out.NextAt = new(time.UnixMicro(r.Next))
	}
	return out
}

// lockSummary returns a lock as shown in lists.
func lockSummary(info *lease.Info) api.Lock {
	l := lockState(info)
	l.Queue, l.HolderCount, l.QueueLength = nil, new(int(info.HolderCount)), new(int(info.QueueLength))
	return l
}

func electionState(info *lease.Info) api.Election {
	e := api.Election{Name: info.Name, Index: info.Index, Candidates: convert(info.Queue, candidate)}
	if len(info.Holders) > 0 {
		h := &info.Holders[0]
		e.Leader = &api.Leader{
			Owner: h.Owner, Value: h.Value, Token: uint64(h.Token), HeldFor: heldFor(h), ExpiresIn: millis(h.ExpiresIn),
			Metadata: metadata(h.Metadata), Provenance: provenance(h), Ended: ended(h),
		}
	}
	return e
}

func candidate(w *lease.Holder) api.Candidate {
	return api.Candidate{Owner: w.Owner, Value: w.Value, Waited: millis(w.Waiting), Metadata: metadata(w.Metadata),
		ViaNode: w.Via}
}

func electionSummary(info *lease.Info) api.Election {
	e := electionState(info)
	e.Candidates, e.CandidateCount = nil, new(int(info.QueueLength))
	return e
}

func past(p *lease.Event) api.Past {
	at := time.UnixMicro(p.Wall)
	out := api.Past{
		Event: p.Kind.String(), Owner: p.Owner, Token: uint64(p.Token), At: at, ViaNode: p.Via, Why: p.Why,
		// By the wall clock of this sidecar: cluster time stands still without a Raft leader.
		Ago:       millis(time.Since(at)),
		ValueInfo: valueInfo(p.Version, p.Size),
	}
	switch p.Kind {
	case lease.EventGranted:
		out.Waited = new(millis(p.Waited))
	case lease.EventReleased, lease.EventExpired, lease.EventDisconnected, lease.EventForced:
		out.Waited, out.HeldFor, out.LastRenewedAgo = new(millis(p.Waited)), new(millis(p.Held)), new(millis(p.Quiet))
	}
	return out
}
