package locks

import (
	"context"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Resume creates holds for resources that the clients' leases already hold, using a single command for all of them.
// acquires contains the commands that would be passed to StartHold. The changed and done callbacks work as in
// StartHold and receive the index of the command.
func (s *Service) Resume(ctx context.Context, acquires []lease.Command, changed func(i int),
	done func(i int, h Hold, out TimedResult, err error)) {
	sub := submission{command: lease.Command{Op: lease.OpResume}, retryOverload: true}
	for i := range acquires {
		c := &acquires[i]
		s.tagAttempt(c)
		c.Hold = true
		sub.command.Renewals = append(sub.command.Renewals,
			lease.Renewal{Space: c.Space, Name: c.Name, ExtraNames: c.ExtraNames, Lease: c.Lease, Attempt: c.Attempt, Hold: true})
	}
	complete := func(batch TimedResult, id commandID) {
		for i := range acquires {
			out, err := s.resumeResult(&acquires[i], &batch, i)
			if err != nil || out.Code != lease.OK {
				done(i, nil, out, err)
				continue
			}
			a := s.newAcquisition(&acquires[i], 0)
			a.lastID = id
			done(i, s.newHold(a, &out, func() { changed(i) }), out, nil)
		}
	}
	s.start(ctx, sub, startTimeout, complete, func(ctx context.Context, first *firstAttempt) {
		sub.first = first
		batch, id, err := s.submit(ctx, sub)
		if err == nil {
			complete(batch, id)
			return
		}
		for i := range acquires {
			done(i, nil, TimedResult{}, err)
		}
	})
}

// resumeResult extracts the result for the i'th lease from the result of a resume command.
func (s *Service) resumeResult(c *lease.Command, batch *TimedResult, i int) (TimedResult, error) {
	if len(batch.Renewals) <= i {
		return TimedResult{}, &replica.Error{Code: replica.OutcomeUnknown, Detail: "response does not match the request"}
	}
	k := &batch.Renewals[i]
	out := s.newTimedResult(lease.Result{Code: k.Code, Index: batch.Index, State: k.State, Lease: c.Lease,
		Owner: k.Owner, Token: k.Token, Limit: k.Limit, TTL: k.Remaining, Remaining: k.Remaining, // just renewed
		Reason: k.Reason, Message: k.Message}, batch.sent)
	switch {
	case out.Code == lease.LeaseMismatch:
		out.Code = lease.NotHolder
	case out.arrivedLate():
		return TimedResult{}, &replica.Error{Code: replica.OutcomeUnknown, Detail: errLateResponse.Error()}
	}
	return out, nil
}
