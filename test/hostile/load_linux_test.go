//go:build e2e

package hostile_test

import (
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	dialBackoff    = 50 * time.Millisecond  // after a failed connection attempt
	slowIOInterval = 100 * time.Millisecond // between slow reads or writes
	slowReadBytes  = 100
)

// loadEnv names the environment variable that passes the addresses and the behavior to the load process. The load runs
// in a separate process so that its goroutines cannot delay the well-behaved clients.
const loadEnv = "TEST_HOSTILE_LOAD"

// attack starts a process that runs the behavior's clients, and returns a function that stops it.
func (b *behavior) attack(t *testing.T, addrs []string) (stop func()) {
	t.Helper()
	c := exec.Command(os.Args[0])
	// Leave a CPU for the sidecars.
	c.Env = append(os.Environ(), loadEnv+"="+strings.Join(addrs, ",")+" "+b.name, "GOMAXPROCS=1")
	c.Stdout, c.Stderr = os.Stderr, os.Stderr
	in, err := c.StdinPipe() // closed when this process exits for any reason
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	return func() {
		defer in.Close()
		_ = c.Process.Kill() // during a flood, it would take seconds to notice that its input is closed
		if err := c.Wait(); c.ProcessState.Exited() {
			t.Errorf("the load generator exited early: %v", err)
		}
	}
}

// runLoad runs the load specified by loadEnv, if any, and exits when standard input is closed.
func runLoad() {
	list, name, given := strings.Cut(os.Getenv(loadEnv), " ")
	if !given {
		return
	}
	addrs := strings.Split(list, ",")
	all := slices.Concat(catalog, keyCatalog)
	b := &all[slices.IndexFunc(all, func(b behavior) bool { return b.name == name })]
	for n := range b.clients {
		go func() {
			for ; ; n += b.clients {
				b.runOnce(addrs[n%len(addrs)], n)
			}
		}()
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	os.Exit(0) // the kernel closes all connections
}

func (b *behavior) runOnce(addr string, n int) {
	// Each source address has its own ephemeral ports, so the load cannot exhaust those of other clients.
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 200, 0, byte(1+n%200))}}
	c, err := dialer.Dial("tcp", addr)
	if err != nil {
		<-time.After(dialBackoff)
		return
	}
	defer c.Close()
	if _, err := io.WriteString(c, b.request(n)); err == nil {
		b.afterSend(c)
	}
}

// readAll reads until the sidecar disconnects.
func readAll(c net.Conn) { _, _ = io.Copy(io.Discard, c) }

// disconnect returns immediately, which closes the connection.
func disconnect(net.Conn) {}

// readSlowly reads a few bytes at a time.
func readSlowly(c net.Conn) {
	_ = c.(*net.TCPConn).SetReadBuffer(4 << 10) // otherwise the kernel reads ahead
	for b := make([]byte, slowReadBytes); ; <-time.After(slowIOInterval) {
		if _, err := c.Read(b); err != nil {
			return
		}
	}
}

// writeSlowly sends one byte at a time.
func writeSlowly(c net.Conn) {
	for ; ; <-time.After(slowIOInterval) {
		if _, err := io.WriteString(c, "x"); err != nil {
			return
		}
	}
}

// flood returns a function that sends text repeatedly and never reads.
func flood(text string) func(net.Conn) {
	return func(c net.Conn) {
		for {
			if _, err := io.WriteString(c, text); err != nil {
				return
			}
		}
	}
}
