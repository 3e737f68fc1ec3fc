package client

import (
	"context"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/api"
)

// Leadership is the leadership in an election. It is renewed until [Leadership.Release]. Its
// methods may be called concurrently.
type Leadership struct{ *grant }

// Campaign enters an election and returns when this program leads. ctx only limits the time to
// wait, as for [Client.Lock]. value is shown to observers, for example the address of the leader.
// It has up to 1 KiB. Do the work of the leader under [Leadership.Context].
//
// After a loss, release the leadership and call Campaign again. Package elector does that for
// programs that ask before each job whether they lead.
func (c *Client) Campaign(ctx context.Context, election, value string, o HoldOptions) (*Leadership, error) {
	g, err := c.acquire(ctx, KindElection, []string{election}, parameters("value", value), o, false)
	if err != nil {
		return nil, err
	}
	return &Leadership{g}, nil
}

// SetValue changes the value that observers see. It retries until it has an answer, ctx ends, or
// the leadership ends. An error does not end the leadership.
//
// Candidates' values have no version. If an attempt timed out, it can still reach the cluster after a
// later SetValue and replace that value. Use [Leadership.Save] for data that must not go back.
func (l *Leadership) SetValue(ctx context.Context, value string) error {
	ctx, cancel := during(ctx, l.work)
	defer cancel()
	r := newRequest("set value of", http.MethodPut, KindElection, l.name)
	r.lease, r.form = l.lease, url.Values{"value": {value}}
	return l.c.do(ctx, &r, new(api.Candidacy), forever)
}

// Observe yields the current state of an election, and then its state after each change. Of changes
// in quick succession it yields only the last. It continues through outages. It ends with ctx,
// without an error. A refusal that a retry cannot fix is yielded as an error and ends the sequence.
func (c *Client) Observe(ctx context.Context, election string) iter.Seq2[ElectionState, error] {
	return func(yield func(ElectionState, error) bool) {
		r := newRequest("observe", http.MethodGet, KindElection, election)
		r.query = url.Values{}
		for index := ""; ; {
			began := c.now()
			var e api.Election
			err := c.do(ctx, &r, &e, forever)
			switch now := strconv.FormatUint(e.Index, 10); {
			case ctx.Err() != nil:
				return
			case err != nil:
				yield(ElectionState{}, err)
				return
			case now != index:
				if !yield(*electionState(&e), nil) {
					return
				}
				index = now
			case c.now().since(began) < time.Second:
				sleep(ctx, time.Second) // a proxy answered without waiting: avoid a busy loop
			}
			// From now on, wait until the state differs from that at index.
			r.query.Set("index", index)
			r.query.Set("wait", observeWait.String())
			r.wait = observeWait
		}
	}
}

// ElectionState is the state of an election.
type ElectionState struct {
	Name    string
	Leader  *Holder // nil if nobody leads
	Value   string  // of the leader
	Waiting int     // how many other candidates there are
}

// Holder is a holder of a lock, or the leader of an election.
type Holder struct {
	Owner     string // see [WithOwner]
	Token     uint64 // the fencing token
	HeldFor   time.Duration
	ExpiresIn time.Duration // until the lease ends, if it is not renewed
	Metadata  map[string]string

	// Ended says why this is no longer the holder, although the lock is still taken: an administrator
	// has ended it, and its work may still be stopping. "" for a present holder.
	Ended string
}

func holder(h api.Holder) Holder {
	return Holder{Owner: h.Owner, Token: h.Token, HeldFor: h.HeldFor.Duration(), ExpiresIn: h.ExpiresIn.Duration(),
		Metadata: h.Metadata, Ended: h.Ended}
}

func electionState(e *api.Election) *ElectionState {
	s := &ElectionState{Name: e.Name, Waiting: len(e.Candidates)}
	if l := e.Leader; l != nil {
		s.Value = l.Value
		s.Leader = &Holder{Owner: l.Owner, Token: l.Token, HeldFor: l.HeldFor.Duration(),
			ExpiresIn: l.ExpiresIn.Duration(), Metadata: l.Metadata, Ended: l.Ended}
	}
	return s
}

// GetElection returns the state of an election. For a name that is not in use it returns an
// election without a leader. Another program may lead right after the answer.
func (c *Client) GetElection(ctx context.Context, name string) (*ElectionState, error) {
	r := newRequest("get", http.MethodGet, KindElection, name)
	var e api.Election
	if err := c.do(ctx, &r, &e, c.retryFor); err != nil {
		return nil, err
	}
	return electionState(&e), nil
}
