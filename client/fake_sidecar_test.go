package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// fakeSidecar is a scripted sidecar for synctest tests. It hands each request to the test, which decides how to
// respond. It listens on in-memory connections.
type fakeSidecar struct {
	t        *testing.T
	requests chan *fakeRequest
	conns    chan net.Conn
	closed   chan struct{}
	down     atomic.Bool // dials fail
	testDone atomic.Bool // every lease is reported as expired
	server   *http.Server
	now      func() dualClockInstant // same as the clients' clock unless a test simulates two machines

	mu        sync.Mutex
	open      []*fakeRequest
	pipelines []*fakePipeline

	rejectPipelines atomic.Bool // reject new pipelines
	dropKeepAlives  atomic.Bool // do not respond to keepalives
	dropAbandons    atomic.Bool // do not respond to "abandon" requests

	abandoned atomic.Int32 // number of "abandon" requests received

	releases []func(context.Context) error // called when the test finishes
}

func newFakeSidecar(t *testing.T) *fakeSidecar {
	s := &fakeSidecar{t: t, requests: make(chan *fakeRequest, 100), conns: make(chan net.Conn), closed: make(chan struct{}),
		now: now}
	s.server = &http.Server{Handler: s}
	go func() { _ = s.server.Serve(s) }()
	t.Cleanup(func() {
		_ = s.server.Close()
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, c := range s.open {
			c.finish()
		}
	})
	return s
}

// Accept, Close and Addr implement net.Listener.
func (s *fakeSidecar) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}
func (s *fakeSidecar) Close() error   { close(s.closed); return nil }
func (s *fakeSidecar) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }

var errRefused = errors.New("connection refused by the test")

func (s *fakeSidecar) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	if s.down.Load() {
		return nil, &net.OpError{Op: "dial", Net: "pipe", Err: errRefused}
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

// newClient returns a client that connects to s.
func (s *fakeSidecar) newClient(options ...Option) *Client {
	s.t.Helper()
	transport := &newBalancer("").transport
	transport.DialContext = s.dial
	c, err := New("http://localhost", append([]Option{WithTransport(transport)}, options...)...)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *fakeSidecar) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/v1/pipeline" {
		s.handlePipeline(w, r)
		return
	}
	if s.testDone.Load() {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusGone)
		_, _ = io.WriteString(w, `{"code":"lease_ended","title":"a title","status":410}`)
		return
	}
	body, _ := io.ReadAll(r.Body)
	form, _ := url.ParseQuery(string(body))
	c := &fakeRequest{s: s, arrived: s.now(), w: w, r: r, form: form, query: r.URL.Query(), lease: r.Header.Get(leaseHeader),
		route: r.Method + " " + r.URL.Path, ops: make(chan func())}
	s.mu.Lock()
	s.open = append(s.open, c)
	s.mu.Unlock()
	s.requests <- c
	for op := range c.ops {
		op()
	}
	if c.broken {
		panic(http.ErrAbortHandler)
	}
}

// expect returns the next request, and fails the test unless its method and path match route.
func (s *fakeSidecar) expect(route string) *fakeRequest {
	s.t.Helper()
	c := s.nextRequest()
	if c.route != route {
		s.t.Fatalf("asked %s, want %s", c.route, route)
	}
	return c
}

// nextRequest returns the next request.
func (s *fakeSidecar) nextRequest() *fakeRequest {
	s.t.Helper()
	select {
	case c := <-s.requests:
		return c
	case <-time.After(time.Hour):
		s.t.Fatal("timed out waiting for a request")
		return nil
	}
}

// disconnect aborts all in-flight requests.
func (s *fakeSidecar) disconnect() {
	s.mu.Lock()
	open, pipes := s.open, s.pipelines
	s.mu.Unlock()
	for _, c := range open {
		c.abort()
	}
	for _, p := range pipes {
		p.abort()
	}
}

// expectNoRequest fails the test if there is a request that it has not consumed.
func (s *fakeSidecar) expectNoRequest() {
	s.t.Helper()
	synctest.Wait()
	select {
	case c := <-s.requests:
		s.t.Fatalf("asked %s, want nothing", c.route)
	default:
	}
}

