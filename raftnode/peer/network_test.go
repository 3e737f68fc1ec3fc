package peer

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/discover"
)

// slowResolver is a Resolver that responds after a delay.
type slowResolver struct {
	delay time.Duration
	addr  netip.Addr
	err   error
}

func (r *slowResolver) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	select {
	case <-time.After(r.delay):
		if r.err != nil {
			return nil, r.err
		}
		return []netip.Addr{r.addr}, nil
	case <-ctx.Done():
		return nil, &net.DNSError{Err: "i/o timeout", Name: host, IsTimeout: true}
	}
}

func (*slowResolver) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	return "", nil, errors.New("unexpected")
}

// A resolver falls back to the second DNS server after 5 s, which is longer than a dial may take.
func TestResolve_FirstDNSServerDown_LaterDialsSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, n := &slowResolver{delay: 5 * time.Second, addr: netip.MustParseAddr("10.0.0.1")}, TCPNetwork{}
		find := func() (string, time.Duration) {
			began := time.Now()
			found, err := n.resolve(timeoutContext(t, time.Second), "n1:5626", r)
			if err != nil {
				return err.Error(), time.Since(began)
			}
			return found[0], time.Since(began)
		}
		began := time.Now()
		for got := ""; got != "10.0.0.1:5626"; got, _ = find() {
			if time.Since(began) > 6*time.Second {
				t.Fatalf("after %v: %s", time.Since(began), got)
			}
		}
		if got, took := find(); got != "10.0.0.1:5626" || took > staleDNSFallbackDelay {
			t.Errorf("the next dial: %s after %v", got, took)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait() // orders the reads of the background lookup before the next write
		r.delay, r.addr = 0, netip.MustParseAddr("10.0.0.2")
		if got, _ := find(); got != "10.0.0.2:5626" {
			t.Errorf("after DNS responds: got %s, want 10.0.0.2:5626", got)
		}
		r.delay = time.Hour
		for range 30 {
			if got, took := find(); got != "10.0.0.2:5626" || took > staleDNSFallbackDelay {
				t.Fatalf("without DNS: %s after %v", got, took)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(discover.LookupTimeout) // let the last background lookup finish
	})
}

// Many dials have a timeout of half a second, and a starting node dials a peer several times concurrently.
func TestResolve_SlowDNSServer_FirstDialsSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, n := &slowResolver{delay: 300 * time.Millisecond, addr: netip.MustParseAddr("10.0.0.1")}, TCPNetwork{}
		var dials sync.WaitGroup
		for range 4 {
			dials.Go(func() {
				began := time.Now()
				found, err := n.resolve(timeoutContext(t, 500*time.Millisecond), "n1:5626", r)
				if took := time.Since(began); err != nil || took > r.delay {
					t.Errorf("%v %v after %v", found, err, took)
				}
			})
		}
		dials.Wait()
		missing := &slowResolver{delay: r.delay, err: &net.DNSError{Err: "no such host", Name: "n2", IsNotFound: true}}
		if _, err := n.resolve(timeoutContext(t, 500*time.Millisecond), "n2:5626", missing); !errors.As(err, new(*net.DNSError)) ||
			!strings.Contains(err.Error(), "name does not exist") {
			t.Error(err)
		}
		time.Sleep(discover.LookupTimeout)
	})
}

func TestDialFirst_FirstAddressUnreachable_UsesNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer theirs.Close()
		refused := errors.New("refused")
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			switch addr {
			case "silent":
				<-ctx.Done()
				return nil, ctx.Err()
			case "refuses":
				return nil, refused
			}
			return ours, nil
		}
		began := time.Now()
		conn, err := dialFirstReachable(timeoutContext(t, time.Second), []string{"refuses", "silent", "works"}, dial)
		if conn != ours || err != nil || time.Since(began) != nextAddressDialDelay {
			t.Errorf("%v %v after %v", conn, err, time.Since(began))
		}
		if _, err = dialFirstReachable(timeoutContext(t, time.Second), []string{"refuses", "refuses"}, dial); !errors.Is(err, refused) {
			t.Error(err)
		}
	})
}

// With --raft-timing fast, Raft has 225 ms for a dial.
func TestDialFirst_ShortDeadline_TriesEveryAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer theirs.Close()
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == "works" && ctx.Err() == nil {
				return ours, nil
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		if conn, err := dialFirstReachable(timeoutContext(t, 225*time.Millisecond), []string{"silent", "silent", "works"}, dial); conn != ours {
			t.Error(err)
		}
	})
}

// A dial that fails because ctx is done must also be reported, or dialFirstReachable would wait for it forever.
func TestDialFirst_AllUnreachable_ReturnsAtDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		for range 30 {
			if _, err := dialFirstReachable(timeoutContext(t, time.Second), []string{"a", "b"}, silent); !errors.Is(err, context.DeadlineExceeded) {
				t.Error(err)
			}
		}
	})
}
