//go:build e2e && long

package hostile_test

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// crowd is a group of identical clients. Unlike those of a [behavior], they can use TLS and keep-alive, and their request
// can depend on the state of the cluster. Each reconnects when the sidecar closes its connection.
type crowd struct {
	Addr    string
	Source  net.IP // nil spreads the clients over 200 addresses
	TLS     bool
	Clients int
	Request string
	Repeat  bool // send the request again after each response
	Stall   bool // never read or reconnect
}

// crowdEnv is set for the process that runs the crowds. It reads them from standard input, and exits when that is closed.
const crowdEnv = "TEST_HOSTILE_CROWDS"

func init() {
	if os.Getenv(crowdEnv) == "" {
		return
	}
	var crowds []crowd
	if err := json.NewDecoder(os.Stdin).Decode(&crowds); err != nil {
		log.Fatal(err)
	}
	for _, c := range crowds {
		request := []byte(c.Request)
		for n := range c.Clients {
			source := c.Source
			if source == nil {
				source = net.IPv4(127, 200, 0, byte(1+n%200))
			}
			go func() {
				for {
					c.runConn(source, request)
				}
			}()
		}
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	os.Exit(0)
}

// startCrowds runs the crowds in another process until the test ends.
func startCrowds(t *testing.T, crowds []crowd) {
	t.Helper()
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), crowdEnv+"=1", "GOMAXPROCS=1")
	c.Stderr = os.Stderr
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		if err := c.Wait(); err != nil {
			t.Errorf("load generator failed: %v", err)
		}
	})
	if err := json.NewEncoder(in).Encode(crowds); err != nil {
		t.Fatal(err)
	}
}

// crowdTLS has a cheap key exchange, and the largest records, for which the sidecar needs the largest buffers.
var crowdTLS = &tls.Config{
	InsecureSkipVerify:          true,
	CurvePreferences:            []tls.CurveID{tls.X25519},
	DynamicRecordSizingDisabled: true,
}

// deferPortChoice leaves the source port to connect, because bind is slow to find one among thousands of sockets.
func deferPortChoice(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1) })
}

func (c *crowd) runConn(source net.IP, request []byte) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source}, Control: deferPortChoice}
	conn, err := dialer.Dial("tcp", c.Addr)
	if err != nil {
		<-time.After(dialBackoff)
		return
	}
	defer conn.Close()
	if c.TLS {
		conn = tls.Client(conn, crowdTLS)
	}
	for in := bufio.NewReader(conn); ; {
		if _, err := conn.Write(request); err != nil {
			return
		}
		if c.Stall {
			select {}
		}
		if !c.Repeat {
			readAll(conn)
			return
		}
		resp, err := http.ReadResponse(in, nil)
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if resp.Close {
			return
		}
	}
}
