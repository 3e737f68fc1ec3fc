package server

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/server/config"
	"github.com/sidelock/sidelock/server/fdlimit"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// At the connection limit, evictions pace the accept loop, so one host's backlog can take seconds.
func TestListenAPI_WithoutTLS_AnotherHostOvertakesBacklog(t *testing.T) {
	t.Parallel()
	f := httpFrontend{cfg: config.Serve{APIAddr: []string{"127.0.0.1:0"}}, log: slog.New(slog.DiscardHandler)}
	open, err := f.listenAPI(fdlimit.AllocateBudget(0))
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range open {
		t.Cleanup(func() { l.Close() })
	}
	busy, other := net.IPv4(127, 0, 0, 2), net.IPv4(127, 0, 0, 3)
	sources := []net.IP{busy, busy, busy, busy, other}
	// Repeat until the listener has seen all connections of a round before they are accepted.
	for start := time.Now(); time.Since(start) < testenv.Timeout; {
		for _, source := range sources {
			dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source}}
			conn, err := dialer.DialContext(t.Context(), "tcp", open[0].Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			conn.Close()
		}
		<-time.After(50 * time.Millisecond)
		for i := range sources {
			conn, err := open[0].Accept()
			if err != nil {
				t.Fatal(err)
			}
			conn.Close()
			if i <= 1 && conn.RemoteAddr().(*net.TCPAddr).IP.Equal(other) {
				return
			}
		}
	}
	t.Error("the other host always waited behind the busy one")
}

func TestListenAPI_TooFewFilesForAcceptQueue_WarnsOnce(t *testing.T) {
	t.Parallel()
	for limit, want := range map[int]int{1024: 1, 8192: 0, 0: 0} {
		var log strings.Builder
		f := httpFrontend{cfg: config.Serve{APIAddr: []string{"127.0.0.1:0"}}, log: slog.New(slog.NewTextHandler(&log, nil))}
		open, err := f.listenAPI(fdlimit.AllocateBudget(limit))
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range open {
			l.Close()
		}
		if got := strings.Count(log.String(), "too low for a fair accept queue"); got != want {
			t.Errorf("limit %d: got %d warnings, want %d", limit, got, want)
		}
	}
}
