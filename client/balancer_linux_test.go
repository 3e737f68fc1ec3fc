package client

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"
)

// listenOnAddresses listens on the same port at several addresses, and returns a balancer for a host name that
// resolves to them. Dialing the dead address gets no response.
func listenOnAddresses(t *testing.T, dead int) (port string, s *balancer, listeners []net.Listener) {
	t.Helper()
	s = newBalancer("")
	var addresses []string
	for i := range 3 {
		host := "127.0.3." + string(rune('1'+i))
		l, err := net.Listen("tcp", net.JoinHostPort(host, port))
		if port == "" {
			l, err = net.Listen("tcp", host+":0")
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		_, port, _ = net.SplitHostPort(l.Addr().String())
		addresses, listeners = append(addresses, host), append(listeners, l)
	}
	s.lookupHost = func(context.Context, string) ([]string, error) { return append([]string{}, addresses...), nil }
	s.ControlContext = func(ctx context.Context, _, address string, _ syscall.RawConn) error {
		if dead >= 0 && address == listeners[dead].Addr().String() {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	return port, s, listeners
}

// dialedAddress dials and returns the address that it connected to.
func (s *balancer) dialedAddress(t *testing.T, port string) string {
	t.Helper()
	conn, err := s.dial(t.Context(), "tcp", "locks.example.com:"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return conn.RemoteAddr().String()
}

// The dial tests depend on dialFallbackDelay in real time, so they do not run in parallel with this package's
// CPU-bound simulations, which can delay a goroutine for longer than that.
func TestDial_MultipleAddresses_SpreadsClients(t *testing.T) {
	port, s, _ := listenOnAddresses(t, -1)
	used := map[string]bool{}
	for range 100 {
		one := newBalancer("")
		one.lookupHost = s.lookupHost
		first := one.dialedAddress(t, port)
		if again := one.dialedAddress(t, port); again != first {
			t.Fatalf("one client uses %s and then %s", first, again)
		}
		used[first] = true
	}
	if len(used) != 3 {
		t.Errorf("100 clients use %v", used)
	}
}

// Failover must also work if DNS is unreachable, as happens when it ran on the same machine as the sidecar.
func TestDial_AddressUnreachable_FailsOverQuickly(t *testing.T) {
	port, s, listeners := listenOnAddresses(t, 1)
	dead := listeners[1].Addr().String()
	s.addrs.Store(&[]string{"127.0.3.2", "127.0.3.3", "127.0.3.1"})
	for _, dnsWorks := range []bool{true, false} {
		if !dnsWorks {
			s.lookupHost = func(ctx context.Context, _ string) ([]string, error) { <-ctx.Done(); return nil, ctx.Err() }
		}
		began := time.Now()
		if got := s.dialedAddress(t, port); got == dead {
			t.Errorf("a connection leads to the dead address")
		}
		if took := time.Since(began); took > 3*dialFallbackDelay {
			t.Errorf("it took %v", took)
		}
	}
}

func TestDial_AllAddressesFail_ReturnsCause(t *testing.T) {
	t.Parallel()
	port, s, listeners := listenOnAddresses(t, -1)
	for _, l := range listeners {
		l.Close()
	}
	_, err := s.dial(t.Context(), "tcp", "locks.example.com:"+port)
	if !errors.Is(err, syscall.ECONNREFUSED) || !isDialError(err) {
		t.Error(err)
	}
}
