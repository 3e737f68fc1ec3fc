package clientconn

import (
	"log/slog"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/internal/budget"
)

func TestConnLimiter_LimitExceeded_RaisesAlarmTemporarily(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewConnLimiter(1, slog.New(slog.DiscardHandler))
		l.Alarms = new(alarm.Set)
		first, second := net.Pipe()
		for _, step := range []struct {
			name   string
			do     func()
			raised bool
		}{
			{"at the limit", func() { l.ConnState(first, http.StateNew) }, false},
			{"over the limit", func() { l.ConnState(second, http.StateNew) }, true},
			{"later", func() { time.Sleep(alarm.RecurrenceWindow) }, false},
		} {
			step.do()
			if got := l.Alarms.Active(); alarm.Contains(got, alarm.ClientConnLimitReached) != step.raised {
				t.Errorf("%s: got alarms %v", step.name, got)
			}
		}
	})
}

func TestConnLimiter_CallerKeepsAllConnectionsBusy_LosesKeepAlive(t *testing.T) {
	const limit = 64
	l := NewConnLimiter(limit, slog.New(slog.DiscardHandler))
	connect := func(caller budget.Caller) (keepAlive bool) {
		c, _ := net.Pipe()
		l.ConnState(c, http.StateNew)
		return l.SetCaller(c, caller)
	}
	for open := 1; open < limit; open++ {
		if got := connect("greedy"); got != (open < 60) {
			t.Errorf("connection %d: keep-alive is %v", open, got)
		}
	}
	if !connect("other") {
		t.Error("another caller lost keep-alive")
	}
}

func TestConnLimiter_CallerAboveShare_IsEvictedBeforeUnreadConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 64
		l := NewConnLimiter(limit, slog.New(slog.DiscardHandler))
		connect := func() net.Conn {
			c, _ := net.Pipe()
			l.ConnState(c, http.StateNew)
			return c
		}
		unread := connect()
		for range limit - 1 {
			l.SetCaller(connect(), "greedy")
		}
		time.Sleep(minIdleBeforeEviction)
		connect()
		if l.conns[unread].evicted {
			t.Error("the connection whose request is unread was evicted")
		}
	})
}

// closeCounter is a connection whose handler never notices that it was closed.
type closeCounter struct {
	net.Conn
	host   byte
	closes int
}

func (c *closeCounter) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.host)} }

func (c *closeCounter) Close() error {
	c.closes++
	return nil
}

func TestConnLimiter_EvictedConnectionsLinger_SlowsDownAccepting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 64
		l := NewConnLimiter(limit, slog.New(slog.DiscardHandler))
		conns := make([]closeCounter, limit)
		for i := range conns {
			l.ConnState(&conns[i], http.StateNew)
		}
		time.Sleep(minIdleBeforeEviction)
		for i := range conns {
			start := time.Now()
			l.ConnState(new(closeCounter), http.StateNew)
			synctest.Wait()
			if paused := time.Since(start) > 0; paused != (i > limit/16) || conns[i].closes != 1 {
				t.Fatalf("eviction %d: paused: %v, and the oldest connection was closed %d times", i, paused, conns[i].closes)
			}
			if l.SetActive(&conns[i], false); l.conns[&conns[i]].isIdle() {
				t.Fatal("an evicted connection can be evicted again")
			}
		}
	})
}

func TestConnLimiter_CallerHasMostConnections_GetsShortGracePeriod(t *testing.T) {
	for own, want := range map[int]time.Duration{32: minIdleBeforeEviction, 33: minIdleOfMajorityCaller} {
		synctest.Test(t, func(t *testing.T) {
			const limit = 64
			l := NewConnLimiter(limit, slog.New(slog.DiscardHandler))
			for i := range limit {
				c := new(closeCounter)
				l.ConnState(c, http.StateNew)
				if i < own {
					l.SetCaller(c, "greedy")
				}
			}
			start := time.Now()
			l.ConnState(new(closeCounter), http.StateNew)
			if waited := time.Since(start); waited != want {
				t.Errorf("caller with %d connections: the next one waited %v, want %v", own, waited, want)
			}
		})
	}
}

func TestConnLimiter_FloodFromAnotherHost_SparesSlowHandshake(t *testing.T) {
	for _, floodHasKey := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const limit = 64
			l := NewConnLimiter(limit, slog.New(slog.DiscardHandler))
			connect := func(host byte) net.Conn {
				c := &closeCounter{host: host}
				l.ConnState(c, http.StateNew)
				for conn, tracked := range l.conns {
					if tracked.evicted {
						l.ConnState(conn, http.StateClosed)
					}
				}
				return c
			}
			for range limit / 3 {
				c := connect(1)
				l.SetCaller(c, "bystander")
				l.SetActive(c, true)
			}
			slow := connect(2)
			for start := time.Now(); time.Since(start) < 5*minIdleBeforeEviction; {
				if c := connect(3); floodHasKey {
					l.SetCaller(c, "greedy")
				}
			}
			if l.conns[slow] == nil {
				t.Errorf("the slow handshake was evicted; the flood has a key: %v", floodHasKey)
			}
		})
	}
}
