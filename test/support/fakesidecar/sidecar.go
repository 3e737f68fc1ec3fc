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
	t            *testing.T
	pending      chan *Request
	Down         atomic.Bool // if set, connections are refused
	testFinished atomic.Bool // the test has returned; every request gets a lease_ended error
}

// Request is a request that awaits a response from the test.
type Request struct {
	Endpoint    string     // method and path
	Params      url.Values // query and body parameters
	Lease       string
	httpRequest *http.Request
	responses   chan *http.Response
	stream      *io.PipeWriter
}

// Run runs f in a synctest bubble, and then gives background goroutines a minute of fake time to exit.
func Run(t *testing.T, f func(t *testing.T, s *Sidecar)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &Sidecar{t: t, pending: make(chan *Request, 100)}
		f(t, s)
		s.testFinished.Store(true)
		s.Down.Store(false)
		for len(s.pending) > 0 {
			(<-s.pending).Reject(http.StatusGone, "lease_ended")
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
	c := &Request{Endpoint: r.Method + " " + r.URL.Path, Params: r.URL.Query(), Lease: r.Header.Get("Sidelock-Lease"),
		httpRequest: r, responses: make(chan *http.Response, 1)}
	switch {
	case r.URL.Path == "/v1/pipeline":
		_ = r.Body.Close()
		c.sendProblem(http.StatusNotFound, "not_found")
	case s.testFinished.Load():
		c.sendProblem(http.StatusGone, "lease_ended")
	default:
		if r.Body != nil {
			text, _ := io.ReadAll(r.Body)
			form, _ := url.ParseQuery(string(text))
			for name, values := range form {
				c.Params[name] = values
			}
		}
		s.pending <- c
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

// Expect returns the next request. It fails the test unless the request has the given method and path, such as "GET
// /v1/cluster".
func (s *Sidecar) Expect(what string) *Request {
	s.t.Helper()
	c := s.NextRequest()
	if c.Endpoint != what {
		s.t.Fatalf("got request %s, want %s", c.Endpoint, what)
	}
	return c
}

// NextRequest returns the next request, regardless of its method and path.
func (s *Sidecar) NextRequest() *Request {
	s.t.Helper()
	select {
	case c := <-s.pending:
		return c
	case <-time.After(time.Hour):
		s.t.Fatal("the client sent no request within an hour")
		return nil
	}
}

// ExpectNoRequest fails the test if there is a request that the test has not yet received.
func (s *Sidecar) ExpectNoRequest() {
	s.t.Helper()
	synctest.Wait()
	select {
	case c := <-s.pending:
		s.t.Fatalf("got request %s, want none", c.Endpoint)
	default:
	}
}

// Respond responds to the request. The header arguments are alternating names and values.
func (c *Request) Respond(status int, body string, header ...string) {
	c.sendResponse(status, io.NopCloser(strings.NewReader(body)), header...)
	synctest.Wait()
}

func (c *Request) sendResponse(status int, body io.ReadCloser, header ...string) {
	h := http.Header{"Content-Type": {"application/json"}}
	if status >= http.StatusMultipleChoices {
		h.Set("Content-Type", "application/problem+json")
	}
	for i := 0; i+1 < len(header); i += 2 {
		h.Set(header[i], header[i+1])
	}
	c.responses <- &http.Response{StatusCode: status, Header: h, Body: body}
}

// Reject responds with a problem document. The extra arguments are additional JSON members.
func (c *Request) Reject(status int, code string, extra ...string) {
	c.sendProblem(status, code, extra...)
	synctest.Wait()
}

func (c *Request) sendProblem(status int, code string, extra ...string) {
	members := append([]string{
		fmt.Sprintf(`"code":%q,"title":"a title","detail":"a detail","status":%d`, code, status),
	}, extra...)
	c.sendResponse(status, io.NopCloser(strings.NewReader("{"+strings.Join(members, ",")+"}")))
}

// RespondGranted responds that the lock or the leadership is granted for 15 s.
func (c *Request) RespondGranted(token int) {
	state := "held"
	if strings.Contains(c.Endpoint, "/elections/") {
		state = "leading"
	}
	c.Respond(http.StatusOK,
		fmt.Sprintf(`{"name":"x","state":%q,"lease":%q,"token":%d,"ttl_ms":15000,"valid_for_ms":15000}`,
			state, c.Lease, token))
}

// RespondStandby responds that another candidate is the leader of the election.
func (c *Request) RespondStandby() {
	c.Respond(http.StatusOK, fmt.Sprintf(
		`{"name":"x","state":"standby","lease":%q,"ttl_ms":15000,"valid_for_ms":15000,"position":1}`, c.Lease))
}

// RespondReleased responds that the resource has been released.
func (c *Request) RespondReleased() { c.Respond(http.StatusOK, `{"name":"x","state":"released"}`) }

// WriteLines writes lines to a streaming response, starting the response if necessary.
func (c *Request) WriteLines(lines ...string) {
	if c.stream == nil {
		var body *io.PipeReader
		body, c.stream = io.Pipe()
		c.sendResponse(http.StatusOK, body, "Content-Type", "application/x-ndjson")
	}
	for _, line := range lines {
		_, _ = io.WriteString(c.stream, line+"\n")
	}
	synctest.Wait()
}

// Canceled reports whether the client has canceled the request.
func (c *Request) Canceled() bool {
	synctest.Wait()
	return c.httpRequest.Context().Err() != nil
}

// AbortStream aborts a streaming response with [io.ErrUnexpectedEOF].
func (c *Request) AbortStream() {
	_ = c.stream.CloseWithError(io.ErrUnexpectedEOF)
	synctest.Wait()
}
