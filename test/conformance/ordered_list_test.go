//go:build e2e

package conformance

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// orderedList is a list of servers that leads one client to the nodes in a given order, whichever entries it picks.
// Each entry is a proxy, which is bound to the next node when it gets its first connection. Until
// [orderedList.allowFailover], only the first node can be reached.
type orderedList struct {
	entries     []string
	nodes       []*testcluster.Node
	failedReads atomic.Int64 // GET requests to the first node since its last response with the status 200

	mu       sync.Mutex
	bound    []string // the entries in the order of their first connections
	failover bool
}

func startOrderedList(t *testing.T, nodes ...*testcluster.Node) *orderedList {
	t.Helper()
	list := &orderedList{nodes: nodes}
	for range nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		entry := l.Addr().String()
		list.entries = append(list.entries, entry)
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				go list.forward(t.Context(), c, list.bind(entry))
			}
		}()
	}
	return list
}

// env returns the environment for a client of the list.
func (l *orderedList) env() []string {
	return []string{"SIDELOCK_SERVER=" + strings.Join(l.entries, ",")}
}

func (l *orderedList) allowFailover() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failover = true
}

// bind returns the node to which an entry leads, or nil if that may not be reached yet.
func (l *orderedList) bind(entry string) *testcluster.Node {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Contains(l.bound, entry) {
		if len(l.bound) > 0 && !l.failover {
			return nil
		}
		l.bound = append(l.bound, entry)
	}
	return l.nodes[slices.Index(l.bound, entry)]
}

// forward connects c to a node, which may be nil, until one of them closes the connection or ctx is done.
func (l *orderedList) forward(ctx context.Context, c net.Conn, n *testcluster.Node) {
	defer c.Close()
	if n == nil {
		return
	}
	upstream, err := net.Dial("tcp", n.API)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = upstream.Close() })
	tap := io.Discard
	if n == l.nodes[0] {
		tap = failedReadCounter{&l.failedReads}
	}
	go func() {
		_, _ = io.Copy(upstream, io.TeeReader(c, tap))
		_ = upstream.Close()
	}()
	_, _ = io.Copy(c, io.TeeReader(upstream, tap))
}

// failedReadCounter is the tap that updates [orderedList.failedReads].
type failedReadCounter struct{ count *atomic.Int64 }

func (c failedReadCounter) Write(data []byte) (int, error) {
	if bytes.HasPrefix(data, []byte("GET ")) {
		c.count.Add(1)
	} else if bytes.HasPrefix(data, []byte("HTTP/1.1 200 ")) {
		c.count.Store(0)
	}
	return len(data), nil
}