// fakeRequest is a request received by a [fakeSidecar].
type fakeRequest struct {
	s           *fakeSidecar
	arrived     dualClockInstant
	route       string
	op          string // pipeline operation, if any
	lease       string
	form, query url.Values
	w           http.ResponseWriter
	r           *http.Request
	ops         chan func()
	once        sync.Once
	broken      bool
	pipeline    *fakePipeline // nil for a unary request
	id          uint64
}

// runInHandler runs f on the request's handler goroutine.
func (c *fakeRequest) runInHandler(f func()) {
	done := make(chan struct{})
	c.ops <- func() { f(); close(done) }
	<-done
}

func (c *fakeRequest) finish() {
	switch {
	case c.pipeline == nil:
		c.once.Do(func() { close(c.ops) })
	case c.pipeline.isActive(c):
		c.pipeline.abort()
	}
}

// respond completes the request with a JSON response.
func (c *fakeRequest) respond(status int, body string, header ...string) {
	if c.pipeline != nil {
		c.pipeline.respond(c, status, body, header...)
		return
	}
	c.runInHandler(func() {
		h := c.w.Header()
		h.Set("Content-Type", "application/json")
		if status >= 300 {
			h.Set("Content-Type", "application/problem+json")
		}
		for i := 0; i+1 < len(header); i += 2 {
			h.Set(header[i], header[i+1])
		}
		c.w.WriteHeader(status)
		_, _ = io.WriteString(c.w, body+"\n")
	})
	c.finish()
}

// reject completes the request with a problem document. extra holds additional JSON members.
func (c *fakeRequest) reject(status int, code string, extra ...string) {
	members := append([]string{fmt.Sprintf(`"code":%q,"title":"a title","detail":"a detail","status":%d`, code, status)},
		extra...)
	c.respond(status, "{"+strings.Join(members, ",")+"}")
}

// sendLines formats and sends stream lines.
func (c *fakeRequest) sendLines(lines ...string) { c.send(c.formatLines(lines...)) }

// formatLines formats stream lines, stamping those that carry a validity with the current time.
func (c *fakeRequest) formatLines(lines ...string) string {
	at := fmt.Sprintf(`"at_ms":%d,"valid_for_ms"`, c.s.now().since(c.arrived).Milliseconds())
	return strings.ReplaceAll(strings.Join(lines, "\n")+"\n", `"valid_for_ms"`, at)
}

// send sends previously formatted lines, which allows a test to delay them.
func (c *fakeRequest) send(text string) {
	if c.pipeline != nil {
		c.pipeline.sendLines(c, text)
		return
	}
	c.runInHandler(func() { c.writeRaw(text) })
	synctest.Wait()
}

// writeRaw writes text unchanged. It must run on the handler goroutine.
func (c *fakeRequest) writeRaw(text string) {
	c.w.Header().Set("Content-Type", "application/x-ndjson")
	_, _ = io.WriteString(c.w, text)
	_ = http.NewResponseController(c.w).Flush()
}

// abort breaks the connection.
func (c *fakeRequest) abort() {
	if c.pipeline != nil {
		c.pipeline.abort()
		return
	}
	c.once.Do(func() {
		c.broken = true
		close(c.ops)
	})
	synctest.Wait()
}

// isClosed reports whether the client has canceled the request or disconnected.
func (c *fakeRequest) isClosed() bool {
	synctest.Wait()
	if c.pipeline != nil {
		return !c.pipeline.isActive(c)
	}
	return c.r.Context().Err() != nil
}

func (c *fakeRequest) sendHeld(token, validFor int) {
	c.sendLines(heldLine(c.lease, token, validFor))
}

func heldLine(lease string, token, validFor int) string {
	return fmt.Sprintf(`{"event":"held","lease":%q,"token":%d,"ttl_ms":15000,"valid_for_ms":%d}`, lease, token, validFor)
}

func (c *fakeRequest) sendKeepAliveEvent(validFor int) { c.sendLines(keepAliveLine(validFor)) }

func keepAliveLine(validFor int) string {
	return fmt.Sprintf(`{"event":"keepalive","valid_for_ms":%d}`, validFor)
}

