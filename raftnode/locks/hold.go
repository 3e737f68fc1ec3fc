package locks

import (
	"context"
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Hold is a place at a name that this sidecar keeps while its client's connection lasts. It waits
// in the queue, claims the grant, and renews the lease together with all others. It knows until
// when the lease is safe. The caller of Service.Hold must call End. All methods are safe for
// concurrent use.
type Hold interface {
	// State returns the current state. A hold whose safe deadline has passed is lost, even if no Raft
	// leader can be reached.
	State() HoldState
	// Changed returns a channel that is signaled when State may have changed. It is nil for holds from
	// StartHold and Resume, which use a callback instead.
	Changed() <-chan struct{}
	// EndWait ends the wait early, and returns at once. If the hold has not been granted by then, it is
	// lost with the reason [WaitOver] once its lease has left the queue.
	EndWait()
	// End ends the hold. It has no effect on the cluster if the hold is lost.
	End(Ending)
	// Released ends a hold whose lease the client has released itself.
	Released()
}

// hold implements Hold. It has a goroutine only while it waits. After that, the renewer reports every change.
type hold struct {
	service     *Service
	acquisition *acquisition
	lease       *renewedLease
	owner       string
	changed     func()           // called when the state may have changed
	changes     replica.Notifier // for Changed

	ctx     context.Context // of run; nil: the hold has never waited
	cancel  context.CancelFunc
	endWait func()
	done    chan struct{} // closed when run returns

	mu        sync.Mutex
	state     HoldState
	until     time.Duration // the safe deadline, by the boot clock
	ended     bool          // End was called
	stopWatch func()        // of a held lease; nil: there is no watch
}

// HoldState is the state of a hold.
type HoldState struct {
	Standing lease.Standing // Waiting, Holding, or Absent: the hold is over, see Lost
	Position int            // in the queue, from 1
	Token    lease.Token
	TTL      time.Duration
	ValidFor time.Duration // Holding: how long the lease is certainly valid, from now
	Doubt    lease.Code    // why the last renewal failed; OK if it did not
	Lost     LostReason
	Why      string // the reason given with a forced release, or why this sidecar did not renew the lease
	Closing  bool   // this sidecar stops: it closes the connection and releases nothing
}

// Jeopardy reports whether a held lease has not been renewed for half of its TTL. A renewal is due
// after a third, so at least one has failed.
func (s *HoldState) Jeopardy() bool { return s.Standing == lease.Holding && s.ValidFor < s.TTL/2 }

// LostReason is the reason why a hold is over: the lease's end reason, or one of the constants
// below.
type LostReason string

// Reasons that are not end reasons of a lease.
const (
	WaitOver        LostReason = "wait_timeout"     // the hold was not granted within its wait
	ClusterReplaced LostReason = "cluster_replaced" // the group no longer exists
	StaleSidecar    LostReason = "stale_sidecar"    // this sidecar stops, and what it knows is out of date
)

// Hold begins to hold a lock, or to campaign, with the lease of c, which must not be used for
// anything else. wait is how long it stays in the queue: a negative wait has no limit, and with 0
// it does not wait.
//
// If the outcome's Code is not OK, there is no hold, and no place or lease remains. ctx limits only
// this call. A cancelled ctx means that the caller has disconnected.
func (s *Service) Hold(ctx context.Context, c lease.Command, wait time.Duration) (Hold, Outcome, error) {
	changes := replica.NewNotifier()
	h, out, err := s.hold(ctx, c, wait, changes.Notify, nil)
	if h == nil {
		return nil, out, err
	}
	h.changes = changes
	h.watchNow()
	return h, out, nil
}

// hold is Hold, and continues with the first try of the command, if b is not nil.
func (s *Service) hold(ctx context.Context, c lease.Command, wait time.Duration, changed func(),
	b *begun) (*hold, Outcome, error) {
	if err := s.admit(ctx, &c, b); err != nil {
		return nil, Outcome{}, err
	}
	c.Hold, c.Wait = true, wait != 0
	a := s.acquisitionOf(&c, wait)
	out, id, err := s.submit(ctx, submission{command: c, begun: b})
	a.last = id
	if err == nil && out.Code != lease.OK && out.Standing == lease.Waiting {
		a.waitBriefly()
		out, err = a.run(ctx)
	}
	if err != nil || out.Code != lease.OK {
		if disconnected(ctx) && s.withdrawInBackground(a, a.ending(lease.OpDisconnect), c.TTL) {
			return nil, Outcome{}, errDisconnected(ctx)
		}
		return nil, out, err
	}
	return s.newHold(a, &out, changed), out, nil
}

// newHold returns the hold for a place that an acquisition has got.
func (s *Service) newHold(a *acquisition, out *Outcome, changed func()) *hold {
	h := &hold{service: s, acquisition: a, owner: out.Owner, changed: changed,
		state: HoldState{TTL: out.TTL}}
	h.lease = newRenewedLease(&a.command, true, out.TTL, h.renewed, h.describe)
	h.lease.watch = h.watch
	s.renewer.add(h.lease)
	s.holds.add(h)
	h.update(keptOf(out), out.sent)
	// LoseAll and EndWaits may have run before the hold was added.
	if s.cfg.Group.Cluster() != a.last.cluster {
		h.lose(ClusterReplaced)
	}
	if s.ending.Err() != nil {
		h.askToClose()
	}
	if out.Standing == lease.Waiting {
		h.ctx, h.cancel = context.WithCancel(s.ctx)
		over, endWait := context.WithCancel(h.ctx)
		a.over, h.endWait = over.Done(), endWait
		h.done = make(chan struct{})
		if !s.cfg.Go(h.run) {
			close(h.done)
		}
	}
	return h
}

func keptOf(out *Outcome) lease.Kept {
	return lease.Kept{Code: out.Code, Standing: out.Standing, Token: out.Token, Remaining: out.Remaining,
		Position: out.Position, Reason: out.Reason, Why: out.Why}
}

func (h *hold) Changed() <-chan struct{} { return h.changes }

func (h *hold) State() HoldState {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.state.Standing == lease.Holding {
		if h.state.ValidFor = h.service.validFor(h.until); h.state.ValidFor == 0 {
			h.loseLocked(LostReason(lease.Expired.String()), "")
		}
	}
	return h.state
}

func (h *hold) describe() Keeping {
	key := h.acquisition.key
	return Keeping{key.Space, key.Name, h.owner, false, h.State()}
}

// renewed takes a result from the renewer.
func (h *hold) renewed(r renewal) {
	if r.doubt != lease.OK {
		h.mu.Lock()
		h.state.Doubt = r.doubt
		h.state.Closing = h.state.Closing || r.doubt == replica.Draining
		h.mu.Unlock()
		h.changed()
		return
	}
	h.update(r.Kept, r.sent)
}

// update applies the state machine's answer about the lease. sent is when the command was first
// sent.
func (h *hold) update(k lease.Kept, sent time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended || h.state.Lost != "" {
		return
	}
	defer h.changed()
	if k.Code != lease.OK {
		reason := k.Reason
		if reason == lease.NotEnded {
			reason = lease.Expired // it expired so long ago that the state machine has no record of it
		}
		h.loseLocked(LostReason(reason.String()), k.Why)
		return
	}
	h.state.Doubt = lease.OK
	until := safeUntil(k.Remaining, h.state.TTL, sent)
	switch {
	case k.Standing == lease.Waiting && h.state.Standing == lease.Holding:
		return // a later answer came first
	case k.Standing == lease.Holding && h.state.Standing == lease.Waiting && h.service.validFor(until) == 0:
		return // the command was sent too long ago, before an outage: run asks again
	}
	if k.Standing == lease.Holding && h.state.Standing != lease.Holding {
		h.service.renewer.granted(h.lease, h.state.TTL)
	}
	h.state.Standing, h.state.Position, h.state.Token = k.Standing, k.Position, k.Token
	if k.Standing != lease.Holding {
		return
	}
	h.until = max(h.until, until)
	if key := h.acquisition.key; key.Space == lease.Elections {
		h.service.cfg.Leaderships.set(key.Name, key.Lease, k.Token, sent, h.until)
	}
}

// lose ends the hold without asking the group, unless it has ended.
func (h *hold) lose(reason LostReason) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.ended && h.state.Lost == "" {
		h.loseLocked(reason, "")
	}
}

func (h *hold) loseLocked(reason LostReason, why string) {
	s, key := h.service, h.acquisition.key
	if h.state.Standing == lease.Holding && reason == LostReason(lease.Expired.String()) {
		why = s.cfg.Pauses.Explain(h.until)
	}
	if h.state.Standing == lease.Holding && !h.ended {
		for _, name := range h.lease.names {
			s.holds.addLoss(Loss{Space: key.Space, Name: name, Owner: h.owner, Token: h.state.Token,
				Reason: reason, Why: why, Doubt: h.state.Doubt, Ago: s.cfg.Boot()})
		}
	}
	h.state.Standing, h.state.Position, h.state.ValidFor = lease.Absent, 0, 0
	h.state.Lost, h.state.Why = reason, why
	s.renewer.remove(h.lease)
	if key.Space == lease.Elections {
		s.cfg.Leaderships.end(key.Name, key.Lease, s.cfg.Boot())
	}
	h.changed()
}
