// Package candidate implements the election logic of `sidelock kubernetes-elector`. Applications poll the elector for
// the leader's name and rely on the response until their next poll, so a leader is reported only if its leadership is
// certain to last that long.
//
// The package is not intended for use by other modules, and any release may change it.
package candidate

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
)

// Options configures a Candidate. All fields are required.
type Options struct {
	Election string
	// Value is what [Candidate.Leader] returns on every candidate while this one leads. It must be unique among the
	// candidates and 1 to 1024 bytes long.
	Value  string
	Owner  string
	TTL    time.Duration
	Clock  func() time.Duration // must keep advancing while the machine is suspended
	Report func(error)          // called for each failure that the client does not report itself
}

// A Candidate campaigns in an election until [Candidate.Release] is called. If it loses leadership, it campaigns
// again.
//
// It renews its lease itself instead of using a hold. If the program crashes or hangs, another candidate takes over
// only after the TTL, so earlier responses that named this leader remain valid.
//
// Its methods are safe for concurrent use.
type Candidate struct {
	Options
	client *client.Client

	// The next three fields are modified only by run.
	lease     string
	enrolled  bool // the cluster knows the lease
	published bool // the cluster knows the value

	deadline atomic.Int64 // safe deadline of the leadership, by Clock; 0 if not leading

	releasing atomic.Bool
	stop      context.CancelFunc // stops run
	stopped   chan struct{}      // closed when run returns
}

const (
	requestTimeout     = 10 * time.Second
	standbyWaitTimeout = 30 * time.Second
	renewalsPerTTL     = 4 // normally leaves at least three quarters of the TTL
	minBackoff         = 50 * time.Millisecond
	maxBackoff         = 2 * time.Second
	clockDriftDivisor  = 500 // two monotonic clocks, each accurate to 0.1%, drift by at most 1/500
)

// Campaign joins an election in the background and retries through any outage. Do not use [client.Client.Campaign] in
// the same election, because it gives up leadership without notice.
func Campaign(c *client.Client, o Options) *Candidate {
	x := &Candidate{Options: o, client: c, lease: rand.Text(), stopped: make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	x.stop = cancel
	go x.run(ctx)
	return x
}

// run renews the lease until ctx is done. If the lease is lost, it rejoins the election with a new one.
func (x *Candidate) run(ctx context.Context) {
	defer close(x.stopped)
	for ctx.Err() == nil {
		sent, next := x.Clock(), minBackoff // a standby long-polls, unless the sidecar is shutting down
		switch err := x.renew(ctx, sent); {
		case err == nil:
			if x.published && x.deadline.Load() != 0 {
				next = x.TTL / renewalsPerTTL
			}
			next -= x.Clock() - sent
		case errors.Is(err, client.ErrLost):
			x.deadline.Store(0)
			x.lease, x.enrolled, x.published = rand.Text(), false, false
		case ctx.Err() == nil:
			x.Report(err)
			if next = maxBackoff; x.timeLeft() > 0 {
				next = max(minBackoff, min(maxBackoff, x.timeLeft()/4))
			}
		}
		select {
		case <-time.After(max(time.Millisecond, next)):
		case <-ctx.Done():
		}
	}
}

// renew performs the next step: it joins the election, publishes the value, or renews the lease. For a standby, the
// renewal blocks at the sidecar while it waits for leadership. sent is the Clock reading at the time of the call.
//
// The value is published only after the response to the first request has arrived. If the program exits before that
// response, the sidecar gives up leadership immediately, so no application may have relied on it yet.
func (x *Candidate) renew(ctx context.Context, sent time.Duration) error {
	method, params, timeout := http.MethodPut, url.Values{}, min(requestTimeout, x.TTL/renewalsPerTTL)
	switch {
	case !x.enrolled:
		method, timeout = http.MethodPost, requestTimeout
		params = url.Values{"ttl": {x.TTL.String()}, "owner": {x.Owner}}
	case !x.published:
		params.Set("value", x.Value)
		// Release must wait for this request. Otherwise the cluster could publish the value after Release has
		// withdrawn it.
		ctx = context.WithoutCancel(ctx)
	case x.deadline.Load() == 0:
		params.Set("wait", standbyWaitTimeout.String())
		timeout = requestTimeout + standbyWaitTimeout
	}
	var resp api.Candidacy
	if err := x.request(ctx, method, params, timeout, &resp); err != nil {
		return err
	}
	x.published = x.enrolled // only the first request omits the value
	x.enrolled = true
	if resp.State == "leading" {
		x.deadline.Store(int64(sent + resp.ValidFor.Duration()))
	} else {
		x.deadline.Store(0)
	}
	return nil
}

var errRequestTimeout = errors.New("request to the sidecar timed out")

// request sends a request for the election with the candidate's lease.
func (x *Candidate) request(ctx context.Context, method string, params url.Values, timeout time.Duration,
	resp any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errRequestTimeout)
	defer cancel()
	params.Set("lease", x.lease)
	return x.client.Do(ctx, method, "/v1/elections/"+x.Election, params, resp)
}

