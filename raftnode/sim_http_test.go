package raftnode_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/clientconn"
	"github.com/sidelock/sidelock/raftnode"
)

func init() {
	raftnode.ExternalHooks.Serve = serveHTTPAPI
	raftnode.ExternalHooks.Programs = runPrograms
	raftnode.ExternalHooks.SetClock = setClock
}

// serveHTTPAPI serves the API of a node until stop is called.
func serveHTTPAPI(n *raftnode.Node, clock raftnode.Clock, l net.Listener) (stop func()) {
	api := httpapi.New(httpapi.Config{Node: n, Clock: clock})
	process := &processListener{Listener: l}
	ordinary, admin := api.Handler(), api.AdminHandler()
	server := httpapi.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The simulated network has no admin socket.
		if r.Host == raftnode.AdminHost || strings.HasSuffix(r.URL.Path, "/transfer") {
			admin.ServeHTTP(w, r)
		} else {
			ordinary.ServeHTTP(w, r)
		}
	}), nil, nil)
	events := httpapi.NewServer(api.UpstreamEventsHandler(), nil, nil)
	go func() { _ = server.Serve(clientconn.NewCloseTrackingListener(process)) }()
	go func() { _ = events.Serve(n.ProxyEventListener()) }()
	return func() {
		process.exited.Store(true)
		_ = l.Close() // the server closes it only if it has started serving
		_ = server.Close()
		_ = events.Close()
	}
}

// processListener is the API listener of a simulated sidecar process.
type processListener struct {
	net.Listener
	exited atomic.Bool
}

func (p *processListener) Accept() (net.Conn, error) {
	c, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &processConn{c, p}, nil
}

// processConn is a connection of a simulated process. When the process exits, its goroutines keep running for a
// moment. They must not mistake the closed connection for a client disconnect, which would release what the client
// holds.
type processConn struct {
	net.Conn
	process *processListener
}

var errProcessExited = errors.New("the process has exited")

func (c *processConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.EOF) && c.process.exited.Load() {
		err = errProcessExited
	}
	return n, err
}
