package raftnode_test

import (
	"errors"
	"io"
	"net"
	"sync/atomic"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/raftnode"
)

func init() {
	raftnode.Outside.Serve = serve
	raftnode.Outside.Programs = runPrograms
}

// serve serves the API of a node until stop is called.
func serve(n *raftnode.Node, clock raftnode.Clock, l net.Listener) (stop func()) {
	api := httpapi.New(httpapi.Config{Node: n, Clock: clock})
	process := &process{Listener: l}
	server := httpapi.NewServer(api.Handler(), nil, nil)
	events := httpapi.NewServer(api.PeerHandler(), nil, nil)
	go func() { _ = server.Serve(httpapi.Watch(process)) }()
	go func() { _ = events.Serve(n.EventListener()) }()
	return func() {
		process.ended.Store(true)
		_ = l.Close() // the server closes it only if it serves already
		_ = server.Close()
		_ = events.Close()
	}
}

// process is the listener of a sidecar's process.
type process struct {
	net.Listener
	ended atomic.Bool
}

func (p *process) Accept() (net.Conn, error) {
	c, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &processConn{c, p}, nil
}

// processConn is a connection of a process. When that ends, its goroutines go on for a moment. They
// must not take the end of the connection for the client's close, which would release what the
// client holds.
type processConn struct {
	net.Conn
	process *process
}

var errProcessEnded = errors.New("the process has ended")

func (c *processConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.EOF) && c.process.ended.Load() {
		err = errProcessEnded
	}
	return n, err
}
