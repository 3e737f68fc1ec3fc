package chaos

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
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/openapicheck"
)

// Stream is the streaming response to a hold or events request. It reads frames as they arrive, validates each
// against openapi.yaml, and buffers them until the test reads them. If the request was rejected, the Stream holds an
// ordinary Answer and no frames. A stream is closed when the test finishes.
type Stream struct {
	Answer
	t    testing.TB
	conn net.Conn

	mu      sync.Mutex
	frames  []Frame
	endErr  error         // terminal error; nil while the stream is open
	changed chan struct{} // signaled when frames or endErr changes
	done    chan struct{} // closed when the reader has exited
}

// Frame is one frame of a stream.
type Frame struct {
	Event    string
	Sent     time.Time `json:"-"` // when the request was sent
	At       time.Time `json:"-"` // when the frame arrived
	AtMs     int64     `json:"at_ms"`
	Raw      string
	Lease    string
	Token    uint64
	TTL      int64 `json:"ttl_ms"`
	ValidFor int64 `json:"valid_for_ms"`
	Position int
	Reason   string
	Message  string

	ID                string
	Kind, Name, Owner string
	Via               string `json:"via_node"`
	Value             string
	WaitedMs          int64 `json:"waited_ms"`
	ExpiryDelayMs     int64 `json:"expiry_delay_ms"`
	More              bool
	Index             uint64
	Locks             []api.Lock
	Elections         []api.Election
}

// Deadline returns the time until which a holder may act on a frame, even if the frame arrived
// late.
func (f Frame) Deadline() time.Time {
	return f.Sent.Add(time.Duration(f.AtMs+f.ValidFor) * time.Millisecond)
}

func (f Frame) String() string { return f.Raw }

// ErrQuiet means that no frame arrived in time.
var ErrQuiet = errors.New("no frame in time")

// ErrClosedHere means that the test has closed the stream.
var ErrClosedHere = errors.New("the stream was closed by the test")

// SSE is the header that requests server-sent events.
var SSE = http.Header{"Accept": {"text/event-stream"}}

// Hold opens a hold on a lock or an election, and returns once the stream has started or the request was rejected.
// path is the path of the resource, without the /hold suffix.
func (n *Node) Hold(path string, pairs ...string) *Stream {
	n.t.Helper()
	return n.Open("POST", path+"/hold", nil, pairs...)
}

// Events opens a stream of events. pairs are its parameters.
func (n *Node) Events(pairs ...string) *Stream {
	n.t.Helper()
	return n.Open("GET", "/v1/events", nil, pairs...)
}

// Open opens a stream with additional headers on a dedicated connection. It waits at most n.openTimeout for the
// response headers.
func (n *Node) Open(method, path string, headers http.Header, pairs ...string) *Stream {
	n.t.Helper()
	s := &Stream{t: n.t, changed: make(chan struct{}, 1), done: make(chan struct{})}
	s.request = fmt.Sprintf("%s %s %v via %s", method, path, pairs, n.Name)
	transport := &http.Transport{ResponseHeaderTimeout: n.openTimeout(), DialContext: func(ctx context.Context, network,
		addr string) (net.Conn, error) {
		var d net.Dialer
		c, err := d.DialContext(ctx, network, addr)
		s.conn = c
		return c, err
	}}
	req, err := newRequest(context.Background(), method, "http://"+n.API, path, pairs)
	if err != nil {
		n.t.Fatal(err)
	}
	for name, values := range headers {
		req.Header[name] = values
	}
	s.Sent = time.Now()
	resp, err := (&http.Client{Transport: newValidatingTransport(n.t, transport)}).Do(req)
	s.Got = time.Now()
	if err != nil {
		s.Err, s.endErr = err, err
		close(s.done)
		return s
	}
	s.Status, s.Header = resp.StatusCode, resp.Header
	if !openapicheck.IsStream(resp) {
		s.endErr = io.EOF
		s.Answer.readResponse(resp)
		s.conn.Close()
		return s
	}
	n.t.Cleanup(func() {
		s.Close()
		<-s.done
	})
	go s.read(req, resp)
	return s
}

// read reads frames until the stream is closed or fails.
func (s *Stream) read(req *http.Request, resp *http.Response) {
	defer close(s.done)
	defer resp.Body.Close()
	check, err := loadChecker()
	if err != nil {
		s.finish(err)
		return
	}
	r := bufio.NewReader(resp.Body)
	next := nextLine
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		next = nextEvent
	}
	for {
		data, err := next(r)
		at := time.Now()
		if err != nil {
			s.finish(err)
			return
		}
		var f Frame
		if err := json.Unmarshal(data, &f); err != nil {
			s.finish(fmt.Errorf("%w: %s", err, data))
			return
		}
		f.Sent, f.At, f.Raw = s.Sent, at, string(data)
		s.mu.Lock()
		s.frames = append(s.frames, f)
		s.mu.Unlock()
		s.notify()
		// Validate the frame only after queueing it, because validation is slow and tests measure when frames arrive.
		if err := check.CheckFrame(req, resp, data); err != nil {
			s.t.Errorf("%s: %v", s.request, err)
		}
	}
}

func (s *Stream) finish(err error) {
	s.mu.Lock()
	if s.endErr == nil {
		s.endErr = err
	}
	s.mu.Unlock()
	s.notify()
}

func (s *Stream) notify() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// nextLine reads one line of JSON.
func nextLine(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadBytes('\n')
	if err == io.EOF && len(line) > 0 {
		err = io.ErrUnexpectedEOF
	}
	return bytes.TrimSuffix(line, []byte("\n")), err
}

// nextEvent reads one server-sent event and returns its data. The event and id fields must match those in the data.
func nextEvent(r *bufio.Reader) ([]byte, error) {
	fields := map[string]string{}
	for {
		line, err := nextLine(r)
		if err != nil {
			return nil, err
		}
		if len(line) == 0 {
			break
		}
		field, value, ok := strings.Cut(string(line), ": ")
		if _, twice := fields[field]; !ok || twice {
			return nil, fmt.Errorf("no field of a server-sent event: %q", line)
		}
		fields[field] = value
	}
	var payload struct{ Event, ID string }
	if err := json.Unmarshal([]byte(fields["data"]), &payload); err != nil {
		return nil, fmt.Errorf("the data of a server-sent event: %w: %v", err, fields)
	}
	if payload.Event != fields["event"] || payload.ID != fields["id"] {
		return nil, fmt.Errorf("the fields of a server-sent event and its data differ: %v", fields)
	}
	return []byte(fields["data"]), nil
}
