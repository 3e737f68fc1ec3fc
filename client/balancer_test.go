package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/api/dialerr"
)

// dialedConn is a connection that only records the address that it leads to.
type dialedConn struct {
	net.Conn
	address string
}

func (dialedConn) Close() error { return nil }

// newTestBalancer returns a balancer for port 1 of the given hosts, each of which resolves to three addresses. Dials to
// the address unreachable get no response, and all others succeed.
func newTestBalancer(unreachable string, hosts ...string) *balancer {
	var urls []*url.URL
	for _, host := range hosts {
		urls = append(urls, &url.URL{Scheme: "http", Host: host + ":1"})
	}
	lb := newBalancer("", urls...)
	lb.lookupHost = func(context.Context, string) ([]string, error) {
		return []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}, nil
	}
	lb.dialAddr = func(ctx context.Context, _, address string) (net.Conn, error) {
		if address == unreachable {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dialedConn{address: address}, nil
	}
	return lb
}

// setKnownAddrs makes ips the known addresses of the first server, in this order.
func (b *balancer) setKnownAddrs(ips ...string) {
	for _, ip := range ips {
		b.endpoints = append(b.endpoints, endpoint{b.servers[0], ip})
	}
	b.servers[0].ips.Store(&ips)
}

// dialedAddress dials and returns the address that it connected to.
func (b *balancer) dialedAddress(t *testing.T) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn, err := b.dial(ctx, "tcp", "")
	if err != nil {
		t.Fatal(err)
	}
	return conn.(*endpointConn).Conn.(dialedConn).address
}

func TestDial_MultipleAddresses_SpreadsClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		used := map[string]bool{}
		for range 100 {
			lb := newTestBalancer("", "locks.example.com")
			first := lb.dialedAddress(t)
			if again := lb.dialedAddress(t); again != first {
				t.Fatalf("one client uses %s and then %s", first, again)
			}
			used[first] = true
		}
		if len(used) != 3 { // chance leaves an address unused in fewer than 1 of 10^17 runs
			t.Errorf("100 clients use %v", used)
		}
	})
}

// Failover must also work if DNS is unreachable, as happens when it ran on the same machine as the sidecar.
func TestDial_AddressUnreachable_FailsOverQuickly(t *testing.T) {
	for dnsWorks, want := range map[bool]time.Duration{true: dialFallbackDelay, false: 2 * dialFallbackDelay} {
		synctest.Test(t, func(t *testing.T) {
			lb := newTestBalancer("10.0.0.2:1", "locks.example.com")
			lb.setKnownAddrs("10.0.0.2", "10.0.0.3", "10.0.0.1")
			if !dnsWorks {
				lb.lookupHost = func(ctx context.Context, _ string) ([]string, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				}
			}
			began := time.Now()
			got := lb.dialedAddress(t)
			if took := time.Since(began); got != "10.0.0.3:1" || took != want {
				t.Errorf("DNS works: %v; connected to %s after %v, want 10.0.0.3:1 after %v", dnsWorks, got, took, want)
			}
		})
	}
}

func TestDial_AllAddressesFail_ReturnsCause(t *testing.T) {
	lb := newTestBalancer("", "locks.example.com")
	lb.dialAddr = func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	_, err := lb.dial(t.Context(), "tcp", "locks.example.com:1")
	if !errors.Is(err, syscall.ECONNREFUSED) || !dialerr.Is(err) {
		t.Error(err)
	}
}

// A firewall may drop DNS queries. The request then times out before the lookup does.
func TestRequest_DNSServerIsSilent_FailsWithDialError(t *testing.T) {
	for name, request := range map[string]func(context.Context, *Client) error{
		"pipeline": func(ctx context.Context, c *Client) error { _, err := c.Lock(ctx, "a", LockOptions{}); return err },
		"unary":    func(ctx context.Context, c *Client) error { return c.Do(ctx, http.MethodPost, "/v1/leases", nil, nil) },
	} {
		synctest.Test(t, func(t *testing.T) {
			var retries atomic.Int32
			c, err := New("http://locks.example.com", WithRetryTimeout(time.Minute), WithOnRetry(func(err error) {
				if retries.Add(1); !dialerr.Is(err) {
					t.Errorf("%s: %v", name, err)
				}
			}))
			if err != nil {
				t.Fatal(err)
			}
			c.balancer.lookupHost = func(ctx context.Context, host string) ([]string, error) {
				<-ctx.Done()
				return nil, &net.DNSError{Name: host, IsTimeout: true}
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := request(ctx, c); err == nil || retries.Load() == 0 {
				t.Errorf("%s: got %v after %d retries", name, err, retries.Load())
			}
			c.Close()
			time.Sleep(2 * time.Hour) // for the cleanup and the lookups to end
		})
	}
}

// Without /etc/hosts, a lookup would query DNS, which may not resolve localhost or may resolve it to another machine.
func TestTransport_Localhost_IsNotLookedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for unreachable, want := range map[string]string{"[::1]:1": "127.0.0.1:1", "127.0.0.1:1": "[::1]:1"} {
			if got := newTestBalancer(unreachable, "localhost").dialedAddress(t); got != want {
				t.Errorf("with %s unreachable, localhost leads to %s, want %s", unreachable, got, want)
			}
		}
	})
}

// newClientWithHungSidecar returns a client for a name with three addresses. The first one that it dials accepts
// connections and never responds. The others report an election with a leader.
func newClientWithHungSidecar(t *testing.T, fake *fakeSidecar) *Client {
	t.Helper()
	fake.Server.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"name":"a","leader":{"token":1}}`)
	})
	c, err := New("http://locks.example.com")
	if err != nil {
		t.Fatal(err)
	}
	var hung atomic.Value
	c.balancer.lookupHost = newTestBalancer("").lookupHost
	c.balancer.dialAddr = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if hung.CompareAndSwap(nil, addr); hung.Load() != addr {
			return fake.Dial(ctx, network, addr)
		}
		conn, peer := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, peer) }()
		return conn, nil
	}
	return c
}

func TestGetElection_FirstSidecarHangs_FailsOverWithinDefaultTimeout(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, fake *fakeSidecar) {
		c := newClientWithHungSidecar(t, fake)
		defer c.Close()
		if _, err := c.GetElection(background, "a"); err != nil {
			t.Error(err)
		}
	})
}

func TestGetElection_DeadlineExceeded_NextReadFailsOver(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, fake *fakeSidecar) {
		c := newClientWithHungSidecar(t, fake)
		defer c.Close()
		for _, want := range []error{context.DeadlineExceeded, nil} {
			ctx, cancel := context.WithTimeout(background, 100*time.Millisecond)
			if _, err := c.GetElection(ctx, "a"); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			cancel()
		}
	})
}
