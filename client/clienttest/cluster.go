package clienttest

import (
	"cmp"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/sidelock/sidelock/api"
)

// cluster holds the locks and elections that a set of sidecars share.
type cluster struct {
	mu         sync.Mutex
	claims     []*claim          // in order of arrival
	tombstones map[string]string // lease ID to the reason why the lease no longer exists
	conns      map[*pipelineConn]struct{}
	rounds     map[roundKey]*roundState
	values     map[string]*api.Value // by lock name
	token      uint64
	index      uint64
	indexes    map[resourceKey]uint64 // index of each resource's last change
	changed    chan struct{}          // closed and replaced on every update
	timer      *time.Timer            // fires when the next claim expires
}

// resourceKey identifies a lock or an election.
type resourceKey struct{ kind, name string }

// roundKey identifies a round of a lock.
type roundKey struct{ lock, name string }

// roundState records how often a round has run and whether it is done.
type roundState struct {
	count int
	done  bool
}

// claim is a lease's slot at one or more resources, as holder or waiter.
type claim struct {
	req       api.PipelineRequest
	names     []string
	ttl       time.Duration
	token     uint64 // zero while waiting
	grantedAt time.Time
	conn      *pipelineConn // receives the claim's messages; nil if detached
	expiresAt time.Time     // zero while a sidecar is renewing the claim
	forced    bool
	position  int
}

func newCluster() *cluster {
	g := &cluster{tombstones: map[string]string{}, indexes: map[resourceKey]uint64{}, conns: map[*pipelineConn]struct{}{},
		rounds: map[roundKey]*roundState{}, values: map[string]*api.Value{}, token: uint64(time.Now().UnixMicro()),
		changed: make(chan struct{})}
	g.timer = time.AfterFunc(time.Hour, func() { g.update(func() {}) })
	g.timer.Stop()
	return g
}

// update calls f with the cluster locked, and then expires and grants claims.
func (g *cluster) update(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f()
	for _, p := range slices.Clone(g.claims) {
		if !p.expiresAt.IsZero() && !time.Now().Before(p.expiresAt) {
			p.send(&api.PipelineEvent{ID: p.req.ID, Event: "lost", Reason: "expired"})
			g.removeClaim(p, "expired")
		}
	}
	for _, p := range slices.Clone(g.claims) {
		if code := g.checkRound(p); p.token == 0 && code != "" {
			g.rejectWaiter(p, http.StatusConflict, code)
		}
	}
	next := time.Hour
	for i, p := range g.claims {
		if p.token == 0 && g.canGrant(i) {
			g.token++
			p.token, p.grantedAt = g.token, time.Now()
			g.roundOf(p).count++
			g.bumpIndex(p)
			p.send(p.grantMessage(201))
		} else if p.token == 0 {
			g.notifyPosition(i)
		}
		if !p.expiresAt.IsZero() {
			next = min(next, time.Until(p.expiresAt))
		}
	}
	g.timer.Reset(next)
	close(g.changed)
	g.changed = make(chan struct{})
}

// bumpIndex records a change to the resources of p.
func (g *cluster) bumpIndex(p *claim) {
	g.index++
	for _, name := range p.names {
		g.indexes[resourceKey{p.req.Kind, name}] = g.index
	}
}

// canGrant reports whether the waiting claim at index i can be granted all of its resources.
func (g *cluster) canGrant(i int) bool {
	for _, name := range g.claims[i].names {
		limits, holders := []int{g.claims[i].limit()}, 1
		for j, q := range g.claims {
			if j == i || q.req.Kind != g.claims[i].req.Kind || !q.covers(name) {
				continue
			}
			if q.token == 0 && j < i {
				return false
			} else if q.token != 0 {
				limits, holders = append(limits, q.limit()), holders+1
			}
		}
		if holders > slices.Min(limits) {
			return false
		}
	}
	return true
}

func (g *cluster) roundOf(p *claim) *roundState {
	key := roundKey{p.names[0], p.req.Round}
	if g.rounds[key] == nil {
		g.rounds[key] = &roundState{}
	}
	return g.rounds[key]
}

// checkRound returns an error code if the round of p may not run again, and "" otherwise.
func (g *cluster) checkRound(p *claim) string {
	state := g.roundOf(p)
	running := slices.ContainsFunc(g.claims, func(q *claim) bool {
		return q.token != 0 && q.covers(p.names[0]) && q.req.Round == p.req.Round
	})
	switch {
	case p.req.Round == "" || running:
		return ""
	case state.done:
		return api.CodeRoundDone
	case state.count >= max(1, p.req.MaxAttempts):
		return api.CodeRoundFailed
	}
	return ""
}

// notifyPosition sends the claim at index i its queue position if that has changed.
func (g *cluster) notifyPosition(i int) {
	p, position := g.claims[i], 1
	for _, q := range g.claims[:i] {
		if q.token == 0 && q.req.Kind == p.req.Kind && q.covers(p.names[0]) {
			position++
		}
	}
	if position != p.position {
		p.position = position
		p.send(&api.PipelineEvent{ID: p.req.ID, Event: "queued", Position: position})
	}
}

