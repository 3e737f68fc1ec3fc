package peer

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// slowSecurity delays each handshake that a node accepts.
type slowSecurity struct {
	PlaintextSecurity
	delay *atomic.Int64
}

func (s slowSecurity) Server(_ context.Context, c net.Conn) (net.Conn, error) {
	time.Sleep(time.Duration(s.delay.Load()))
	return c, nil
}

func TestDial_SlowPeer_IsPausedOnlyIfOverloaded(t *testing.T) {
	const ms, maxPause = time.Millisecond, 5 * time.Second
	for _, c := range []struct {
		name          string
		delay, oneWay time.Duration
		others        int // handshakes that the peer has in progress
		maxPause      time.Duration
		wantPause     bool
	}{
		{"overloaded", 300 * ms, 0, minBacklog, maxPause, true},
		{"overloaded, and dialed by a member", 300 * ms, 0, minBacklog, 0, false},
		{"slow without a backlog", 300 * ms, 0, 0, maxPause, false},
		{"frozen", 2 * time.Second, 0, minBacklog, maxPause, false},
		{"distant", 0, 100 * ms, minBacklog, maxPause, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				var delay atomic.Int64
				a := openMux(t, n, "a", func(cfg *Config, _ *Identity) {
					cfg.MaxOverloadPause = func() time.Duration { return c.maxPause }
				})
				b := openMux(t, n, "b", func(cfg *Config, _ *Identity) { cfg.Security = slowSecurity{delay: &delay} })
				a.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
				n.Delay("a", "b", c.oneWay)
				n.Delay("b", "a", c.oneWay)
				dial := func(k ConnKind) error {
					conn, _, err := a.Dial(timeoutContext(t, time.Second), k, "id-b")
					if err == nil {
						conn.Close()
					}
					return err
				}
				b.mu.Lock()
				b.pendingHelloCount += c.others
				b.mu.Unlock()
				delay.Store(int64(c.delay))
				paused := false
				for i := 0; i < 5 && !paused; i++ {
					_ = dial(KindProbe) // a frozen peer times out
					paused = a.CheckOverload("b:5626", KindProbe) != nil
				}
				if paused != c.wantPause {
					t.Errorf("paused: %t, want %t", paused, c.wantPause)
				}
				if err := a.CheckOverload("b:5626", KindForward); err != nil {
					t.Errorf("slow probes delayed another kind of connection: %v", err)
				}
				delay.Store(0)
				for range 2 {
					time.Sleep(c.maxPause)
					if err := dial(KindProbe); err != nil {
						t.Fatal(err)
					}
				}
				if err := a.CheckOverload("b:5626", KindProbe); err != nil {
					t.Errorf("after two quick handshakes: %v", err)
				}
			})
		})
	}
}

func TestOverloadedPeers_OtherHandshake_PausesOnlySoonAfterOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for age, want := range map[time.Duration]bool{overloadTTL: true, overloadTTL + time.Second: false} {
			var o overloadedPeers
			o.record("b", KindProbe, time.Second, minBacklog, time.Hour)
			time.Sleep(age)
			o.record("b", KindForward, time.Second, 0, time.Hour)
			if got := o.isPaused("b", KindForward); got != want {
				t.Errorf("%s after the overload: paused = %t, want %t", age, got, want)
			}
		}
	})
}
