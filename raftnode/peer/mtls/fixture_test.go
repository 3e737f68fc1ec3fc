package mtls

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// Secrets in the format produced by openssl rand -base64 32.
const (
	oldSecret   = "q8Qz0o0nNfsVJYx1m0sUQ5c1Qv7nT3xkqf2mT8b9K1c="
	newSecret   = "Zk3Jw9uTt0cPpV2yLx7hRg5dMe1sAb8oNi4fQq6XzUE="
	otherSecret = "V7h2Bn5xQw9eRt1yUi3oPa6sDf8gHj0kLz4cXv2bNm0="

	waitTimeout      = 10 * time.Second // limit in fake time for things that should happen immediately
	fastPollInterval = 5 * time.Millisecond
)

// logRecorder is a slog.Handler that records lines and lets tests wait for them.
type logRecorder struct {
	mu    sync.Mutex
	lines []string
	more  chan struct{} // closed by the next line
}

func newLogRecorder() *logRecorder { return &logRecorder{more: make(chan struct{})} }

func (r *logRecorder) Enabled(context.Context, slog.Level) bool { return true }
func (r *logRecorder) WithAttrs([]slog.Attr) slog.Handler       { return r }
func (r *logRecorder) WithGroup(string) slog.Handler            { return r }

func (r *logRecorder) Handle(_ context.Context, rec slog.Record) error {
	line := rec.Level.String() + " " + rec.Message
	rec.Attrs(func(a slog.Attr) bool { line += fmt.Sprintf(" %s=%v", a.Key, a.Value.Any()); return true })
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, line)
	close(r.more)
	r.more = make(chan struct{})
	return nil
}

func (r *logRecorder) text() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.lines, "\n")
}

// count returns the number of lines that contain all of the pieces.
func (r *logRecorder) count(pieces ...string) int {
	n := 0
	for _, line := range strings.Split(r.text(), "\n") {
		if len(missingSubstrings(line, pieces)) == 0 {
			n++
		}
	}
	return n
}

// await waits for a line that has all of the pieces.
func (r *logRecorder) await(t *testing.T, pieces ...string) {
	t.Helper()
	limit := time.After(waitTimeout)
	for {
		r.mu.Lock()
		more := r.more
		r.mu.Unlock()
		if r.count(pieces...) > 0 {
			return
		}
		select {
		case <-more:
		case <-limit:
			t.Fatalf("no line with %q in the log:\n%s", pieces, r.text())
		}
	}
}

func missingSubstrings(text string, pieces []string) []string {
	var out []string
	for _, p := range pieces {
		if !strings.Contains(text, p) {
			out = append(out, p)
		}
	}
	return out
}

// runSimulated calls f in a synctest bubble with an in-memory network. Fake time starts at the real time, so that
// certificates that were issued outside the bubble are valid in it.
func runSimulated(t *testing.T, f func(*testing.T, *simnet.Net)) {
	t.Helper()
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		network := simnet.New()
		t.Cleanup(network.Close)
		f(t, network)
	})
}

// bufferedHost gives the connections that it dials a receive buffer. Without one, a dialer that rejects a certificate
// closes its connection in the middle of the other side's write, and the resulting reset may overtake its TLS alert.
type bufferedHost struct{ *simnet.Host }

func (h bufferedHost) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := h.Host.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return bufferedConn{c, bufio.NewReaderSize(c, 64<<10)}, nil
}

type bufferedConn struct {
	net.Conn
	in *bufio.Reader
}

func (c bufferedConn) Read(b []byte) (int, error) { return c.in.Read(b) }

// listen returns a listener for a program that is not a node.
func listen(t *testing.T, network *simnet.Net) net.Listener {
	t.Helper()
	l, err := network.Host("other").Listen(":0")
	must(t, err)
	return l
}

// testNode is a peer port that echoes forwarded connections.
type testNode struct {
	t       *testing.T
	name    string
	network *simnet.Net
	mux     *peer.Mux
	log     *logRecorder
}

