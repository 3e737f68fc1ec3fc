package raftnode

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
)

// distances are the longest supported round trips of the timing profiles, see docs/operations.md.
var distances = map[string]time.Duration{"fast": 20 * time.Millisecond, "lan": 100 * time.Millisecond,
	"wan": 600 * time.Millisecond}

// atEachDistance runs f with each timing profile. apart makes a world one of distant hosts.
func atEachDistance(t *testing.T, f func(t *testing.T, profile, apart func(*world))) {
	for name, roundTrip := range distances {
		t.Run(name, func(t *testing.T) {
			f(t, func(w *world) {
				w.timing, _ = TimingByName(name)
				w.deps = func(d *Deps) { d.Security = handshake{} }
			}, func(w *world) {
				hosts := []string{"n1", "n2", "n3", "n4"}
				for _, from := range hosts {
					for _, to := range hosts {
						w.net.Delay(from, to, roundTrip/2)
					}
				}
			})
		})
	}
}

// handshake takes one round trip, like TLS, and its messages do not pass where smallPackets is in effect.
type handshake struct{ peer.Plain }

const handshakeSize = 5000

func (handshake) Client(_ context.Context, c net.Conn, _ string) (net.Conn, error) {
	_, err := c.Write(make([]byte, handshakeSize))
	if err == nil {
		_, err = io.ReadFull(c, make([]byte, handshakeSize))
	}
	return c, err
}

func (handshake) Server(_ context.Context, c net.Conn) (net.Conn, error) {
	_, err := io.ReadFull(c, make([]byte, handshakeSize))
	if err == nil {
		_, err = c.Write(make([]byte, handshakeSize))
	}
	return c, err
}

func TestFarApart_FreshSidecars_FormGroup(t *testing.T) {
	atEachDistance(t, func(t *testing.T, profile, apart func(*world)) {
		var began time.Time
		inFakeTime(t, 3, func(w *world) {
			t.Logf("formed after %v", time.Since(began))
			w.works("l")
		}, profile, apart, func(w *world) { began, w.formsWithin = time.Now(), time.Minute })
	})
}

func TestFarApart_NewSidecar_Joins(t *testing.T) {
	atEachDistance(t, func(t *testing.T, profile, apart func(*world)) {
		inFakeTime(t, 3, func(w *world) {
			apart(w)
			w.sleep(10 * time.Second)
			began, h := time.Now(), w.join("n4", nil)
			w.eventually(20*time.Second, "the new sidecar is ready", func() bool { return h.up().Status().Ready })
			w.works("l")
			t.Logf("granted after %v", time.Since(began))
		}, profile)
	})
}

// TestFarApart_LeaderLost_OthersGrant has an agent too, which has to find the next leader.
func TestFarApart_LeaderLost_OthersGrant(t *testing.T) {
	for what, end := range map[string]func(*host){"killed": (*host).kill, "without power": (*host).crash} {
		t.Run(what, func(t *testing.T) {
			atEachDistance(t, func(t *testing.T, profile, apart func(*world)) {
				inFakeTime(t, 4, func(w *world) {
					apart(w)
					w.sleep(10 * time.Second)
					end(w.leader())
					t.Logf("all grant after %v", w.works("l"))
				}, profile, crew(0))
			})
		})
	}
}

func TestFarApart_CrashedMember_Returns(t *testing.T) {
	atEachDistance(t, func(t *testing.T, profile, apart func(*world)) {
		inFakeTime(t, 3, func(w *world) {
			apart(w)
			w.sleep(10 * time.Second)
			h := w.follower()
			h.kill()
			w.sleep(3 * time.Second)
			began := time.Now()
			h.start()
			w.eventually(15*time.Second, "the member is ready", func() bool { return h.up().Status().Ready })
			w.works("l") // the first request of a new process takes many round trips, and may need a retry
			t.Logf("granted after %v", time.Since(began))
		}, profile)
	})
}
