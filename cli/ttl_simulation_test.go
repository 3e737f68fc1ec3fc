package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sidelock/sidelock/cli/internal/flags"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/metrics"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// The outages of a sweep start at this many points of the sidecar's renewal cycle, each combined with this many points
// of the client's keepalive cycle.
const (
	renewalPhases   = 12
	keepAlivePhases = 4
)

// This test checks the rule and the figures of docs/concepts/overview.md#choose-a-ttl against a real node.
func TestChooseTTL_OutageAtAnyPhase_SurvivesAsDocumented(t *testing.T) {
	const all = renewalPhases * keepAlivePhases
	for _, c := range []struct {
		holder      string
		options     func(*testing.T, time.Duration) client.LockOptions
		withDefault time.Duration // the outage that the default TTL survives
	}{
		{"client", clientLockOptions, 8 * time.Second},
		{"run", runLockOptions, 5 * time.Second},
	} {
		check := func(ttl, outage time.Duration, want int) {
			t.Run(fmt.Sprintf("%s/ttl=%s/outage=%s", c.holder, ttl, outage), func(t *testing.T) {
				if got := countOutageSurvivors(t, c.options(t, ttl), outage); got != want {
					t.Errorf("%d of %d locks survived, want %d", got, all, want)
				}
			})
		}
		for _, ttl := range []time.Duration{3 * time.Second, 15 * time.Second, time.Minute, 5 * time.Minute} {
			check(ttl, ttl/3, all)
		}
		if c.withDefault > 5*time.Second { // otherwise the loop has checked it
			check(15*time.Second, c.withDefault, all)
		}
		check(15*time.Second, 15*time.Second, 0)
	}
}

func clientLockOptions(_ *testing.T, ttl time.Duration) client.LockOptions {
	return client.LockOptions{TTL: ttl}
}

// runLockOptions returns the options with which `run --ttl` acquires its lock. A child process cannot run in fake time,
// so the test watches the lock's context, whose cancellation is what makes `run` terminate its command.
func runLockOptions(t *testing.T, ttl time.Duration) client.LockOptions {
	inv := &invocation{host: newFakeHost(), stderr: io.Discard, flags: flags.Origins{}, childArgs: []string{os.Args[0]}}
	f := holdFlags{TTL: ttl, clientFlags: clientFlags{Server: "localhost:5625"}}
	if err := f.validate(inv); err != nil {
		t.Fatal(err)
	}
	h, err := f.newHoldRunner(inv, client.KindLock, []string{"job"}, client.LockOptions{})
	if err != nil {
		t.Fatal(err)
	}
	h.options.OnJeopardy = nil // it prints from outside the bubble
	return h.options
}

// bubbleClock is a node's clock in fake time.
type bubbleClock struct{ boot time.Time }

func (c bubbleClock) Monotonic() time.Duration { return time.Since(c.boot) }
func (c bubbleClock) SinceBoot() time.Duration { return time.Since(c.boot) }

// countOutageSurvivors gives one holder per phase an outage of its own, and returns how many of them keep their lock.
func countOutageSurvivors(t *testing.T, o client.LockOptions, outage time.Duration) int {
	var survivors atomic.Int32
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))) // a node rejects the bubble's year 2000
		network := simnet.New()
		defer time.Sleep(2 * time.Hour) // a client retries an unconfirmed release for an hour
		defer network.Close()
		defer serveRealSidecar(t, network, dir)()

		renewalCycle, keepAliveCycle := min(o.TTL/3, 15*time.Second), min(o.TTL/12, 2*time.Second)
		var wg sync.WaitGroup
		for i := range renewalPhases * keepAlivePhases {
			// The first renewal is left out, because it may come early.
			start := renewalCycle + renewalCycle*time.Duration(1+i/keepAlivePhases)/renewalPhases - time.Millisecond
			lead := keepAliveCycle * time.Duration(i%keepAlivePhases) / keepAlivePhases
			wg.Go(func() {
				if survivesOutage(t, network, fmt.Sprint("holder-", i), o, lead, start, outage) {
					survivors.Add(1)
				}
			})
		}
		wg.Wait()
	})
	return int(survivors.Load())
}

// serveRealSidecar starts a cluster of one node, and serves its API on the host "sidecar" until stop is called.
func serveRealSidecar(t *testing.T, network *simnet.Net, dir string) (stop func()) {
	host, clock := network.Host("sidecar"), bubbleClock{time.Now()}
	node, err := raftnode.Open(raftnode.Config{
		DataDir: dir, Name: "n1", PeerAddr: "sidecar:5626", AdvertiseAddr: "sidecar:5626", BootstrapExpect: 1, MaxVoters: 1,
	}, raftnode.Deps{
		Logger: slog.New(slog.DiscardHandler), Recorder: metrics.New(prometheus.NewRegistry(), nil, nil),
		Clock: clock, Network: host, Fatal: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	l, err := host.Listen(":5625")
	if err != nil {
		t.Fatal(err)
	}
	server := httpapi.NewServer(httpapi.New(httpapi.Config{Node: node, Clock: clock}).Handler(), nil, nil)
	go func() { _ = server.Serve(l) }()
	for !node.Status().Ready {
		time.Sleep(100 * time.Millisecond)
	}
	return func() {
		_ = server.Close()
		if err := node.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}
}

// survivesOutage acquires a lock through a local sidecar, which fails at start, counted from the grant. It reports
// whether the lock is still held after the client has had to reconnect and resume it.
//
// The client connects lead before it acquires the lock, which shifts its keepalives against the renewals. During the
// outage, its connection is reset and new ones are refused. The sidecar cannot tell that a simulated connection is
// direct, so it stops renewing the lease without releasing it, which has the same effect as its crash.
func survivesOutage(
	t *testing.T, network *simnet.Net, name string, o client.LockOptions, lead, start, outage time.Duration,
) bool {
	var returnsAt atomic.Pointer[time.Time]
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		if end := returnsAt.Load(); end != nil && time.Now().Before(*end) {
			// Dials fail slowly, which saves thousands of attempts, except during the last second of the outage.
			time.Sleep(min(time.Second, time.Until(*end)-time.Second))
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		return network.Host(name).Dial(ctx, "sidecar:5625")
	}
	c, err := client.New("http://localhost:5625", client.WithTransport(&http.Transport{DialContext: dial}))
	if err != nil {
		t.Error(err)
		return false
	}
	defer c.Close()
	first, err := c.Lock(t.Context(), name+"-first", o)
	if err != nil {
		t.Error(err)
		return false
	}
	time.Sleep(lead)
	lock, err := c.Lock(t.Context(), name, o)
	if err != nil {
		t.Error(err)
		return false
	}
	defer func() { _ = lock.Release(t.Context()) }()
	if err := first.Release(t.Context()); err != nil {
		t.Error(err)
	}

	time.Sleep(start)
	if err := context.Cause(lock.Context()); err != nil {
		t.Errorf("before the outage: %v", err)
	}
	returnsAt.Store(new(time.Now().Add(outage)))
	network.ResetConns(name, "sidecar")
	time.Sleep(max(o.TTL, outage) + time.Second) // no renewal from before the outage lasts this long
	return lock.Context().Err() == nil
}