// findClaim returns the claim of a lease, or nil.
func (g *cluster) findClaim(lease string) *claim {
	if i := slices.IndexFunc(g.claims, func(p *claim) bool { return p.req.Lease == lease }); i >= 0 {
		return g.claims[i]
	}
	return nil
}

func (g *cluster) removeClaim(p *claim, reason string) {
	g.claims = slices.DeleteFunc(g.claims, func(q *claim) bool { return p == q })
	g.tombstones[p.req.Lease] = reason
	g.bumpIndex(p)
}

// rejectWaiter removes a waiting claim and sends it an error that lists the current holders.
func (g *cluster) rejectWaiter(p *claim, status int, code string) {
	prob := newProblem(status, code, "")
	for _, q := range g.claims {
		if q.token != 0 && q.req.Kind == p.req.Kind && q.covers(p.names[0]) {
			prob.Holders = append(prob.Holders, q.holder())
		}
	}
	g.removeClaim(p, code)
	p.send(&api.PipelineProblem{ID: p.req.ID, Status: status, Problem: *prob})
}

// release releases a lease. It is idempotent. exit is the exit code of the lease's round, and unused means that no
// work ran.
func (g *cluster) release(lease, exit string, unused bool) *api.Problem {
	if p := g.findClaim(lease); p != nil {
		state := g.roundOf(p)
		if state.done = exit == "0"; unused && p.token != 0 {
			state.count--
		}
		g.removeClaim(p, "released")
	}
	if g.tombstones[lease] != "released" {
		return g.leaseEndedProblem(lease)
	}
	return nil
}

func (g *cluster) leaseEndedProblem(lease string) *api.Problem {
	p := newProblem(http.StatusGone, api.CodeLeaseEnded, "lease is no longer valid")
	p.Reason = cmp.Or(g.tombstones[lease], "expired")
	return p
}

// stopRenewals makes the claims that s was renewing expire after their TTL, and calls each on every one of them.
func (g *cluster) stopRenewals(s *Sidecar, each func(*claim)) {
	for _, p := range g.claims {
		if p.conn != nil && p.conn.sidecar == s {
			p.expiresAt = time.Now().Add(p.ttl)
			each(p)
		}
	}
}

func (p *claim) covers(name string) bool { return slices.Contains(p.names, name) }

func (p *claim) send(line any) {
	if p.conn != nil {
		p.conn.send(line)
	}
}

// limit returns the maximum number of holders that the claim allows.
func (p *claim) limit() int {
	switch {
	case p.req.Mode == "shared":
		return 1 << 30
	case p.req.Limit == 0:
		return 1
	}
	return p.req.Limit
}

func (p *claim) validFor() api.Milliseconds {
	if p.expiresAt.IsZero() {
		return api.MillisecondsOf(p.ttl)
	}
	return api.MillisecondsOf(time.Until(p.expiresAt))
}

func (p *claim) grantMessage(status int) *api.PipelineGrant {
	g := &api.PipelineGrant{ID: p.req.ID, Status: status, LockGrant: api.LockGrant{Name: p.names[0], State: "held",
		Lease: p.req.Lease, Owner: p.req.Owner, Token: p.token, TTL: api.MillisecondsOf(p.ttl), ValidFor: p.validFor()}}
	if p.req.Kind == "election" {
		g.State = "leading"
	}
	return g
}

func (p *claim) holder() api.Holder {
	h := api.Holder{Owner: p.req.Owner, Token: p.token, HeldFor: api.MillisecondsOf(time.Since(p.grantedAt)),
		ExpiresIn: p.validFor(), Metadata: p.req.Metadata}
	if p.forced {
		h.EndReason = "force_released"
	}
	return h
}

// lockState returns the response to GET /v1/locks/NAME and its index.
func (g *cluster) lockState(name string) (any, uint64) {
	l := &api.Lock{Name: name, State: "free", Holders: []api.Holder{}, Queue: []api.Waiter{}, Index: g.indexes[resourceKey{"lock", name}]}
	for _, p := range g.claims {
		if p.req.Kind != "lock" || !p.covers(name) {
			continue
		}
		if p.token == 0 {
			l.Queue = append(l.Queue, api.Waiter{Owner: p.req.Owner})
		} else {
			l.State, l.Holders = "held", append(l.Holders, p.holder())
		}
	}
	return l, l.Index
}

// electionState returns the response to GET /v1/elections/NAME and its index.
func (g *cluster) electionState(name string) (any, uint64) {
	e := &api.Election{Name: name, Candidates: []api.Candidate{},
		Index: g.indexes[resourceKey{"election", name}]}
	for _, p := range g.claims {
		if p.req.Kind != "election" || !p.covers(name) {
			continue
		}
		if h := p.holder(); p.token == 0 {
			e.Candidates = append(e.Candidates, api.Candidate{Owner: h.Owner, Value: p.req.Value, Metadata: h.Metadata})
		} else {
			e.Leader = &api.Leader{Owner: h.Owner, Value: p.req.Value, Token: h.Token, HeldFor: h.HeldFor,
				ExpiresIn: h.ExpiresIn, Metadata: h.Metadata, EndReason: h.EndReason}
		}
	}
	return e, e.Index
}
