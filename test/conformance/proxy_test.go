//go:build e2e

package conformance

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// proxy forwards connections and counts them.
type proxy struct {
	addr  string
	open  atomic.Int64 // connections that are currently open
	total atomic.Int64 // connections that were ever opened
	kill  func()       // stops listening and closes all connections
}

// startProxy listens on from and forwards connections to the address to, until it is killed or the test finishes. The
// network is "tcp" or "unix". The data of both directions is written to each tap before it is forwarded.
func startProxy(t *testing.T, network, from, to string, taps ...io.Writer) *proxy {
	t.Helper()
	tap := io.MultiWriter(taps...)
	l, err := net.Listen(network, from)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &proxy{addr: l.Addr().String()}
	p.kill = func() {
		_ = l.Close()
		cancel()
	}
	t.Cleanup(p.kill)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			upstream, err := net.Dial(network, to)
			if err != nil {
				_ = c.Close()
				continue
			}
			context.AfterFunc(ctx, func() { _ = upstream.Close() })
			p.open.Add(1)
			p.total.Add(1)
			go func() {
				defer p.open.Add(-1)
				_, _ = io.Copy(upstream, io.TeeReader(c, tap))
				_ = upstream.Close()
			}()
			go func() {
				_, _ = io.Copy(c, io.TeeReader(upstream, tap))
				_ = c.Close()
			}()
		}
	}()
	return p
}

// delay is a tap for a proxy. It blocks the first data that contains some text, and everything behind that data on the
// same connection, as packet loss does.
type delay struct {
	text    string
	started atomic.Bool
	ended   chan struct{}
	end     func() // lets the data pass
}

func newDelay(t *testing.T, text string) *delay {
	d := &delay{text: text, ended: make(chan struct{})}
	d.end = sync.OnceFunc(func() { close(d.ended) })
	t.Cleanup(d.end)
	return d
}

func (d *delay) Write(data []byte) (int, error) {
	if bytes.Contains(data, []byte(d.text)) && !d.started.Swap(true) {
		<-d.ended
	}
	return len(data), nil
}
