package testcluster

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/openapicheck"
)

// Stream is the streaming response to a hold or events request. It reads frames as they arrive, validates each
// against openapi.yaml, and buffers them until the test reads them. If the request was rejected, the Stream holds an
// ordinary [Response] and no frames. A stream is closed when the test finishes.
type Stream struct {
	Response
	t    testing.TB
	conn net.Conn

	reopen func(lease string) *Stream // sends the request again

	mu      sync.Mutex
	frames  []Frame
	endErr  error         // terminal error; nil while the stream is open
	changed chan struct{} // signaled when frames or endErr changes
	done    chan struct{} // closed when the reader has exited
}

// Frame is one frame of a stream.
type Frame struct {
	Event         string
	RequestSentAt time.Time `json:"-"` // when the request was sent
	ReceivedAt    time.Time `json:"-"` // when the frame arrived
	AtMs          int64     `json:"at_ms"`
	Raw           string
	Lease         string
	Token         uint64
	TTL           int64 `json:"ttl_ms"`
	ValidFor      int64 `json:"valid_for_ms"`
	Position      int
	Reason        string
	Message       string

	ID                string
	Kind, Name, Owner string
	ViaNode           string `json:"via_node"`
	Value             string
	WaitedMs          int64 `json:"waited_ms"`
	ExpiryDelayMs     int64 `json:"expiry_delay_ms"`
	More              bool
	Index             uint64
	Locks             []api.Lock
	Elections         []api.Election
}

// SafeDeadline returns the time until which the frame guarantees the lock. The deadline is counted from the time at which
// the request was sent, so it is safe even if the frame was delayed.
func (f Frame) SafeDeadline() time.Time {
	return f.RequestSentAt.Add(time.Duration(f.AtMs+f.ValidFor) * time.Millisecond)
}

func (f Frame) String() string { return f.Raw }

// ErrFrameTimeout means that no frame arrived in time.
var ErrFrameTimeout = errors.New("timed out waiting for a frame")

// ErrClosedByTest means that the test has closed the stream.
var ErrClosedByTest = errors.New("the stream was closed by the test")

// AcceptSSEHeader is the header that requests server-sent events.
var AcceptSSEHeader = http.Header{"Accept": {"text/event-stream"}}

// Hold opens a hold on a lock or an election, and returns once the stream has started or the request was rejected.
// path is the path of the resource, without the /hold suffix. The request declares its connection direct.
func (n *Node) Hold(path string, pairs ...string) *Stream {
	n.t.Helper()
	return n.OpenStream("POST", path+"/hold", http.Header{api.SocketHeader: {api.SocketDirect}}, pairs...)
}

// Events opens a stream of events. pairs are its parameters.
func (n *Node) Events(pairs ...string) *Stream {
	n.t.Helper()
	return n.OpenStream("GET", "/v1/events", nil, pairs...)
}

// OpenStream opens a stream with additional headers on a dedicated connection. It waits at most n.streamOpenTimeout for
// the response headers.
func (n *Node) OpenStream(method, path string, headers http.Header, pairs ...string) *Stream {
	n.t.Helper()
	s := &Stream{t: n.t, changed: make(chan struct{}, 1), done: make(chan struct{})}
	s.description = fmt.Sprintf("%s %s %v via %s", method, path, pairs, n.Name)
	s.reopen = func(lease string) *Stream {
		return n.OpenStream(method, path, headers, withLease(method, pairs, lease)...)
	}
	transport := &http.Transport{
		ResponseHeaderTimeout: n.streamOpenTimeout(),
		DialContext: func(ctx context.Context, network,
			addr string) (net.Conn, error) {
			var d net.Dialer
			c, err := d.DialContext(ctx, network, addr)
			s.conn = c
			return c, err
		},
	}
	req, err := newRequest(context.Background(), method, "http://"+n.API, path, pairs)
	if err != nil {
		n.t.Fatal(err)
	}
	for name, values := range headers {
		req.Header[name] = values
	}
	s.SentAt = time.Now()
	resp, err := (&http.Client{Transport: newValidatingTransport(n.t, transport)}).Do(req)
	s.ReceivedAt = time.Now()
	if err != nil {
		s.Err = err
		s.endErr = err
		close(s.done)
		return s
	}
	s.Status = resp.StatusCode
	s.Header = resp.Header
	if !openapicheck.IsStream(resp) {
		s.endErr = io.EOF
		s.Response.readResponse(resp)
		s.conn.Close()
		return s
	}
	n.t.Cleanup(func() {
		s.Close()
		s.conn.Close()
		<-s.done
	})
	go s.readLoop(req, resp)
	return s
}

