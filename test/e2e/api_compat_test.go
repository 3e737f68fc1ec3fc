//go:build e2e

package e2e_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

var update = flag.Bool("update", false, "regenerate testdata/conversations/unreleased.txt")

// recordingsDir holds one recording per release. unreleasedRecording is the one for the next release.
const (
	recordingsDir       = "testdata/conversations/"
	unreleasedRecording = recordingsDir + "unreleased.txt"
)

// TestRecordedConversations_EachRelease_ResponsesMatch replays the requests that the clients of each release sent.
// The responses must match, except for times, tokens, IDs and newly added fields.
//
// The -update flag rewrites the recording for the next release. Recordings of past releases never change; see
// docs/internals/releasing.md.
func TestRecordedConversations_EachRelease_ResponsesMatch(t *testing.T) {
	parallel(t)
	if *update {
		r := &recorder{t: t}
		t.Run("record", func(t *testing.T) { exerciseAPI(t, testcluster.Start(t, 1).Nodes[0], r) })
		err := errors.Join(os.MkdirAll(recordingsDir, 0o755), os.WriteFile(unreleasedRecording, r.buf.Bytes(), 0o644))
		if err != nil {
			t.Fatal(err)
		}
	}
	files, err := filepath.Glob(recordingsDir + "*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no conversations: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			replayRecording(t, testcluster.Start(t, 1).Nodes[0], string(text))
		})
	}
}

// exerciseAPI sends every kind of request: those of the Go client with and without a pipeline, and a hold stream.
func exerciseAPI(t *testing.T, n *testcluster.Node, r *recorder) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for kind, transport := range map[string]http.RoundTripper{"pipeline": r, "plain": noPipelineTransport{r}} {
		newClient := func(owner string) *client.Client {
			c, err := client.New("http://"+n.API, client.WithTransport(transport), client.WithOwner(owner))
			must(err)
			t.Cleanup(func() { _ = c.Close() })
			return c
		}
		c, other := newClient("first"), newClient("second")
		lock, err := c.Lock(ctx, kind, client.LockOptions{TTL: time.Minute, Metadata: map[string]string{"build": "17"}})
		must(err)
		must(lock.Save(ctx, []byte("row 4")))
		_, err = lock.Load(ctx)
		must(err)
		if _, err := other.TryLock(ctx, kind, client.LockOptions{}); !errors.Is(err, client.ErrHeld) {
			t.Fatal(err)
		}
		waited, queued := make(chan error, 1), make(chan int, 1)
		if kind == "pipeline" {
			go func() { waited <- waitOnce(ctx, other, kind, queued) }()
			<-queued
		} else {
			waited <- nil // a unary request does not report that it is queued
		}
		_, err = admin.New(c).GetLock(ctx, kind)
		must(err)
		must(lock.Release(ctx))
		must(<-waited)
		lock, err = c.Lock(ctx, kind, client.LockOptions{Round: client.RoundOptions{Name: "monday", NextRunIn: 24 * time.Hour}})
		must(err)
		must(lock.ReleaseWithExitCode(ctx, 0))
		if _, err := other.Lock(ctx, kind, client.LockOptions{Round: client.RoundOptions{Name: "monday"}}); !errors.Is(err, client.ErrRoundDone) {
			t.Fatal(err)
		}
		lock, err = c.LockAll(ctx, []string{kind + ".a", kind + ".b"}, client.HoldOptions{})
		must(err)
		must(lock.Release(ctx))
		leads, err := c.Campaign(ctx, kind, "10.0.0.1:80", client.HoldOptions{})
		must(err)
		must(leads.SetValue(ctx, "10.0.0.2:80"))
		_, err = other.GetElection(ctx, kind)
		must(err)
		must(leads.Release(ctx))
	}
	form := strings.NewReader("ttl=1m&owner=first&lease=own-lease-of-a-stream-1")
	req, err := http.NewRequestWithContext(ctx, "POST", "http://"+n.API+"/v1/locks/stream/hold", form)
	must(err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := r.RoundTrip(req)
	must(err)
	defer resp.Body.Close()
	_, err = bufio.NewReader(resp.Body).ReadString('\n')
	must(err)
}

// waitOnce waits for a lock that another client holds, then releases it.
func waitOnce(ctx context.Context, c *client.Client, name string, queued chan<- int) error {
	lock, err := c.Lock(ctx, name, client.LockOptions{OnQueued: func(position int) { queued <- position }})
	if err != nil {
		return err
	}
	return lock.Release(ctx)
}

// recordedEvent is one line of a recording: the start of a request, a response status, or a line that was sent or
// received.
type recordedEvent struct {
	Call   int             `json:"call"`
	Ask    string          `json:"ask,omitempty"` // method and path
	Header http.Header     `json:"header,omitempty"`
	Body   string          `json:"body,omitempty"`
	Sent   json.RawMessage `json:"sent,omitempty"` // a line of a pipeline
	Status int             `json:"status,omitempty"`
	Got    json.RawMessage `json:"got,omitempty"`
}

// recorder is a transport that records all requests and responses.
type recorder struct {
	t     *testing.T
	mu    sync.Mutex
	calls int
	buf   bytes.Buffer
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
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err == nil {
		r.record(recordedEvent{Call: e.Call, Status: resp.StatusCode})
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
