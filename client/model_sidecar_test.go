package client

import (
	"encoding/json"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/api"
)

// modelSidecar models the parts of a sidecar and its cluster that a client's locks depend on. Callers must hold m.mu,
// except for ServeHTTP and the methods that serve a whole request.
type modelSidecar struct {
	clock    *skewedClock
	epoch    atomic.Int64 // odd during a pause
	acquired atomic.Int64 // number of locks acquired
	lost     atomic.Int64
	debug    func(string, ...any)

	mu                   sync.Mutex
	rnd                  *rand.Rand
	leases               map[string]*modelLease
	holders              map[string]string // lock name to lease ID
	token                uint64
	attempts             uint64 // number of attempts to hold a lock
	conns                map[*modelConn]bool
	stalledUntil         time.Time
	rejectPipelinesUntil time.Time // new pipelines get status until this time
	status               int
	fullUntil            time.Time
}

type modelLease struct {
	name               string
	ttl, until, renews time.Duration
	token              uint64
	endReason          string
	attempt            uint64 // latest attempt that held the lock
}

type modelConn struct {
	w      http.ResponseWriter
	writes chan struct{}         // write semaphore; blocking on a mutex would stop fake time
	waits  map[uint64]bool       // IDs of queued requests
	holds  map[string]*modelHold // by lease
	dead   bool
	killed bool
}

type modelHold struct {
	id, attempt uint64
	listed      bool
}

func (l *modelLease) grant(lease string, valid time.Duration) api.LockGrant {
	return api.LockGrant{Name: l.name, State: "held", Lease: lease, Token: l.token, TTL: api.MillisecondsOf(l.ttl),
		ValidFor: api.MillisecondsOf(valid)}
}

func (m *modelSidecar) now() time.Duration { return m.clock.now().boot }

// state returns the current time and a copy of the lease.
func (m *modelSidecar) state(lease string) (time.Duration, modelLease) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.now(), *m.leases[lease]
}

// randomDuration returns a random duration less than d.
func (m *modelSidecar) randomDuration(d time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Duration(m.rnd.Int64N(int64(d)))
}

func (m *modelSidecar) chance(percent int) bool { return m.rnd.IntN(100) < percent }

func (m *modelSidecar) awaitRunning() {
	for {
		m.mu.Lock()
		d := time.Until(m.stalledUntil)
		m.mu.Unlock()
		if d <= 0 {
			return
		}
		time.Sleep(d)
	}
}

// renewAll renews the leases that the connections hold. The caller must hold m.mu.
func (m *modelSidecar) renewAll(force bool) {
	now := m.now()
	for c := range m.conns {
		for lease, h := range c.holds {
			l := m.leases[lease]
			if l.endReason != "" || !force && l.until <= now {
				continue
			}
			if force || now >= l.renews {
				l.until, l.renews = now+l.ttl, now+l.ttl/3
				h.listed = false
			}
		}
	}
}

func (m *modelSidecar) expireIfDue(l *modelLease) {
	if l.endReason == "" && l.until <= m.now() {
		l.endReason = "expired"
	}
}

// hold grants or resumes a lock. The caller must hold m.mu.
func (m *modelSidecar) hold(lease, name string, ttl time.Duration) (*modelLease, *api.Problem) {
	if l := m.leases[lease]; l != nil {
		if m.expireIfDue(l); l.endReason != "" {
			return nil, &api.Problem{Status: 410, Code: api.CodeLeaseEnded, Title: "x", Reason: l.endReason}
		}
		l.until, l.renews = m.now()+l.ttl, m.now()+l.ttl/3
		return l, nil
	}
	if other := m.leases[m.holders[name]]; other != nil {
		if m.expireIfDue(other); other.endReason == "" {
			return nil, &api.Problem{Status: 423, Code: api.CodeLockHeld, Title: "x"}
		}
	}
	m.token++
	l := &modelLease{name: name, ttl: ttl, until: m.now() + ttl, renews: m.now() + ttl/3, token: m.token}
	m.leases[lease], m.holders[name] = l, lease
	return l, nil
}

