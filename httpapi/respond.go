package httpapi

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/raftnode"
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
	q.room.leave() // from here on, a slow client delays the answer, and can be cut off
	w := q.gin.Writer
	h := w.Header()
	h["Content-Type"] = contentType
	if _, named := h[nodeHeader]; named {
		if _, indexed := h[indexHeader]; !indexed {
			q.index(q.api.node.Status().StateIndex)
		}
	}
	if len(q.out.b) > LargeAnswerBytes {
		h["Content-Length"] = []string{strconv.Itoa(len(q.out.b))}
		w.WriteHeader(status)
		_ = q.write(q.out.b, LargeAnswerWrite)
		return
	}
	w.WriteHeader(status)
	_, _ = w.Write(q.out.b) // fails only if the client has disconnected
}

// write sends b, and logs a failure. It fails if the client does not receive b in time.
func (q *call) write(b []byte, within time.Duration) error {
	if len(b) > LargeAnswerBytes {
		ctx := q.r.Context()
		defer q.api.answers.take(len(b), func() { disconnect(ctx) }).leave()
	}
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
