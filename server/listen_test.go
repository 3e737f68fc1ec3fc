package server

import (
	"errors"
	"log/slog"
	"net"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/server/config"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// Clients that connect to localhost try both loopback addresses, so another program listening on either could capture
// API keys.
func TestListenAPI_OneLoopbackAddress_BindsBoth(t *testing.T) {
	listen := func(addr string) ([]net.Listener, error) {
		f := httpFrontend{cfg: config.Serve{APIAddr: []string{addr}}, log: slog.New(slog.DiscardHandler)}
		open, err := f.listenAPI()
		t.Cleanup(func() {
			for _, l := range open {
				l.Close()
			}
		})
		return open, err
	}
	squatter, err := net.Listen("tcp", "[::1]:0")
	if err != nil { // without IPv6, the API needs only 127.0.0.1
		if open, err := listen("127.0.0.1:0"); err != nil || len(open) != 1 {
			t.Errorf("without IPv6: %v, %v", open, err)
		}
		return
	}
	defer squatter.Close()
	_, port, _ := net.SplitHostPort(squatter.Addr().String())
	if _, err := listen("127.0.0.1:" + port); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("listen with another listener at %s: got %v, want EADDRINUSE", squatter.Addr(), err)
	}
	for _, addr := range []string{"127.0.0.1:0", "[::1]:0"} {
		var open []net.Listener
		testenv.Eventually(t, "a port that is free on both addresses", func() bool {
			open, err = listen(addr)
			return !errors.Is(err, syscall.EADDRINUSE)
		})
		if err != nil || len(open) != 2 || open[0].Addr().(*net.TCPAddr).Port != open[1].Addr().(*net.TCPAddr).Port {
			t.Errorf("%s: %v, %v", addr, open, err)
		}
	}
}
