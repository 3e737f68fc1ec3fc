//go:build e2e

package conformance

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// delayAcquires copies the lines of a pipeline. It counts and delays the acquires, and lets keepalives overtake them.
func delayAcquires(body io.Reader, count *atomic.Int64) io.ReadCloser {
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		for lines := bufio.NewScanner(body); lines.Scan(); {
			line := []byte(lines.Text() + "\n")
			if bytes.Contains(line, []byte(`"op":"hold"`)) {
				count.Add(1)
				time.AfterFunc(longOutage, func() { _, _ = w.Write(line) })
			} else {
				_, _ = w.Write(line)
			}
		}
	}()
	return r
}

// On slow disks, a node responds to keepalives immediately, and to acquires late. Repeating them only adds to its load.
func TestClient_SlowAcquire_SucceedsWithoutMoving(t *testing.T) {
	t.Parallel()
	node := testcluster.Start(t, 1).Nodes[0]
	remote := languages(t)
	acquires := make([]atomic.Int64, len(remote))
	var programs []*program
	for i, l := range remote {
		slow := &httputil.ReverseProxy{FlushInterval: -1, Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: node.API})
			if r.In.URL.Path == "/v1/pipeline" {
				r.Out.Body = delayAcquires(r.Out.Body, &acquires[i])
			}
		}}
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).EnableFullDuplex()
			slow.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		addrs := testcluster.FreeAddresses(t, 2)
		_, port, _ := net.SplitHostPort(addrs[0])
		hosts := "127.0.0.1 localhost\n"
		for _, addr := range addrs {
			ip, _, _ := net.SplitHostPort(addr)
			startProxy(t, "tcp", net.JoinHostPort(ip, port), server.Listener.Addr().String())
			hosts += ip + " locks.test\n"
		}
		l.command = slices.Concat(withHostsFile(t, hosts), l.command)
		p := start(t, l, []string{"SIDELOCK_SERVER=http://locks.test:" + port, "RESOLV_MULTI=on"})
		p.send("lock", "slow", p.lockName("slow"), "-", longTTL)
		programs = append(programs, p)
	}
	for i, p := range programs {
		p.await("slow", "acquired")
		if n := acquires[i].Load(); n != 1 {
			t.Errorf("%s sent the acquire %d times, want 1", p.name, n)
		}
	}
}