func (m *modelSidecar) release(lease string) *api.Problem {
	l := m.leases[lease]
	if l == nil {
		return &api.Problem{Status: 409, Code: api.CodeNotHolder, Title: "x"}
	}
	if m.expireIfDue(l); l.endReason != "" && l.endReason != "released" {
		return &api.Problem{Status: 410, Code: api.CodeLeaseEnded, Title: "x", Reason: l.endReason}
	}
	l.endReason = "released"
	for c := range m.conns {
		delete(c.holds, lease)
	}
	return nil
}

// attachHold attaches a lock to the connection, unless a later attempt is already attached.
func (c *modelConn) attachHold(l *modelLease, lease string, id, attempt uint64) {
	if h := c.holds[lease]; h == nil || h.attempt < attempt {
		c.holds[lease] = &modelHold{id: id, attempt: attempt}
	}
	l.attempt = max(l.attempt, attempt)
}

// detachHold removes a hold that the client has closed. The lock is released unless a later hold has superseded this
// one.
func (m *modelSidecar) detachHold(c *modelConn, lease string) {
	attempt := c.holds[lease].attempt
	delete(c.holds, lease)
	for other := range m.conns {
		if other.holds[lease] != nil {
			return
		}
	}
	if l := m.leases[lease]; l.endReason == "" && attempt == l.attempt {
		l.endReason = "disconnected"
		m.debug("%v disconnected: %+v", m.now(), l)
	}
}

func (m *modelSidecar) closeConn(c *modelConn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.conns, c)
	if c.killed {
		panic(http.ErrAbortHandler)
	}
	for lease := range c.holds {
		m.detachHold(c, lease)
	}
}

func writeProblem(w http.ResponseWriter, p *api.Problem) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p)
}

func (m *modelSidecar) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.awaitRunning()
	lease := r.Header.Get(leaseHeader)
	name := strings.TrimPrefix(r.URL.Path, "/v1/locks/")
	m.mu.Lock()
	delay := time.Duration(m.rnd.IntN(20)) * time.Millisecond
	m.mu.Unlock()
	switch {
	case r.URL.Path == "/livez":
		w.WriteHeader(http.StatusOK)
	case r.URL.Path == "/v1/pipeline":
		m.handlePipeline(w, r)
	case r.Method == http.MethodDelete:
		m.mu.Lock()
		p := m.release(lease)
		m.mu.Unlock()
		time.Sleep(delay)
		if p != nil {
			writeProblem(w, p)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"name":"nightly","state":"released"}`)
	case r.Method == http.MethodPut:
		m.mu.Lock()
		l, p := m.leases[lease], (*api.Problem)(nil)
		if l == nil {
			p = &api.Problem{Status: 409, Code: api.CodeNotHolder, Title: "x"}
		} else {
			l, p = m.hold(lease, name, 0)
		}
		var g api.LockGrant
		if p == nil {
			g = l.grant(lease, l.until-m.now())
		}
		m.mu.Unlock()
		time.Sleep(delay)
		if p != nil {
			writeProblem(w, p)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(&g)
	default:
		m.acquire(w, r, lease, name)
	}
}

// acquire serves a unary acquire request.
func (m *modelSidecar) acquire(w http.ResponseWriter, r *http.Request, lease, name string) {
	_ = r.ParseForm()
	ttl, _ := time.ParseDuration(r.Form.Get("ttl"))
	for {
		m.mu.Lock()
		l, p := m.hold(lease, name, ttl)
		var g api.LockGrant
		if p == nil {
			g = l.grant(lease, l.until-m.now())
		}
		m.mu.Unlock()
		switch {
		case p == nil:
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(&g)
			return
		case p.Status != 423 || r.Form.Get("wait") == "0s" || r.Context().Err() != nil:
			writeProblem(w, p)
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}
