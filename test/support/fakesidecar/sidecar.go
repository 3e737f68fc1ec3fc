// Package fakesidecar provides a scripted sidecar for testing the Go client and the packages that use it. It runs in
// fake time, and the test supplies every response.
//
// The client's own tests import this package, so it cannot import the client. Other tests get a client from the
// subpackage unaryclient.
package fakesidecar

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Sidecar is an HTTP server on in-memory connections. It hands each request to the test, which decides how to respond.
// Change Server.Handler and Now only before the first request.
type Sidecar struct {
	T        *testing.T
	Requests chan *Request // requests that the test has not yet received
	Server   *http.Server
	Now      func() time.Duration // the sidecar's clock, relative to an arbitrary origin

	Down            atomic.Bool // dials fail with ErrRefused
	TestDone        atomic.Bool // every request gets a lease_ended error
	UnaryOnly       atomic.Bool // reject new pipelines with 404
	RejectPipelines atomic.Bool // reject new pipelines with 429
	DropKeepAlives  atomic.Bool // do not respond to keepalives
	DropAbandons    atomic.Bool // do not respond to "abandon" requests

	Abandoned atomic.Int32 // number of "abandon" requests received

	conns  chan net.Conn
	closed chan struct{}

	mu        sync.Mutex
	open      []*Request
	pipelines []*pipeline
}

// Run runs f in a synctest bubble, and then gives background goroutines a minute of fake time to exit. synctest reports
// any that leak as a deadlock.
func Run(t *testing.T, f func(t *testing.T, s *Sidecar)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newSidecar(t)
		f(t, s)
		s.EndTest()
		time.Sleep(time.Minute)
	})
}

// EndTest makes the sidecar reachable and ends every lease, so that clients stop retrying.
func (s *Sidecar) EndTest() {
	s.TestDone.Store(true)
	s.Down.Store(false)
}

func newSidecar(t *testing.T) *Sidecar {
	start := time.Now()
	s := &Sidecar{
		T:        t,
		Requests: make(chan *Request, 100),
		Now:      func() time.Duration { return time.Since(start) },
		conns:    make(chan net.Conn),
		closed:   make(chan struct{}),
	}
	s.Server = &http.Server{Handler: s}
	go func() { _ = s.Server.Serve(s) }()
	t.Cleanup(func() { time.Sleep(time.Second) }) // net/http lingers after a request whose body was cut off
	t.Cleanup(func() {
		_ = s.Server.Close()
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, c := range s.open {
			c.Finish()
		}
	})
	return s
}

// Accept, Close and Addr implement net.Listener.
func (s *Sidecar) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}
func (s *Sidecar) Close() error   { close(s.closed); return nil }
func (s *Sidecar) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }

// ErrRefused is the cause of a failed dial while the sidecar is down.
var ErrRefused = errors.New("connection refused by the test")

// Dial connects to the sidecar. It has the signature of [http.Transport.DialContext].
func (s *Sidecar) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	if s.Down.Load() {
		return nil, &net.OpError{Op: "dial", Net: "pipe", Err: ErrRefused}
	}
	clientConn, serverConn := net.Pipe()
	select {
	case s.conns <- serverConn:
		return clientConn, nil
	case <-s.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// ServeHTTP hands the request to the test, and returns when the test has completed it.
func (s *Sidecar) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/v1/pipeline" {
		s.handlePipeline(w, r)
		return
	}
	if s.TestDone.Load() {
		writeProblem(w, http.StatusGone, "lease_ended")
		return
	}
	body, _ := io.ReadAll(r.Body)
	form, _ := url.ParseQuery(string(body))
	c := &Request{
		Endpoint:    r.Method + " " + r.URL.Path,
		Lease:       r.Header.Get("Sidelock-Lease"),
		Form:        form,
		Query:       r.URL.Query(),
		HTTPRequest: r,
		Writer:      w,
		s:           s,
		arrived:     s.Now(),
		ops:         make(chan func()),
	}
	s.mu.Lock()
	s.open = append(s.open, c)
	s.mu.Unlock()
	s.Requests <- c
	for op := range c.ops {
		op()
	}
	if c.broken {
		panic(http.ErrAbortHandler)
	}
}

func writeProblem(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, `{"code":%q,"title":"a title","status":%d}`, code, status)
}

// Expect returns the next request, and fails the test unless its method and path match route.
func (s *Sidecar) Expect(route string) *Request {
	s.T.Helper()
	c := s.NextRequest()
	if c.Endpoint != route {
		s.T.Fatalf("got request %s, want %s", c.Endpoint, route)
	}
	return c
}

// NextRequest returns the next request.
func (s *Sidecar) NextRequest() *Request {
	s.T.Helper()
	select {
	case c := <-s.Requests:
		return c
	case <-time.After(time.Hour):
		s.T.Fatal("timed out waiting for a request")
		return nil
	}
}

// Disconnect aborts all in-flight requests.
func (s *Sidecar) Disconnect() {
	s.mu.Lock()
	open := s.open
	pipes := s.pipelines
	s.mu.Unlock()
	for _, c := range open {
		c.Abort()
	}
	for _, p := range pipes {
		p.abort()
	}
}

// ExpectNoRequest fails the test if there is a request that it has not consumed.
func (s *Sidecar) ExpectNoRequest() {
	s.T.Helper()
	synctest.Wait()
	select {
	case c := <-s.Requests:
		s.T.Fatalf("got request %s, want none", c.Endpoint)
	default:
	}
}
