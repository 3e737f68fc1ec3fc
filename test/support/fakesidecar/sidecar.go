// Package fakesidecar has a sidecar for tests of packages that use the Go client. It runs in fake
// time, and answers nothing by itself.
package fakesidecar

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/client"
)

// Sidecar hands each request to the test. It has no pipeline, so the client makes plain calls. It
// is the transport of its clients.
type Sidecar struct {
	t     *testing.T
	calls chan *Call
	Down  atomic.Bool // nobody listens
	over  atomic.Bool // the test is over: each lease has ended
}

// Call is a request that the test has to answer.
type Call struct {
	What    string     // method and path
	Values  url.Values // of the query and the body
	Lease   string
	request *http.Request
	answers chan *http.Response
	stream  *io.PipeWriter
}

// Run runs a test in fake time. Its work in the background has a minute to end.
func Run(t *testing.T, f func(t *testing.T, s *Sidecar)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &Sidecar{t: t, calls: make(chan *Call, 100)}
		f(t, s)
		s.over.Store(true)
		s.Down.Store(false)
		for len(s.calls) > 0 {
			(<-s.calls).Refuse(http.StatusGone, "lease_ended")
		}
		time.Sleep(time.Minute)
	})
}

// Client returns a client of the sidecar.
func (s *Sidecar) Client(options ...client.Option) *client.Client {
	s.t.Helper()
	c, err := client.New("", append([]client.Option{client.WithTransport(s)}, options...)...)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

var errRefused = errors.New("connection refused by the test")

// RoundTrip implements [http.RoundTripper].
func (s *Sidecar) RoundTrip(r *http.Request) (*http.Response, error) {
	if s.Down.Load() {
		return nil, &net.OpError{Op: "dial", Net: "test", Err: errRefused}
	}
	c := &Call{What: r.Method + " " + r.URL.Path, Values: r.URL.Query(), Lease: r.Header.Get("Sidelock-Lease"),
		request: r, answers: make(chan *http.Response, 1)}
	switch {
	case r.URL.Path == "/v1/pipeline":
		_ = r.Body.Close()
		c.refuse(http.StatusNotFound, "not_found")
	case s.over.Load():
		c.refuse(http.StatusGone, "lease_ended")
	default:
		if r.Body != nil {
			text, _ := io.ReadAll(r.Body)
			form, _ := url.ParseQuery(string(text))
			for name, values := range form {
				c.Values[name] = values
			}
		}
		s.calls <- c
	}
	select {
	case resp := <-c.answers:
		if resp.Request = r; c.stream != nil {
			context.AfterFunc(r.Context(), func() { _ = c.stream.CloseWithError(r.Context().Err()) })
		}
		return resp, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// Next returns the next request; what is its method and path.
func (s *Sidecar) Next(what string) *Call {
	s.t.Helper()
	c := s.Any()
	if c.What != what {
		s.t.Fatalf("asked %s, want %s", c.What, what)
	}
	return c
}

// Any returns the next request, whatever it is.
func (s *Sidecar) Any() *Call {
	s.t.Helper()
	select {
	case c := <-s.calls:
		return c
	case <-time.After(time.Hour):
		s.t.Fatal("nobody asked anything")
		return nil
	}
}

// Quiet fails if anything is asked that the test has not taken.
func (s *Sidecar) Quiet() {
	s.t.Helper()
	synctest.Wait()
	select {
	case c := <-s.calls:
		s.t.Fatalf("asked %s, want nothing", c.What)
	default:
	}
}

// Answer ends the request. header has pairs of names and values.
func (c *Call) Answer(status int, body string, header ...string) {
	c.begin(status, io.NopCloser(strings.NewReader(body)), header...)
	synctest.Wait()
}

func (c *Call) begin(status int, body io.ReadCloser, header ...string) {
	h := http.Header{"Content-Type": {"application/json"}}
	if status >= http.StatusMultipleChoices {
		h.Set("Content-Type", "application/problem+json")
	}
	for i := 0; i+1 < len(header); i += 2 {
		h.Set(header[i], header[i+1])
	}
	c.answers <- &http.Response{StatusCode: status, Header: h, Body: body}
}

// Refuse ends the request with a problem document; more are further members.
func (c *Call) Refuse(status int, code string, more ...string) {
	c.refuse(status, code, more...)
	synctest.Wait()
}

func (c *Call) refuse(status int, code string, more ...string) {
	members := append([]string{fmt.Sprintf(`"code":%q,"title":"a title","detail":"a detail","status":%d`, code, status)}, more...)
	c.begin(status, io.NopCloser(strings.NewReader("{"+strings.Join(members, ",")+"}")))
}

// Grant answers that a lock is held, or an election led, for 15 s.
func (c *Call) Grant(token int) {
	state := "held"
	if strings.Contains(c.What, "/elections/") {
		state = "leading"
	}
	c.Answer(http.StatusOK, fmt.Sprintf(`{"name":"x","state":%q,"lease":%q,"token":%d,"ttl_ms":15000,"valid_for_ms":15000}`, state,
		c.Lease, token))
}

// Standby answers that others lead an election.
func (c *Call) Standby() {
	c.Answer(http.StatusOK, fmt.Sprintf(
		`{"name":"x","state":"standby","lease":%q,"ttl_ms":15000,"valid_for_ms":15000,"position":1}`, c.Lease))
}

// Released answers that a name is released.
func (c *Call) Released() { c.Answer(http.StatusOK, `{"name":"x","state":"released"}`) }

// Say sends lines of a stream.
func (c *Call) Say(lines ...string) {
	if c.stream == nil {
		var body *io.PipeReader
		body, c.stream = io.Pipe()
		c.begin(http.StatusOK, body, "Content-Type", "application/x-ndjson")
	}
	for _, line := range lines {
		_, _ = io.WriteString(c.stream, line+"\n")
	}
	synctest.Wait()
}

// Gone reports whether the client has hung up.
func (c *Call) Gone() bool {
	synctest.Wait()
	return c.request.Context().Err() != nil
}

// Break breaks a stream.
func (c *Call) Break() {
	_ = c.stream.CloseWithError(io.ErrUnexpectedEOF)
	synctest.Wait()
}
