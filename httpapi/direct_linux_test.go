package httpapi_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/api/socketid"
	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/clientconn"
	"github.com/sidelock/sidelock/httpapi/pipeline"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// holdOpeners open a hold on conn with the given Sidelock-Socket header, and read its first message.
var holdOpeners = map[string]func(t *testing.T, conn net.Conn, socket string) *streamClient{
	"hold stream": func(t *testing.T, conn net.Conn, socket string) *streamClient {
		s := dialStream(t, func() net.Conn { return conn },
			"POST /v1/locks/a/hold HTTP/1.1\r\nHost: localhost\r\nSidelock-Socket: "+socket+"\r\n\r\n")
		s.line()
		return s
	},
	"pipeline": func(t *testing.T, conn net.Conn, socket string) *streamClient {
		c := pipelineClient{dialStream(t, func() net.Conn { return conn }, "POST /v1/pipeline HTTP/1.1\r\n"+
			"Host: localhost\r\nTransfer-Encoding: chunked\r\nSidelock-Socket: "+socket+"\r\n\r\n")}
		c.send(`{"id":1,"op":"hold","name":"a","lease":"` + clientLeaseID + `"}`)
		c.line()
		return c.streamClient
	},
}

// wantEffectOfClose checks the mode that s reported, and what the closing of its connection does to h.
func wantEffectOfClose(t *testing.T, s *streamClient, h *fakeHold, mode, ended string) {
	t.Helper()
	if got := s.resp.Header.Get(api.OnDisconnectHeader); got != mode {
		t.Errorf("%s = %q, want %q", api.OnDisconnectHeader, got, mode)
	}
	if got := receive(t, h.ended); !strings.HasPrefix(got, ended) {
		t.Errorf("hold termination = %s, want %s", got, ended)
	}
}

// A proxy has a connection of its own to the sidecar, so the client's description does not match it.
func TestHold_TCPClosed_ReleasesOnlyIfDirect(t *testing.T) {
	own := func(c net.Conn) string { return socketid.TCP(c.LocalAddr(), c.RemoteAddr()) }
	fixed := func(header string) func(net.Conn) string { return func(net.Conn) string { return header } }
	other := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
	const released, kept = "by client, delivered true, supersedes true", "by sidecar, delivered true, supersedes false"
	for what, tc := range map[string]struct {
		socket      func(net.Conn) string
		state       locks.HoldState
		mode, ended string
	}{
		"own socket":        {own, holding, "release", released},
		"caller vouches":    {fixed("direct"), holding, "release", released},
		"no description":    {fixed(""), holding, "expire", kept},
		"malformed":         {fixed("yes"), holding, "expire", kept},
		"other client port": {func(c net.Conn) string { return socketid.TCP(other, c.RemoteAddr()) }, holding, "expire", kept},
		"other server port": {func(c net.Conn) string { return socketid.TCP(c.LocalAddr(), other) }, holding, "expire", kept},
		"other namespace":   {func(c net.Conn) string { return own(c) + "0" }, holding, "expire", kept},
		"HTTP proxy":        {fixed("direct\r\nVia: 1.1 proxy"), holding, "expire", kept},
		"waiter":            {fixed(""), waiting, "expire", "by client, delivered false, supersedes false"},
	} {
		for protocol, open := range holdOpeners {
			t.Run(protocol+", "+what, func(t *testing.T) {
				h := newFakeHold(tc.state)
				conn := tcpDialer(t, serveTCP(t, httpapi.Config{Node: nodeWithHold(h)}))()
				s := open(t, conn, tc.socket(conn))
				if err := conn.(*net.TCPConn).CloseWrite(); err != nil { // Close would reset if a keepalive were unread
					t.Fatal(err)
				}
				wantEffectOfClose(t, s, h, tc.mode, tc.ended)
			})
		}
	}
}

