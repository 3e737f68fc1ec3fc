package locks

import (
	"context"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Resume makes holds of names that the leases of their clients hold already, with one command for all
// of them. list has the acquires that StartHold would get. done gets the outcome of each, and changed
// is called for each, as for StartHold.
func (s *Service) Resume(ctx context.Context, list []lease.Command, changed func(i int),
	done func(i int, h Hold, out Outcome, err error)) {
	sub := submission{command: lease.Command{Op: lease.OpResume}, retryOverload: true}
	for i := range list {
		c := &list[i]
		s.markAttempt(c)
		c.Hold = true
		sub.command.Renewals = append(sub.command.Renewals,
			lease.Renewal{Space: c.Space, Name: c.Name, More: c.More, Lease: c.Lease, Attempt: c.Attempt, Hold: true})
	}
	settled := func(all Outcome, id identity) {
		for i := range list {
			out, err := s.resumed(&list[i], &all, i)
			if err != nil || out.Code != lease.OK {
				done(i, nil, out, err)
				continue
			}
			a := s.acquisitionOf(&list[i], 0)
			a.last = id
			done(i, s.newHold(a, &out, func() { changed(i) }), out, nil)
		}
	}
	s.start(ctx, sub, startTimeout, settled, func(ctx context.Context, b *begun) {
		sub.begun = b
		all, id, err := s.submit(ctx, sub)
		if err == nil {
			settled(all, id)
			return
		}
		for i := range list {
			done(i, nil, Outcome{}, err)
		}
	})
}

// resumed returns the outcome for one of the leases that a command has resumed.
func (s *Service) resumed(c *lease.Command, all *Outcome, i int) (Outcome, error) {
	if len(all.Kept) <= i {
		return Outcome{}, &replica.Error{Code: replica.OutcomeUnknown, Detail: "an answer that does not fit the question"}
	}
	k := &all.Kept[i]
	out := s.outcome(lease.Result{Code: k.Code, Index: all.Index, Standing: k.Standing, Lease: c.Lease,
		Owner: k.Owner, Token: k.Token, Limit: k.Limit, TTL: k.Remaining, Remaining: k.Remaining, // it was just renewed
		Reason: k.Reason, Why: k.Why}, all.sent)
	switch {
	case out.Code == lease.LeaseMismatch:
		out.Code = lease.NotHolder
	case out.late():
		return Outcome{}, &replica.Error{Code: replica.OutcomeUnknown, Detail: "the answer came when the lease could have expired"}
	}
	return out, nil
}