// readLoop reads frames until the stream is closed or fails.
func (s *Stream) readLoop(req *http.Request, resp *http.Response) {
	defer close(s.done)
	defer s.conn.Close()
	defer resp.Body.Close()
	check, err := loadOpenAPIChecker()
	if err != nil {
		s.setEndErr(err)
		return
	}
	r := bufio.NewReader(resp.Body)
	next := readJSONLine
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		next = readSSEEvent
	}
	for {
		data, err := next(r)
		at := time.Now()
		if err != nil {
			s.setEndErr(err)
			return
		}
		var f Frame
		if err := json.Unmarshal(data, &f); err != nil {
			s.setEndErr(fmt.Errorf("%w: %s", err, data))
			return
		}
		f.RequestSentAt = s.SentAt
		f.ReceivedAt = at
		f.Raw = string(data)
		s.mu.Lock()
		if s.endErr == nil { // otherwise the test has closed the stream
			s.frames = append(s.frames, f)
		}
		s.mu.Unlock()
		s.wakeReaders()
		// Validate the frame only after queueing it, because validation is slow and tests measure when frames arrive.
		if err := check.CheckFrame(req, resp, data); err != nil {
			s.t.Errorf("%s: %v", s.description, err)
		}
	}
}

func (s *Stream) setEndErr(err error) {
	s.mu.Lock()
	if s.endErr == nil {
		s.endErr = err
	}
	s.mu.Unlock()
	s.wakeReaders()
}

func (s *Stream) wakeReaders() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// readJSONLine reads one line of JSON.
func readJSONLine(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadBytes('\n')
	if err == io.EOF && len(line) > 0 {
		err = io.ErrUnexpectedEOF
	}
	return bytes.TrimSuffix(line, []byte("\n")), err
}

// readSSEEvent reads one server-sent event and returns its data. The event and id fields must match those in the data.
func readSSEEvent(r *bufio.Reader) ([]byte, error) {
	fields := map[string]string{}
	for {
		line, err := readJSONLine(r)
		if err != nil {
			return nil, err
		}
		if len(line) == 0 {
			break
		}
		field, value, ok := strings.Cut(string(line), ": ")
		if _, twice := fields[field]; !ok || twice {
			return nil, fmt.Errorf("malformed or duplicate field in server-sent event: %q", line)
		}
		fields[field] = value
	}
	var payload struct{ Event, ID string }
	if err := json.Unmarshal([]byte(fields["data"]), &payload); err != nil {
		return nil, fmt.Errorf("decode data of server-sent event: %w: %v", err, fields)
	}
	if payload.Event != fields["event"] || payload.ID != fields["id"] {
		return nil, fmt.Errorf("the event or id field of a server-sent event does not match its data: %v", fields)
	}
	return []byte(fields["data"]), nil
}

