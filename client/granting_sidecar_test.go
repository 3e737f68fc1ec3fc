package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// grantingSidecar grants every lock on a pipeline without a script, for tests of how the client manages its connections.
// It rejects unary requests, except for releases once the first pipeline is dead.
//
// A hold with the owner "slow" gets no response, and one with the owner "queued" stays in the queue.
type grantingSidecar struct {
	t testing.TB
	// renewsPeriodically makes the sidecar renew each lock every third of its TTL, as a real one does. Otherwise every
	// keepalive response confirms the whole TTL.
	renewsPeriodically bool
	resumeDelay        time.Duration // how long each resume request takes

	// The test injects faults with these fields. Times are in Unix nanoseconds.
	openDelay    atomic.Int64 // delay before the next pipeline's first response
	stalledUntil atomic.Int64 // nothing is read until this time
	deadFrom     atomic.Int64 // if set, the first pipeline stops responding at this time
	full         atomic.Bool  // reject holds with too_many_requests
	garbage      atomic.Bool  // send a malformed line before the next response

	pipelines   atomic.Int64 // number of pipelines opened so far
	open        atomic.Int64 // number of open pipelines
	rejected    atomic.Int64 // number of rejected unary requests
	holds       atomic.Int64 // number of hold and resume requests
	deadResumes atomic.Int64 // number of resume requests sent on the dead pipeline
	releasedAt  atomic.Int64 // when a lock was last released

	leases sync.Map // lease ID to grantedLease
}

type grantedLease struct {
	ttl       time.Duration
	grantedAt time.Time
}

// grantedHold is a lease on one pipeline.
type grantedHold struct {
	grantedLease
	requestID   uint64
	confirmedAt time.Time // the latest renewal that the client knows of
}

// newClient installs gs as the handler of s and returns a client for it.
func (gs *grantingSidecar) newClient(s *fakeSidecar) *Client {
	s.Server.Handler = gs
	return s.newClient()
}

// awaitRunning blocks while the sidecar is stalled.
func (gs *grantingSidecar) awaitRunning() {
	time.Sleep(time.Until(time.Unix(0, gs.stalledUntil.Load())))
}

func (gs *grantingSidecar) isFirstPipelineDead() bool {
	from := gs.deadFrom.Load()
	return from != 0 && time.Now().UnixNano() >= from
}

