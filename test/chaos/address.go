package chaos

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// FreeAddresses returns count free addresses on loopback. They must be known before the processes
// start, and stay a process's own while it is dead. The kernel therefore chooses the port, and the
// listener is closed again. Each address has its own IP address in 127.0.0.0/8. Outgoing
// connections never use these as their source, so nobody takes the port meanwhile. Where only
// 127.0.0.1 exists, they may; the start of a process then fails and says so.
func FreeAddresses(t testing.TB, count int) []string {
	t.Helper()
	net8 := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))
	host := 1 + rand.IntN(200-count)
	all := make([]string, count)
	listeners := make([]net.Listener, count)
	for i := range all {
		l, err := net.Listen("tcp", fmt.Sprintf("%s%d:0", net8, host+i))
		if err != nil {
			l, err = net.Listen("tcp", "127.0.0.1:0")
		}
		if err != nil {
			t.Fatalf("no free port on loopback: %v", err)
		}
		listeners[i], all[i] = l, l.Addr().String()
	}
	for _, l := range listeners {
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return all
}
