package testcluster

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"time"
)

// AdminRequest sends a request to the node's admin socket.
func (n *Node) AdminRequest(method, path string, pairs ...string) Response {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	a := Response{description: fmt.Sprintf("%s %s %v via %s's admin.sock", method, path, pairs, n.Name)}
	req, err := newRequest(ctx, method, "http://localhost", path, pairs)
	if err != nil {
		a.Err = err
		return a
	}
	a.roundTrip(&http.Client{Transport: newValidatingTransport(n.t, n.AdminTransport())}, req)
	a.resend = func(string) Response { return n.AdminRequest(method, path, pairs...) }
	return a
}

// AdminTransport returns a transport that sends every request to the node's admin socket.
func (n *Node) AdminTransport() http.RoundTripper {
	return &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", filepath.Join(n.Dir, "admin.sock"))
		},
	}
}

// WithAPIAddr returns a copy of the node that sends API requests to addr. Use the copy only for requests.
func (n *Node) WithAPIAddr(addr string) *Node {
	return &Node{
		Name:          n.Name,
		API:           addr,
		Dir:           n.Dir,
		t:             n.t,
		logPath:       n.logPath,
		streamTimeout: n.streamTimeout,
	}
}

// WithStreamTimeout returns a copy of the node that waits at most the given time for a stream's response headers. Use the
// copy only for requests.
func (n *Node) WithStreamTimeout(within time.Duration) *Node {
	other := n.WithAPIAddr(n.API)
	other.streamTimeout = within
	return other
}

func (n *Node) streamOpenTimeout() time.Duration {
	if n.streamTimeout > 0 {
		return n.streamTimeout
	}
	return requestTimeout
}
