// Package candidate takes part in elections for `sidelock kubernetes-elector`, which tells other
// programs who leads. They rely on the answer until they ask again.
// It is not for other modules: any release may change it.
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

// Options are the options of a candidate. All fields are required.
type Options struct {
	Election string
	// Value is what [Candidate.Leader] returns at all candidates while this one leads. Each
	// candidate needs a different one, of 1 to 1024 bytes.
	Value  string
	Owner  string
	TTL    time.Duration
	Clock  func() time.Duration // continues while the machine is suspended
	Report func(error)          // gets each failure that the client does not report itself
}

// Candidate takes part in an election until [Candidate.Release]. If it loses the lead, it campaigns
// again.
//
// It renews its lease itself, without a hold. If the program crashes or hangs, another candidate
// leads only after the TTL. Earlier answers about this leader therefore stay valid.
//
// Its methods may be called concurrently.
type Candidate struct {
	Options
	c *client.Client

	// run alone changes the next three fields.
	lease     string
	entered   bool // the group knows the lease
	published bool // the group knows the value

	until atomic.Int64 // safe deadline of the lead, by Clock; 0: it does not lead

	releasing atomic.Bool
	stop      context.CancelFunc // ends run
	stopped   chan struct{}      // closed when run has ended
}

const (
	answerWithin   = 10 * time.Second
	standbyWait    = 30 * time.Second
	renewalsPerTTL = 4 // so that in normal operation at least three quarters of the TTL are left
	shortestPause  = 50 * time.Millisecond
	longestPause   = 2 * time.Second
	driftOneIn     = 500 // the greatest drift of two monotonic clocks, which are accurate to 0.1 %
)

// Stand enters an election in the background, and retries through all outages. Do not use
// [client.Client.Campaign] in the same election: it releases the lead without notice.
func Stand(c *client.Client, o Options) *Candidate {
	x := &Candidate{Options: o, c: c, lease: rand.Text(), stopped: make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	x.stop = cancel
	go x.run(ctx)
	return x
}

// run renews the lease until ctx ends, and enters the election again when the lease has ended.
func (x *Candidate) run(ctx context.Context) {
	defer close(x.stopped)
	for ctx.Err() == nil {
		sent, next := x.Clock(), shortestPause // a standby waits at the sidecar, unless that shuts down
		switch err := x.renew(ctx, sent); {
		case err == nil:
			if x.published && x.until.Load() != 0 {
				next = x.TTL / renewalsPerTTL
			}
			next -= x.Clock() - sent
		case errors.Is(err, client.ErrLost):
			x.until.Store(0)
			x.lease, x.entered, x.published = rand.Text(), false, false
		case ctx.Err() == nil:
			x.Report(err)
			if next = longestPause; x.left() > 0 {
				next = max(shortestPause, min(longestPause, x.left()/4))
			}
		}
		select {
		case <-time.After(max(time.Millisecond, next)):
		case <-ctx.Done():
		}
	}
}

// renew enters the election, publishes the value, or renews the lease. For a standby it then waits
// at the sidecar until the candidate leads. sent is the time of the call.
//
// The value is published only after the answer to the first request. If the program ends before
// that answer, the sidecar gives up the lead at once, and nobody may have relied on it.
func (x *Candidate) renew(ctx context.Context, sent time.Duration) error {
	method, parameters, within := http.MethodPut, url.Values{}, min(answerWithin, x.TTL/renewalsPerTTL)
	switch {
	case !x.entered:
		method, within = http.MethodPost, answerWithin
		parameters = url.Values{"ttl": {x.TTL.String()}, "owner": {x.Owner}}
	case !x.published:
		parameters.Set("value", x.Value)
		// Release waits for this request. Otherwise the group could publish the value after Release
		// has withdrawn it.
		ctx = context.WithoutCancel(ctx)
	case x.until.Load() == 0:
		parameters.Set("wait", standbyWait.String())
		within = answerWithin + standbyWait
	}
	var a api.Candidacy
	if err := x.call(ctx, method, parameters, within, &a); err != nil {
		return err
	}
	x.published = x.entered // only the first request has no value
	x.entered = true
	if a.State == "leading" {
		x.until.Store(int64(sent + a.ValidFor.Duration()))
	} else {
		x.until.Store(0)
	}
	return nil
}

var errNoAnswer = errors.New("the sidecar does not answer in time")

// call makes a call with the lease.
func (x *Candidate) call(ctx context.Context, method string, parameters url.Values, within time.Duration,
	answer any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, within, errNoAnswer)
	defer cancel()
	parameters.Set("lease", x.lease)
	return x.c.Call(ctx, method, "/v1/elections/"+x.Election, parameters, answer)
}

// left returns the time until the safe deadline of the lead; 0 if the candidate does not lead.
func (x *Candidate) left() time.Duration {
	until := x.until.Load()
	if until == 0 {
		return 0
	}
	return max(0, time.Duration(until)-x.Clock())
}

// Leader returns the value of the candidate that leads, if the lead lasts for longer than lasting
// from the start of the call. It returns "" if there is no leader, or if that is uncertain: without
// a sidecar, without a majority, and after [Candidate.Release].
//
// If another candidate leads, Leader asks the sidecar, and ctx limits the time for that. In normal
// operation the lead is certain for up to three quarters of the TTL, less the time that a renewal
// takes. Choose a TTL of at least twice lasting.
func (x *Candidate) Leader(ctx context.Context, lasting time.Duration) string {
	if x.releasing.Load() {
		return ""
	}
	switch left := x.left(); {
	case left > lasting:
		return x.Value
	case left > 0: // nobody else leads
		return ""
	}
	sent := x.Clock()
	e, err := x.c.GetElection(ctx, x.Election)
	if err != nil || e.Leader == nil || e.Leader.Ended != "" {
		return ""
	}
	left := e.Leader.ExpiresIn - e.Leader.ExpiresIn/driftOneIn - (x.Clock() - sent)
	if e.Value == x.Value || left <= lasting { // an earlier run of this program may have its value
		return ""
	}
	return e.Value
}

// Release ends the candidacy. [Candidate.Leader] returns "" from the start of the call. Release
// first withdraws the value, so that other candidates do not return it either. If this candidate
// leads, Release then waits for notice before it gives up the lead. If notice is the lasting that
// was passed to Leader, all earlier answers stay valid. ctx limits the call. After an error the
// lead ends with the TTL.
func (x *Candidate) Release(ctx context.Context, notice time.Duration) error {
	x.releasing.Store(true)
	x.stop()
	select {
	case <-x.stopped:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// The group says whether this candidate leads. An earlier answer that said so may have been
	// lost.
	var a api.Candidacy
	err := x.call(ctx, http.MethodPut, url.Values{"value": {""}}, answerWithin, &a)
	if err == nil {
		if a.State == "leading" {
			select {
			case <-time.After(notice):
			case <-ctx.Done():
			}
		}
		x.until.Store(0) // for calls of Leader that began before this call
		err = x.call(ctx, http.MethodDelete, url.Values{}, answerWithin, new(api.Released))
	}
	if errors.Is(err, client.ErrLost) {
		return nil // there is nothing to release
	}
	return err
}
