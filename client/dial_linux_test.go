package client

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"
)

// named returns listeners at several addresses with one port, and the sidecars of a name that has
// these addresses. To dial the dead one gets no answer.
func named(t *testing.T, dead int) (port string, s *sidecars, listeners []net.Listener) {
	t.Helper()
	s = newSidecars("")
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
	s.lookUp = func(context.Context, string) ([]string, error) { return append([]string{}, addresses...), nil }
	s.ControlContext = func(ctx context.Context, _, address string, _ syscall.RawConn) error {
		if dead >= 0 && address == listeners[dead].Addr().String() {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	return port, s, listeners
}

// dialed returns the address to which a connection leads.
func (s *sidecars) dialed(t *testing.T, port string) string {
	t.Helper()
	conn, err := s.dial(t.Context(), "tcp", "locks.example.com:"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return conn.RemoteAddr().String()
}

// The dial tests depend on dialNext in real time, so they do not run in parallel with the CPU-bound
// simulations of this package, which can delay a goroutine for longer than that.
func TestDial_NameWithThreeAddresses_ClientsSpread(t *testing.T) {
	port, s, _ := named(t, -1)
	used := map[string]bool{}
	for range 100 {
		one := newSidecars("")
		one.lookUp = s.lookUp
		first := one.dialed(t, port)
		if again := one.dialed(t, port); again != first {
			t.Fatalf("one client uses %s and then %s", first, again)
		}
		used[first] = true
	}
	if len(used) != 3 {
		t.Errorf("100 clients use %v", used)
	}
}

// TestDial_AddressSilent_NextAnswersSoon: also if DNS has become silent, as when both were on one machine.
func TestDial_AddressSilent_NextAnswersSoon(t *testing.T) {
	port, s, listeners := named(t, 1)
	dead := listeners[1].Addr().String()
	s.order.Store(&[]string{"127.0.3.2", "127.0.3.3", "127.0.3.1"})
	for _, dnsWorks := range []bool{true, false} {
		if !dnsWorks {
			s.lookUp = func(ctx context.Context, _ string) ([]string, error) { <-ctx.Done(); return nil, ctx.Err() }
		}
		began := time.Now()
		if got := s.dialed(t, port); got == dead {
			t.Errorf("a connection leads to the dead address")
		}
		if took := time.Since(began); took > 3*dialNext {
			t.Errorf("it took %v", took)
		}
	}
}

func TestDial_EveryAddressFails_ErrorSaysWhy(t *testing.T) {
	t.Parallel()
	port, s, listeners := named(t, -1)
	for _, l := range listeners {
		l.Close()
	}
	_, err := s.dial(t.Context(), "tcp", "locks.example.com:"+port)
	if !errors.Is(err, syscall.ECONNREFUSED) || !dialFailed(err) {
		t.Error(err)
	}
}
