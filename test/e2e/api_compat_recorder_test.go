//go:build e2e

package e2e_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// recordedEvent is one line of a recording: the start of a request, a response status, or a line that was sent or
// received.
type recordedEvent struct {
	Call   int             `json:"call"`
	Ask    string          `json:"ask,omitempty"`    // method and path
	Admin  bool            `json:"admin,omitempty"`  // the request goes to the admin socket
	Header http.Header     `json:"header,omitempty"` // of the request or the response
	Body   string          `json:"body,omitempty"`
	Sent   json.RawMessage `json:"sent,omitempty"` // a line of a pipeline
	Status int             `json:"status,omitempty"`
	Got    json.RawMessage `json:"got,omitempty"`
}

// adminHost is the host in the URL of a request for the admin socket.
const adminHost = "localhost"

// transportTo returns the transport for a node's API or for its admin socket.
func transportTo(n *testcluster.Node, admin bool) http.RoundTripper {
	if admin {
		return n.AdminTransport()
	}
	return http.DefaultTransport
}

// recorder is a transport that records all requests and responses.
type recorder struct {
	t     *testing.T
	node  *testcluster.Node
	mu    sync.Mutex
	calls int
	buf   bytes.Buffer
}

// recorded returns the lines that have been recorded so far, without the paths of this machine.
func (r *recorder) recorded() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.ReplaceAll(r.buf.Bytes(), []byte(r.node.Dir), []byte("DATA_DIR"))
}

func (r *recorder) record(e recordedEvent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	to := json.NewEncoder(&r.buf)
	to.SetEscapeHTML(false)
	if err := to.Encode(e); err != nil {
		r.t.Errorf("%v: %+v", err, e)
	}
}

// RoundTrip implements [http.RoundTripper].
func (r *recorder) RoundTrip(req *http.Request) (*http.Response, error) {
	r.mu.Lock()
	r.calls++
	e := recordedEvent{Call: r.calls, Ask: req.Method + " " + req.URL.RequestURI(), Header: req.Header.Clone()}
	r.mu.Unlock()
	e.Admin = req.URL.Host == adminHost
	req = req.Clone(req.Context())
	pipeline := req.URL.Path == "/v1/pipeline"
	if req.Body != nil && !pipeline {
		body, err := io.ReadAll(req.Body)
		if err != nil {
			return nil, err
		}
		e.Body, req.Body = string(body), io.NopCloser(bytes.NewReader(body))
	}
	r.record(e)
	if pipeline {
		req.Body = &lineTap{ReadCloser: req.Body, onLine: func(line []byte) { r.record(recordedEvent{Call: e.Call, Sent: line}) }}
	}
	resp, err := transportTo(r.node, e.Admin).RoundTrip(req)
	if err == nil {
		header := resp.Header.Clone()
		header.Del("Date")
		header.Del("Content-Length")
		r.record(recordedEvent{Call: e.Call, Status: resp.StatusCode, Header: header})
		resp.Body = &lineTap{ReadCloser: resp.Body, onLine: func(line []byte) { r.record(recordedEvent{Call: e.Call, Got: line}) }}
	}
	return resp, err
}

// lineTap is a reader that passes each line read through it to onLine.
type lineTap struct {
	io.ReadCloser
	onLine  func([]byte)
	partial []byte
}

func (l *lineTap) Read(b []byte) (int, error) {
	n, err := l.ReadCloser.Read(b)
	if l.partial = append(l.partial, b[:n]...); err == io.EOF && len(l.partial) > 0 {
		l.partial = append(l.partial, '\n')
	}
	for {
		line, rest, found := bytes.Cut(l.partial, []byte("\n"))
		if !found {
			return n, err
		}
		if len(line) > 0 {
			l.onLine(bytes.Clone(line))
		}
		l.partial = rest
	}
}

// noPipelineTransport is a transport that rejects pipeline requests with 404.
type noPipelineTransport struct{ *recorder }

func (p noPipelineTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Path == "/v1/pipeline" {
		_ = req.Body.Close()
		return &http.Response{StatusCode: http.StatusNotFound, Header: http.Header{}, Body: http.NoBody, Request: req}, nil
	}
	return p.recorder.RoundTrip(req)
}