// timeLeft returns the time until the safe deadline of the leadership, or 0 if the candidate is not the leader.
func (x *Candidate) timeLeft() time.Duration {
	deadline := x.deadline.Load()
	if deadline == 0 {
		return 0
	}
	return max(0, time.Duration(deadline)-x.Clock())
}

// Leader returns the leader's value, provided that its leadership is certain to last longer than validity from the
// start of the call. It returns "" if there is no leader or the leader is uncertain, as it is without a sidecar,
// without quorum, and after [Candidate.Release].
//
// If this candidate is not the leader, Leader queries the sidecar, and ctx bounds that request. In normal operation,
// leadership is certain for up to three quarters of the TTL, minus the renewal latency. Choose a TTL of at least
// twice validity.
func (x *Candidate) Leader(ctx context.Context, validity time.Duration) string {
	if x.releasing.Load() {
		return ""
	}
	switch left := x.timeLeft(); {
	case left > validity:
		return x.Value
	case left > 0: // no other candidate can be the leader
		return ""
	}
	sent := x.Clock()
	e, err := x.client.GetElection(ctx, x.Election)
	if err != nil || e.Leader == nil || e.Leader.EndReason != "" {
		return ""
	}
	left := e.Leader.ExpiresIn - e.Leader.ExpiresIn/clockDriftDivisor - (x.Clock() - sent)
	if e.Value == x.Value || left <= validity { // a previous run of this program may have published the same value
		return ""
	}
	return e.Value
}

// Release withdraws from the election. [Candidate.Leader] returns "" from the start of the call. Release first clears
// the published value, so that other candidates stop returning it too. If this candidate is the leader, Release then
// waits for the notice period before it gives up leadership. All earlier results of Leader remain valid if notice
// equals the validity that was passed to it.
//
// ctx bounds the call. If Release fails, the leadership expires with the TTL.
func (x *Candidate) Release(ctx context.Context, notice time.Duration) error {
	x.releasing.Store(true)
	x.stop()
	select {
	case <-x.stopped:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// Ask the cluster whether this candidate is the leader, because an earlier response that granted leadership may
	// have been lost.
	var resp api.Candidacy
	err := x.request(ctx, http.MethodPut, url.Values{"value": {""}}, requestTimeout, &resp)
	if err == nil {
		if resp.State == "leading" {
			select {
			case <-time.After(notice):
			case <-ctx.Done():
			}
		}
		x.deadline.Store(0) // for calls to Leader that are already in progress
		err = x.request(ctx, http.MethodDelete, url.Values{}, requestTimeout, new(api.ReleaseResponse))
	}
	if errors.Is(err, client.ErrLost) {
		return nil // there is nothing to release
	}
	return err
}