func startNode(t *testing.T, network *simnet.Net, name string, s peer.Security) *testNode {
	t.Helper()
	n := &testNode{t: t, name: name, network: network, log: newLogRecorder()}
	id := peer.Identity{ClusterID: "c", NodeID: "id-" + name, Name: name}
	port, err := peer.Listen(peer.Config{ListenAddr: name + ":0", Identity: func() peer.Identity { return id },
		Log: slog.New(n.log), Security: s, Network: bufferedHost{network.Host(name)}})
	if err != nil {
		t.Fatal(err)
	}
	n.mux = port
	port.Handle(peer.KindForward, func(c net.Conn, _ peer.Hello) { _, _ = io.Copy(c, c) })
	t.Cleanup(func() { port.Close() })
	return n
}

func (n *testNode) addr() string { return n.mux.Addr().String() }

// dial connects to another node and checks that the connection works.
func (n *testNode) dial(to *testNode) (net.Conn, error) { return n.dialAt(to, to.addr()) }

func (n *testNode) dialAt(to *testNode, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(n.t.Context(), waitTimeout)
	defer cancel()
	n.mux.Registry().SetEndpoint("id-"+to.name, peer.Endpoint{Address: addr})
	c, _, err := n.mux.Dial(ctx, peer.KindForward, "id-"+to.name)
	if err != nil {
		return nil, err
	}
	return c, ping(c)
}

func (n *testNode) mustDial(to *testNode) net.Conn {
	n.t.Helper()
	c, err := n.dial(to)
	if err != nil {
		n.t.Fatalf("%s to %s: %v", n.name, to.name, err)
	}
	return c
}

func ping(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(waitTimeout)); err != nil {
		return err
	}
	defer func() { _ = c.SetDeadline(time.Time{}) }()
	if _, err := c.Write([]byte("ping")); err != nil {
		return err
	}
	resp := make([]byte, 4)
	if _, err := io.ReadFull(c, resp); err != nil || string(resp) != "ping" {
		return fmt.Errorf("%q, %w", resp, err)
	}
	return nil
}

// mustBeClosed waits for a connection to be closed, discarding any data.
func mustBeClosed(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
	if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the connection is still open")
	}
}

// secretFile writes a file with one secret per line and returns its path.
func secretFile(t *testing.T, secrets ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "peer.secret")
	writeFile(t, file, strings.Join(secrets, "\n")+"\n")
	return file
}

// writeFile atomically replaces the content of a file.
func writeFile(t *testing.T, file, content string) {
	t.Helper()
	must(t, os.WriteFile(file+".new", []byte(content), 0o600))
	must(t, os.Rename(file+".new", file))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openManager opens a Manager and returns it with its log and a channel that is signaled on every change.
func openManager(t *testing.T, open func(log *slog.Logger) (*Manager, error)) (*Manager, *logRecorder, <-chan struct{}) {
	t.Helper()
	log := newLogRecorder()
	tr, err := open(slog.New(log))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tr.Close)
	changes := make(chan struct{}, 100)
	tr.OnChange(func() { changes <- struct{}{} })
	return tr, log, changes
}

func managerFromSecrets(t *testing.T, secrets ...string) *Manager {
	t.Helper()
	file := secretFile(t, secrets...)
	tr, _, _ := openManager(t, func(log *slog.Logger) (*Manager, error) { return FromSecret(t.Context(), file, log) })
	return tr
}

func awaitChange(t *testing.T, changes <-chan struct{}) {
	t.Helper()
	select {
	case <-changes:
	case <-time.After(waitTimeout):
		t.Fatal("the new files are not in force")
	}
}

// fingerprint returns the identifier that messages use for a secret.
func fingerprint(t *testing.T, secret string) string {
	t.Helper()
	ca, _, err := deriveCA(secret)
	must(t, err)
	return ca.Subject.CommonName
}
