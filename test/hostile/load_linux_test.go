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
	pauseAfterRefusal = 50 * time.Millisecond  // of a client that cannot connect
	sipEvery          = 100 * time.Millisecond // pause of clients that read or write slowly
	sipBytes          = 100
)

// loadVariable names the behaviour and the address for a process that runs the load. Other clients
// must not wait for goroutines of the load, so it has a process of its own.
const loadVariable = "TEST_HOSTILE_LOAD"

// attack starts a process with the clients of a behaviour. stop ends it.
func (b *behaviour) attack(t *testing.T, addr string) (stop func()) {
	t.Helper()
	c := exec.Command(os.Args[0])
	// One processor is left to the sidecars.
	c.Env = append(os.Environ(), loadVariable+"="+addr+" "+b.name, "GOMAXPROCS=1")
	c.Stdout, c.Stderr = os.Stderr, os.Stderr
	in, err := c.StdinPipe() // it closes when this process ends, whatever the reason
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	return func() {
		in.Close()
		if err := c.Wait(); err != nil {
			t.Errorf("the load ended: %v", err)
		}
	}
}

// runLoad runs the load that the environment names, if there is one, until standard input ends.
func runLoad() {
	addr, name, given := strings.Cut(os.Getenv(loadVariable), " ")
	if !given {
		return
	}
	b := &catalogue[slices.IndexFunc(catalogue, func(b behaviour) bool { return b.name == name })]
	for n := range b.clients {
		go func() {
			for ; ; n += b.clients {
				b.once(addr, n)
			}
		}()
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	os.Exit(0) // the kernel closes all connections at once
}

func (b *behaviour) once(addr string, n int) {
	// Each address has ports of its own, so that the load leaves some to other clients.
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 200, 0, byte(1+n%200))}}
	c, err := dialer.Dial("tcp", addr)
	if err != nil {
		<-time.After(pauseAfterRefusal)
		return
	}
	defer c.Close()
	if _, err := io.WriteString(c, b.send(n)); err == nil {
		b.then(c)
	}
}

// read reads until the sidecar disconnects.
func read(c net.Conn) { _, _ = io.Copy(io.Discard, c) }

// hangUp disconnects at once.
func hangUp(net.Conn) {}

// sip reads a little at a time.
func sip(c net.Conn) {
	_ = c.(*net.TCPConn).SetReadBuffer(4 << 10) // else the kernel reads ahead
	for b := make([]byte, sipBytes); ; <-time.After(sipEvery) {
		if _, err := c.Read(b); err != nil {
			return
		}
	}
}

// drip sends one byte at a time.
func drip(c net.Conn) {
	for ; ; <-time.After(sipEvery) {
		if _, err := io.WriteString(c, "x"); err != nil {
			return
		}
	}
}

// pour returns a client that sends a text again and again, and reads nothing.
func pour(text string) func(net.Conn) {
	return func(c net.Conn) {
		for {
			if _, err := io.WriteString(c, text); err != nil {
				return
			}
		}
	}
}
