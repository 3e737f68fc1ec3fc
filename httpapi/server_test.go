package httpapi_test

import (
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/clientconn"
	"github.com/sidelock/sidelock/test/support/simnet"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// A dialer opens a connection to a server. The connection is closed when the test finishes.
type dialer func() net.Conn

// newAPI is like httpapi.New, but its default clock follows the fake time of a synctest bubble. The system clock
// does not.
func newAPI(c httpapi.Config) *httpapi.API {
	if c.Clock == nil {
		c.Clock = synctestClock{time.Now()}
	}
	return httpapi.New(c)
}

// serve runs the API on an in-memory network, with the server that the program uses. Call it in a synctest bubble.
func serve(t *testing.T, c httpapi.Config) dialer {
	t.Helper()
	return serveHandler(t, newAPI(c).Handler(), nil)
}

// serveHandler is like serve, for any handler. The connection limiter may be nil.
func serveHandler(t *testing.T, h http.Handler, limit *clientconn.ConnLimiter) dialer {
	t.Helper()
	l, dial := listenInMemory(t)
	startServer(t, httpapi.NewServer(h, nil, limit), l)
	return dial
}

// listenInMemory is like clientconn.Listen, for a synctest bubble. To the API, its clients appear to be on the same host.
func listenInMemory(t *testing.T) (net.Listener, dialer) {
	t.Helper()
	network := simnet.New()
	t.Cleanup(func() {
		network.Close()
		time.Sleep(time.Minute) // Handlers may need time to return, and fake time stops when the test finishes.
	})
	host := network.Host("127.0.0.1")
	l, err := host.Listen(":0")
	if err != nil {
		t.Fatal(err)
	}
	return clientconn.NewCloseTrackingListener(l), func() net.Conn {
		t.Helper()
		conn, err := host.Dial(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
}

// serveTCP runs the API on a real socket. It is for tests of what only the kernel provides, such as resets and
// half-closed connections. Those tests run in real time, so they must not depend on the API's timers.
func serveTCP(t *testing.T, c httpapi.Config) (addr string) {
	t.Helper()
	l := listenTCP(t)
	startServer(t, newRealTimeServer(newAPI(c).Handler()), l)
	return l.Addr().String()
}

// newRealTimeServer returns the server that the program uses, but with read timeouts that a slow machine cannot reach.
func newRealTimeServer(h http.Handler) *http.Server {
	s := httpapi.NewServer(h, nil, nil)
	s.ReadHeaderTimeout = testenv.Timeout
	s.ReadTimeout = testenv.Timeout
	return s
}

func listenTCP(t testing.TB) net.Listener {
	t.Helper()
	l, err := clientconn.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// tcpDialer returns a dialer for a real socket.
func tcpDialer(t *testing.T, addr string) dialer {
	return func() net.Conn {
		t.Helper()
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
}

// startServer runs s until the test finishes.
func startServer(t testing.TB, s *http.Server, l net.Listener) {
	done := make(chan struct{})
	go func() { defer close(done); _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close(); <-done })
}

// synctestClock follows the fake time of a synctest bubble.
type synctestClock struct{ start time.Time }

func (c synctestClock) Monotonic() time.Duration { return time.Since(c.start) }
func (c synctestClock) SinceBoot() time.Duration { return time.Since(c.start) }
