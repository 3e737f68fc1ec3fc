package httpapi_test

import (
	"bufio"
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"syscall"
	"testing"

	"github.com/gin-gonic/gin"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/metrics"
)

// BenchmarkCycle measures an acquire, a renewal and a release over connections that stay open. The
// first server is set up as in a sidecar, with a node that answers at once. The second one is gin
// with a handler that does nothing. The difference is the work of this package.
func BenchmarkCycle(b *testing.B) {
	meters := metrics.New(prometheus.NewRegistry(), nil, nil)
	api := httpapi.New(httpapi.Config{Node: &quietNode{newFakeNode()}, Recorder: meters}).Handler()
	limit := admission.NewConnLimit(100, slog.New(slog.DiscardHandler))
	b.Run("sidelock", func(b *testing.B) { cycles(b, serveHandler(b, api, limit)) })
	empty := gin.New()
	empty.Any("/v1/locks/:name", func(c *gin.Context) { c.Status(http.StatusOK) })
	plain := httptest.NewServer(empty)
	defer plain.Close()
	b.Run("empty", func(b *testing.B) { cycles(b, plain.Listener.Addr().String()) })
}

func cycles(b *testing.B, addr string) {
	b.ReportAllocs()
	before := cpuTime(b)
	b.RunParallel(func(pb *testing.PB) {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			b.Error(err)
			return
		}
		defer c.Close()
		in := bufio.NewReader(c)
		requests := [][]byte{
			wire("POST", "ttl=30s&owner=web-0"), wire("PUT", "lease="+chosen), wire("DELETE", "lease="+chosen),
		}
		for pb.Next() {
			for _, r := range requests {
				if err := exchange(c, in, r); err != nil {
					b.Error(err)
					return
				}
			}
		}
	})
	b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
}

// wire returns the bytes of a request with a form.
func wire(method, form string) []byte {
	return fmt.Appendf(nil, "%s /v1/locks/deploy HTTP/1.1\r\nHost: localhost:5625\r\nUser-Agent: Go-http-client/1.1\r\n"+
		"Content-Length: %d\r\nAccept: application/json\r\nContent-Type: application/x-www-form-urlencoded\r\n\r\n%s",
		method, len(form), form)
}

// exchange sends a request and reads its answer, without an allocation.
func exchange(c net.Conn, in *bufio.Reader, request []byte) error {
	if _, err := c.Write(request); err != nil {
		return err
	}
	for first, length := true, 0; ; first = false {
		line, err := in.ReadSlice('\n')
		switch {
		case err != nil:
			return err
		case first && !bytes.HasPrefix(line, []byte("HTTP/1.1 20")):
			return fmt.Errorf("the answer begins with %q", line)
		case len(line) == 2:
			_, err = in.Discard(length)
			return err
		}
		if v, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(v))); err != nil {
				return err
			}
		}
	}
}

func cpuTime(b *testing.B) int64 {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return u.Utime.Nano() + u.Stime.Nano()
}