func listenUnix(t *testing.T, path string) net.Listener {
	t.Helper()
	l, err := clientconn.Listen(t.Context(), "unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// The sidecar's socket is moved away, and a proxy's socket takes its place.
func TestHold_UnixSocketClosed_ReleasesOnlyIfDirect(t *testing.T) {
	for what, tc := range map[string]struct{ described, mode, ended string }{
		"own socket":   {"moved", "release", "by client"},
		"symlink":      {"link", "release", "by client"},
		"other socket": {"bound", "expire", "by sidecar"},
	} {
		for protocol, open := range holdOpeners {
			t.Run(protocol+", "+what, func(t *testing.T) {
				t.Chdir(t.TempDir()) // socket paths are limited to about 100 bytes
				h := newFakeHold(holding)
				server := newRealTimeServer(newAPI(httpapi.Config{Node: nodeWithHold(h)}).UnixSocketHandler())
				defer server.Close()
				l := listenUnix(t, "bound")
				go func() { _ = server.Serve(l) }()
				if err := os.Rename("bound", "moved"); err != nil {
					t.Fatal(err)
				}
				if err := os.Symlink("moved", "link"); err != nil {
					t.Fatal(err)
				}
				listenUnix(t, "bound")
				conn, err := net.Dial("unix", "moved")
				if err != nil {
					t.Fatal(err)
				}
				s := open(t, conn, socketid.Unix(tc.described))
				// Closing with unread data resets the connection, as the death of a busy client does.
				h.update(func(s *locks.HoldState) { s.ValidFor = s.TTL / 3 })
				if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
					t.Fatal(err)
				}
				conn.Close()
				wantEffectOfClose(t, s, h, tc.mode, tc.ended)
			})
		}
	}
}

// A client that gets no response to "abandon", for example from a paused sidecar, eventually closes the connection while
// its work may still run. The sidecar may notice the close before it has processed or even read the request.
func TestPipeline_ClosedRightAfterAbandon_DoesNotRelease(t *testing.T) {
	for _, backlog := range []int{0, 2 * pipeline.MaxRunning} {
		t.Run(fmt.Sprint("backlog ", backlog), func(t *testing.T) {
			t.Chdir(t.TempDir()) // socket paths are limited to about 100 bytes
			h := newFakeHold(holding)
			server := newRealTimeServer(newAPI(httpapi.Config{Node: nodeWithHold(h)}).UnixSocketHandler())
			defer server.Close()
			l := listenUnix(t, "socket")
			go func() { _ = server.Serve(l) }()
			conn, err := net.Dial("unix", "socket")
			if err != nil {
				t.Fatal(err)
			}
			s := holdOpeners["pipeline"](t, conn, socketid.Unix("socket"))
			pipelineClient{s}.send(strings.Repeat(`{"id":2,"op":"keepalive"}`+"\n", backlog) +
				`{"id":3,"op":"abandon","request_id":"1"}`) // a late line has the same syntax as any other
			conn.Close()
			wantEffectOfClose(t, s, h, "release", "released") // MarkReleased, which sends nothing to the cluster
		})
	}
}

// readDeadlineRecorder is a response writer that passes read deadlines to a function instead of applying them.
type readDeadlineRecorder struct {
	http.ResponseWriter
	onDeadline func()
}

func (r readDeadlineRecorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }

func (r readDeadlineRecorder) Flush() { _ = http.NewResponseController(r.ResponseWriter).Flush() }

func (r readDeadlineRecorder) SetReadDeadline(deadline time.Time) error {
	if deadline.IsZero() {
		return http.NewResponseController(r.ResponseWriter).SetReadDeadline(deadline)
	}
	r.onDeadline()
	return nil
}

// lateErrorBody is a request body that withholds errors until proceed is closed.
type lateErrorBody struct {
	io.ReadCloser
	proceed <-chan struct{}
}

func (b lateErrorBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		<-b.proceed
	}
	return n, err
}

// A sidecar that is shutting down has stopped reading, so it cannot know whether an "abandon" preceded the close.
func TestPipeline_ClosedDuringShutdown_DoesNotRelease(t *testing.T) {
	t.Chdir(t.TempDir()) // socket paths are limited to about 100 bytes
	h := newFakeHold(holding)
	node := nodeWithHold(h)
	node.shutdown = make(chan struct{})
	l := listenUnix(t, "socket")
	conn, err := net.Dial("unix", "socket")
	if err != nil {
		t.Fatal(err)
	}
	// The pipeline sets a read deadline when it notices the shutdown, and the client closes the connection just then. The
	// read fails only at the next deadline, so the pipeline always notices the close first.
	proceed := make(chan struct{})
	failRead := sync.OnceFunc(func() { close(proceed) })
	onDeadline := func() {
		select {
		case <-node.shutdown:
			if conn.Close() != nil { // closed already
				failRead()
			}
		default:
		}
	}
	handler := newAPI(httpapi.Config{Node: node}).UnixSocketHandler()
	server := newRealTimeServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.Body = lateErrorBody{r.Body, proceed}
		handler.ServeHTTP(readDeadlineRecorder{w, onDeadline}, r)
	}))
	defer server.Close()
	go func() { _ = server.Serve(l) }()
	s := holdOpeners["pipeline"](t, conn, api.SocketDirect)
	close(node.shutdown)
	wantEffectOfClose(t, s, h, "release", "by sidecar")
}
