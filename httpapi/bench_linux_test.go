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
	"github.com/sidelock/sidelock/httpapi/clientconn"
	"github.com/sidelock/sidelock/metrics"
)

// BenchmarkCycle measures an acquire, a renewal and a release over persistent connections. The first server is
// configured as in a sidecar, with a node that responds immediately. The second is gin with a no-op handler. The
// difference is the overhead of this package.
func BenchmarkCycle(b *testing.B) {
	meters := metrics.New(prometheus.NewRegistry(), nil, nil)
	api := httpapi.New(httpapi.Config{Node: &benchNode{newFakeNode()}, Recorder: meters}).Handler()
	limit := clientconn.NewConnLimiter(100, slog.New(slog.DiscardHandler))
	b.Run("sidelock", func(b *testing.B) {
		l := listenTCP(b)
		startServer(b, httpapi.NewServer(api, nil, limit), l)
		runCycles(b, l.Addr().String())
	})
	empty := gin.New()
	empty.Any("/v1/locks/:name", func(c *gin.Context) { c.Status(http.StatusOK) })
	plain := httptest.NewServer(empty)
	defer plain.Close()
	b.Run("empty", func(b *testing.B) { runCycles(b, plain.Listener.Addr().String()) })
}

func runCycles(b *testing.B, addr string) {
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
			rawFormRequest("POST", "ttl=30s&owner=web-0"), rawFormRequest("PUT", "lease="+clientLeaseID), rawFormRequest("DELETE", "lease="+clientLeaseID),
		}
		for pb.Next() {
			for _, r := range requests {
				if err := roundTrip(c, in, r); err != nil {
					b.Error(err)
					return
				}
			}
		}
	})
	b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
}

// rawFormRequest returns the bytes of a request with a form.
func rawFormRequest(method, form string) []byte {
	return fmt.Appendf(nil, "%s /v1/locks/deploy HTTP/1.1\r\nHost: localhost:5625\r\nUser-Agent: Go-http-client/1.1\r\n"+
		"Content-Length: %d\r\nAccept: application/json\r\nContent-Type: application/x-www-form-urlencoded\r\n\r\n%s",
		method, len(form), form)
}

// roundTrip sends a request and reads its response without allocating.
func roundTrip(c net.Conn, in *bufio.Reader, request []byte) error {
	if _, err := c.Write(request); err != nil {
		return err
	}
	for first, length := true, 0; ; first = false {
		line, err := in.ReadSlice('\n')
		switch {
		case err != nil:
			return err
		case first && !bytes.HasPrefix(line, []byte("HTTP/1.1 20")):
			return fmt.Errorf("unexpected status line %q", line)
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