func (c *fakeRequest) sendQueued(position int) {
	c.sendLines(fmt.Sprintf(`{"event":"queued","position":%d,"lease":%q}`, position, c.lease))
}

// respondGranted sends a successful response to an acquire or renewal.
func (c *fakeRequest) respondGranted(status, token int) {
	c.respond(status, fmt.Sprintf(`{"name":"nightly","state":"held","lease":%q,"owner":"me","token":%d,"limit":1,`+
		`"ttl_ms":15000,"valid_for_ms":15000}`, c.lease, token))
}

// respondReleased sends a successful response to a release.
func (c *fakeRequest) respondReleased() { c.respond(200, `{"name":"nightly","state":"released"}`) }

// acquireLock acquires a lock with token 7 and a TTL of 15 s, and returns it with its first stream.
func (s *fakeSidecar) acquireLock(ctx context.Context, c *Client, o LockOptions) (*Lock, *fakeRequest) {
	s.t.Helper()
	type result struct {
		h   *Lock
		err error
	}
	got := make(chan result, 1)
	go func() {
		h, err := c.Lock(ctx, "nightly", o)
		got <- result{h, err}
	}()
	stream := s.expect("POST /v1/locks/nightly/hold")
	stream.sendHeld(7, 15000)
	r := <-got
	if r.err != nil {
		s.t.Fatal(r.err)
	}
	s.releases = append(s.releases, r.h.Release)
	return r.h, stream
}

// validFor returns how long the context will remain valid without further responses.
func (g *grant) validFor() time.Duration {
	if g.ctx.Err() != nil {
		return 0
	}
	return max(0, g.remainingValidity(g.client.now())-g.gracePeriod)
}

// releaseLock releases a lock and checks that the release succeeds.
func (s *fakeSidecar) releaseLock(h *Lock) {
	s.t.Helper()
	done := make(chan error, 1)
	go func() { done <- h.Release(context.Background()) }()
	s.expect("DELETE /v1/locks/nightly").respondReleased()
	if err := <-done; err != nil {
		s.t.Errorf("release: %v", err)
	}
}

// releaseLostLock releases a lock and checks that the release reports it as lost.
func (s *fakeSidecar) releaseLostLock(h *Lock) {
	s.t.Helper()
	done := make(chan error, 1)
	go func() { done <- h.Release(background) }()
	s.expect("DELETE /v1/locks/nightly").respondReleased()
	if lost := new(LostError); !errors.As(<-done, &lost) {
		s.t.Error("the release does not say that the lock was lost")
	}
}

// wantLost checks that ctx was canceled with the given LostError.
func wantLost(t *testing.T, ctx context.Context, want LostError) {
	t.Helper()
	synctest.Wait()
	var lost *LostError
	if !errors.As(context.Cause(ctx), &lost) {
		t.Fatalf("the context's cause is %v, want a loss", context.Cause(ctx))
	}
	want.Kind, want.Name = KindLock, "nightly"
	if *lost != want {
		t.Fatalf("%+v, want %+v", *lost, want)
	}
	if !errors.Is(lost, ErrLost) {
		t.Error("it does not match ErrLost")
	}
}

func wantNotCanceled(t *testing.T, ctx context.Context) {
	t.Helper()
	synctest.Wait()
	if ctx.Err() != nil {
		t.Fatalf("context was canceled unexpectedly: %v", context.Cause(ctx))
	}
}

// runWithFakeSidecar runs f in fake time and then releases every lock that it acquired. Background goroutines have a
// minute to exit; synctest reports any that leak as a deadlock.
//
// The test must not be parallel. Fake time can keep a thousand goroutines runnable, and the parallel tests with real
// sidecars would miss their deadlines behind them.
func runWithFakeSidecar(t *testing.T, f func(t *testing.T, s *fakeSidecar)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newFakeSidecar(t)
		f(t, s)
		s.testDone.Store(true)
		s.down.Store(false)
		for _, release := range s.releases {
			go func() { _ = release(background) }()
		}
		time.Sleep(time.Minute)
	})
}
