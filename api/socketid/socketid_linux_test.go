package socketid

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"syscall"
	"testing"
)

// Clients in other languages produce the same strings, so the format must not change.
const bootIDPattern = `[0-9a-f-]{36}`

func TestTCP_DescribesOnlyLoopback(t *testing.T) {
	const host = " " + bootIDPattern + ` net:\[\d+\]`
	for _, tc := range []struct{ client, server, want string }{
		{"127.0.0.1:54321", "127.0.0.2:5625", `tcp 127\.0\.0\.1:54321 127\.0\.0\.2:5625` + host},
		{"[::ffff:127.0.0.1]:54321", "[::ffff:127.0.0.1]:5625", `tcp 127\.0\.0\.1:54321 127\.0\.0\.1:5625` + host},
		{"[::1]:54321", "[::1]:5625", `tcp \[::1\]:54321 \[::1\]:5625` + host},
		{"192.0.2.1:54321", "127.0.0.1:5625", ""},
		{"127.0.0.1:54321", "192.0.2.1:5625", ""},
	} {
		client := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(tc.client))
		server := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(tc.server))
		if got := TCP(client, server); !regexp.MustCompile("^" + tc.want + "$").MatchString(got) {
			t.Errorf("TCP(%s, %s) = %q, want %q", tc.client, tc.server, got, tc.want)
		}
	}
}

func TestUnix_DescribesFile(t *testing.T) {
	path := t.TempDir()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	stat := info.Sys().(*syscall.Stat_t)
	want := fmt.Sprintf("^unix %s %d %d$", bootIDPattern, stat.Dev, stat.Ino)
	if got := Unix(path); !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := Unix(path + "/missing"); got != "" {
		t.Errorf("a missing file is described as %q", got)
	}
}

// Two machines can choose the same ports or inode numbers for the two ends of a tunnel.
func TestWithoutProc_DescribesNothing(t *testing.T) {
	defer func(dir string) { procDir = dir }(procDir)
	procDir = t.TempDir()
	addr := &net.TCPAddr{IP: net.IPv6loopback, Port: 5625}
	if got := TCP(addr, addr); got != "" {
		t.Errorf("a TCP connection is described as %q", got)
	}
	if got := Unix(t.TempDir()); got != "" {
		t.Errorf("a Unix socket is described as %q", got)
	}
}