// Next returns the next frame. Buffered frames are returned before the error that terminated the stream.
//
// The error is ErrFrameTimeout if no frame arrives in time, ErrClosedByTest if the test closed the stream, and io.EOF
// if the sidecar closed it gracefully. Any other error describes why the stream broke.
func (s *Stream) Next(timeout time.Duration) (Frame, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		s.mu.Lock()
		if len(s.frames) > 0 {
			f := s.frames[0]
			s.frames = s.frames[1:]
			s.mu.Unlock()
			return f, nil
		}
		endErr := s.endErr
		s.mu.Unlock()
		if endErr != nil {
			s.wakeReaders() // wake other waiting goroutines
			return Frame{}, endErr
		}
		select {
		case <-s.changed:
		case <-timer.C:
			return Frame{}, ErrFrameTimeout
		}
	}
}

// Await returns the next frame of one of the given kinds, discarding any frames before it. It fails the test if none
// arrives in time.
func (s *Stream) Await(timeout time.Duration, kinds ...string) Frame {
	s.t.Helper()
	f, _ := s.AwaitWithPreceding(timeout, kinds...)
	return f
}

// AwaitWithPreceding is like [Stream.Await], but also returns the preceding frames.
func (s *Stream) AwaitWithPreceding(timeout time.Duration, kinds ...string) (found Frame, before []Frame) {
	s.t.Helper()
	for deadline := time.Now().Add(timeout); ; {
		f, err := s.Next(time.Until(deadline))
		if err != nil {
			s.t.Fatalf("%s\nno %v frame within %s: %v; received: %v", s.Response, kinds, timeout, err, before)
		}
		if slices.Contains(kinds, f.Event) {
			return f, before
		}
		before = append(before, f)
	}
}

// AwaitEnd waits for the stream to terminate and returns the remaining frames and the terminal error, which is io.EOF if
// the sidecar closed the stream gracefully. It fails the test if the stream is still open after the timeout.
func (s *Stream) AwaitEnd(timeout time.Duration) ([]Frame, error) {
	s.t.Helper()
	var last []Frame
	for deadline := time.Now().Add(timeout); ; {
		f, err := s.Next(time.Until(deadline))
		switch {
		case err == ErrFrameTimeout:
			s.t.Fatalf("%s\nstream is still open after %s; received: %v", s.Response, timeout, last)
		case err != nil:
			return last, err
		}
		last = append(last, f)
	}
}

// TakeBufferedFrames returns the buffered frames without blocking.
func (s *Stream) TakeBufferedFrames() []Frame {
	s.mu.Lock()
	defer s.mu.Unlock()
	frames := s.frames
	s.frames = nil
	return frames
}

// Close closes the connection normally, like a client that has finished.
//
// It closes only the sending side, and leaves the rest to the reader. Closing the socket while a frame is unread or in
// flight would reset the connection, which does not release a hold.
func (s *Stream) Close() {
	s.setEndErr(ErrClosedByTest)
	if tcp, ok := s.conn.(*net.TCPConn); ok {
		_ = tcp.CloseWrite() // the connection may already be closed
	}
}

// Kill resets the connection, as the kernel does for a process that died with unread data.
func (s *Stream) Kill() {
	s.setEndErr(ErrClosedByTest)
	if tcp, ok := s.conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // the connection may already be closed
		tcp.Close()
	}
}

// WantOpen fails the test if the stream is no longer open.
func (s *Stream) WantOpen() *Stream {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.endErr != nil {
		s.t.Fatalf("%s\nstream closed unexpectedly: %v; unread frames: %v", s.Response, s.endErr, s.frames)
	}
	return s
}

// WantEOF fails the test unless err indicates that the sidecar closed the stream gracefully.
func WantEOF(t interface {
	Helper()
	Errorf(string, ...any)
}, err error) {
	t.Helper()
	if err != io.EOF {
		t.Errorf("stream closed with %v, want EOF", fmt.Sprint(err))
	}
}

// WantStarted fails the test unless the stream was opened with status 200. It retries like [Response.Want], and
// returns the last stream.
func (s *Stream) WantStarted(t testing.TB) *Stream {
	t.Helper()
	reopen := s.reopen
	for retry := newRetrier(); retry.next(s.Response); {
		s = reopen(retry.lease)
	}
	s.Want(t, 200)
	return s
}
