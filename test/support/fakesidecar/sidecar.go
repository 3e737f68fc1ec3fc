// Package fakesidecar provides a scripted sidecar for testing packages that use the Go client. It runs in fake time,
// and the test supplies every response.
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

// Sidecar is an [http.RoundTripper] that passes each request to the test. It does not support pipelining, so its
// clients fall back to unary requests.
type Sidecar struct {
	t        *testing.T
	calls    chan *Call
	Down     atomic.Bool // if set, connections are refused
	finished atomic.Bool // the test has returned; all leases are reported as ended
}

// Call is a request that awaits a response from the test.
type Call struct {
	What      string     // method and path
	Values    url.Values // query and body parameters
	Lease     string
	request   *http.Request
	responses chan *http.Response
	stream    *io.PipeWriter
}

// Run runs f in a synctest bubble, and then gives background goroutines a minute of fake time to exit.
func Run(t *testing.T, f func(t *testing.T, s *Sidecar)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &Sidecar{t: t, calls: make(chan *Call, 100)}
		f(t, s)
		s.finished.Store(true)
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
		request: r, responses: make(chan *http.Response, 1)}
	switch {
	case r.URL.Path == "/v1/pipeline":
		_ = r.Body.Close()
		c.reject(http.StatusNotFound, "not_found")
	case s.finished.Load():
		c.reject(http.StatusGone, "lease_ended")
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
	case resp := <-c.responses:
		if resp.Request = r; c.stream != nil {
			context.AfterFunc(r.Context(), func() { _ = c.stream.CloseWithError(r.Context().Err()) })
		}
		return resp, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// Next returns the next request, and fails the test unless its method and path equal what.
func (s *Sidecar) Next(what string) *Call {
	s.t.Helper()
	c := s.Any()
	if c.What != what {
		s.t.Fatalf("asked %s, want %s", c.What, what)
	}
	return c
}

// Any returns the next request, regardless of its method and path.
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

// Quiet fails the test if there is a request that the test has not yet received.
func (s *Sidecar) Quiet() {
	s.t.Helper()
	synctest.Wait()
	select {
	case c := <-s.calls:
		s.t.Fatalf("asked %s, want nothing", c.What)
	default:
	}
}

// Answer responds to the request. The header arguments are alternating names and values.
func (c *Call) Answer(status int, body string, header ...string) {
	c.respond(status, io.NopCloser(strings.NewReader(body)), header...)
	synctest.Wait()
}

func (c *Call) respond(status int, body io.ReadCloser, header ...string) {
	h := http.Header{"Content-Type": {"application/json"}}
	if status >= http.StatusMultipleChoices {
		h.Set("Content-Type", "application/problem+json")
	}
	for i := 0; i+1 < len(header); i += 2 {
		h.Set(header[i], header[i+1])
	}
	c.responses <- &http.Response{StatusCode: status, Header: h, Body: body}
}

// Refuse responds with a problem document. The extra arguments are additional JSON members.
func (c *Call) Refuse(status int, code string, extra ...string) {
	c.reject(status, code, extra...)
	synctest.Wait()
}

func (c *Call) reject(status int, code string, extra ...string) {
	members := append([]string{fmt.Sprintf(`"code":%q,"title":"a title","detail":"a detail","status":%d`, code, status)}, extra...)
	c.respond(status, io.NopCloser(strings.NewReader("{"+strings.Join(members, ",")+"}")))
}

// Grant responds that the lock or the leadership is granted for 15 s.
func (c *Call) Grant(token int) {
	state := "held"
	if strings.Contains(c.What, "/elections/") {
		state = "leading"
	}
	c.Answer(http.StatusOK, fmt.Sprintf(`{"name":"x","state":%q,"lease":%q,"token":%d,"ttl_ms":15000,"valid_for_ms":15000}`, state,
		c.Lease, token))
}

// Standby responds that another candidate is the leader of the election.
func (c *Call) Standby() {
	c.Answer(http.StatusOK, fmt.Sprintf(
		`{"name":"x","state":"standby","lease":%q,"ttl_ms":15000,"valid_for_ms":15000,"position":1}`, c.Lease))
}

// Released responds that the resource has been released.
func (c *Call) Released() { c.Answer(http.StatusOK, `{"name":"x","state":"released"}`) }

// Say writes lines to a streaming response, starting the response if necessary.
func (c *Call) Say(lines ...string) {
	if c.stream == nil {
		var body *io.PipeReader
		body, c.stream = io.Pipe()
		c.respond(http.StatusOK, body, "Content-Type", "application/x-ndjson")
	}
	for _, line := range lines {
		_, _ = io.WriteString(c.stream, line+"\n")
	}
	synctest.Wait()
}

// Gone reports whether the client has canceled the request.
func (c *Call) Gone() bool {
	synctest.Wait()
	return c.request.Context().Err() != nil
}

// Break aborts a streaming response with [io.ErrUnexpectedEOF].
func (c *Call) Break() {
	_ = c.stream.CloseWithError(io.ErrUnexpectedEOF)
	synctest.Wait()
}