func (gs *grantingSidecar) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path == "/v1/pipeline":
		time.Sleep(time.Duration(gs.openDelay.Swap(0)))
		gs.awaitRunning()
		gs.handlePipeline(w, r)
	case r.Method == http.MethodDelete && gs.isFirstPipelineDead():
		gs.releasedAt.Store(time.Now().UnixNano())
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"name":"nightly","state":"released"}`)
	default:
		gs.rejected.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

func (gs *grantingSidecar) handlePipeline(w http.ResponseWriter, r *http.Request) {
	gs.open.Add(1)
	defer gs.open.Add(-1)
	first := gs.pipelines.Add(1) == 1
	held, running := map[string]*grantedHold{}, map[uint64]bool{}
	servePipeline(w, r, func(call *api.PipelineRequest) any {
		gs.awaitRunning()
		if first && gs.isFirstPipelineDead() {
			if call.Op == "resume" {
				gs.deadResumes.Add(1)
			}
			return nil
		}
		if gs.garbage.Swap(false) {
			_, _ = io.WriteString(w, "nonsense\n")
		}
		switch call.Op {
		case "hold", "resume":
			gs.holds.Add(1)
			switch {
			case gs.full.Load():
				return sidecarFullResponse(call)
			case call.Owner == "queued":
				return &api.PipelineEvent{ID: call.ID, Event: "queued", Position: 1}
			case call.Owner == "slow":
				if running[call.ID] = true; len(running) == 512 {
					gs.t.Error("the client has 512 acquires open, so a sidecar would reject the next")
				}
				return nil
			}
			held[call.Lease] = gs.grantHold(call)
			return grantResponse(call, held[call.Lease].ttl)
		case "renew":
			return grantResponse(call, 15*time.Second)
		case "keepalive":
			return &api.PipelineKeepAlive{ID: call.ID, Status: http.StatusOK, Holds: gs.listRenewed(held)}
		case "cancel", "abandon":
			delete(running, call.RequestID) // a real sidecar counts it until its command has a result
		case "release":
			gs.releasedAt.Store(time.Now().UnixNano())
		}
		delete(held, call.Lease)
		return okResponse(call)
	})
}

// grantHold serves a hold or resume request. A resume carries no TTL, so it gets the one recorded for its lease.
func (gs *grantingSidecar) grantHold(call *api.PipelineRequest) *grantedHold {
	if call.Op == "resume" {
		time.Sleep(gs.resumeDelay)
	}
	ttl, _ := time.ParseDuration(call.TTL)
	lease, _ := gs.leases.LoadOrStore(call.Lease, grantedLease{ttl: ttl, grantedAt: time.Now()})
	return &grantedHold{grantedLease: lease.(grantedLease), requestID: call.ID, confirmedAt: time.Now()}
}

// listRenewed returns the validity of the holds that were renewed since the previous keepalive response.
func (gs *grantingSidecar) listRenewed(held map[string]*grantedHold) (renewed []api.LeaseValidity) {
	for _, h := range held {
		validFor := h.ttl
		if gs.renewsPeriodically {
			renewedAt := h.grantedAt.Add(time.Since(h.grantedAt).Truncate(h.ttl / 3))
			if !renewedAt.After(h.confirmedAt) {
				continue
			}
			h.confirmedAt = renewedAt
			validFor -= time.Since(renewedAt)
		}
		renewed = append(renewed, api.LeaseValidity{RequestIDs: []uint64{h.requestID}, ValidFor: api.MillisecondsOf(validFor)})
	}
	return renewed
}

// servePipeline serves the requests of a pipeline sequentially, and rejects other HTTP requests. respond returns nil
// to leave a request without a response.
func servePipeline(w http.ResponseWriter, r *http.Request, respond func(*api.PipelineRequest) any) {
	if r.URL.Path != "/v1/pipeline" {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex()
	w.Header().Set("Content-Type", "application/x-ndjson")
	lines, enc := json.NewDecoder(r.Body), json.NewEncoder(w)
	for {
		_ = control.Flush()
		var call api.PipelineRequest
		if lines.Decode(&call) != nil {
			return
		}
		if line := respond(&call); line != nil {
			_ = enc.Encode(line)
		}
	}
}

// grantResponse returns a response that grants the lock.
func grantResponse(call *api.PipelineRequest, ttl time.Duration) any {
	valid := api.MillisecondsOf(ttl)
	return &api.PipelineGrant{ID: call.ID, Status: http.StatusCreated,
		LockGrant: api.LockGrant{Lease: call.Lease, Token: 7, TTL: valid, ValidFor: valid}}
}

// sidecarFullResponse returns a too_many_requests rejection.
func sidecarFullResponse(call *api.PipelineRequest) any {
	return &api.PipelineProblem{ID: call.ID, Status: http.StatusTooManyRequests, RetryAfter: 1,
		Problem: api.Problem{Code: api.CodeTooManyRequests, Title: "Sidecar is full"}}
}

// okResponse returns a successful response to a release or cancel.
func okResponse(call *api.PipelineRequest) any {
	return &api.PipelineCancelResponse{ID: call.ID, Status: http.StatusOK}
}

// holdMany acquires n locks.
func holdMany(t *testing.T, c *Client, n int, ttl time.Duration) []*Lock {
	t.Helper()
	held := make([]*Lock, n)
	for i := range held {
		held[i] = mustHold(t, c, fmt.Sprint("order-", i), LockOptions{TTL: ttl})
	}
	return held
}

// holdConcurrently is like holdMany, but acquires all locks at the same time.
func holdConcurrently(t *testing.T, c *Client, n int, ttl time.Duration) []*Lock {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	held, errs := make([]*Lock, n), make([]error, n)
	var wg sync.WaitGroup
	for i := range held {
		wg.Go(func() { held[i], errs[i] = c.Lock(ctx, fmt.Sprint("order-", i), LockOptions{TTL: ttl}) })
	}
	wg.Wait()
	if err := cmp.Or(errs...); err != nil {
		t.Fatal(err)
	}
	return held
}

// wantAllHeld checks that no lock is lost, and releases them.
func wantAllHeld(t *testing.T, held []*Lock) {
	t.Helper()
	lost := 0
	for _, l := range held {
		if l.Context().Err() != nil {
			lost++
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d locks are lost", lost, len(held))
	}
	for _, l := range held {
		mustRelease(t, l)
	}
}

// breakPipeline closes the connection that the client's locks share.
func (c *Client) breakPipeline() {
	c.session.mu.Lock()
	p := c.session.activePipeline
	c.session.mu.Unlock()
	p.cancel(io.EOF)
}
