package lease

import (
	"testing"
	"time"
)

// standby returns the campaign of a hold with a TTL of two minutes.
func standby(lease string, options ...acquireOption) *Acquire {
	c := campaign("e", lease, append([]acquireOption{ttl(2 * time.Minute), attempt(1)}, options...)...)
	c.IsHold = true
	return c
}

// renewHolds returns the command with which a sidecar renews its candidates.
func renewHolds(change func(*Renewal), leases ...string) *RenewBatch {
	c := &RenewBatch{}
	for _, lease := range leases {
		r := Renewal{Kind: KindElection, Name: "e", Lease: id(lease), AcquireAttemptID: 1, IsHold: true}
		if change != nil {
			change(&r)
		}
		c.Renewals = append(c.Renewals, r)
	}
	return c
}

// transferTo starts a transfer while only the node n1 is known to be alive.
func (f *fixture) transferTo(owner string) Result {
	f.t.Helper()
	return f.do(&Transfer{Name: "e", Token: f.leader("e").Token, Successor: owner,
		ReachableNodes: []string{"n1"}})
}

func (f *fixture) wantLeader(owner string, reason EndReason, state TransferState) {
	f.t.Helper()
	if l := f.leader("e"); l.Owner != owner || l.EndReason != reason || l.Transfer != state {
		f.t.Fatalf("leader is %+v, want %s with end reason %q and transfer state %d", l, owner, reason, state)
	}
}

func TestTransfer_ChoosesOnlyResponsiveStandby(t *testing.T) {
	for _, c := range []struct {
		to, want string
		detail   RejectionDetail
	}{
		{to: "", want: "alive"},
		{to: "alive", want: "alive"},
		{to: "restarted", want: "restarted"},
		{to: "dead", detail: DetailSuccessorUnresponsive},
		{to: "frozen", detail: DetailSuccessorUnresponsive},
		{to: "detached", detail: DetailSuccessorUnresponsive},
		{to: "cutoff", detail: DetailSuccessorUnresponsive},
		{to: "twin", detail: DetailAmbiguousSuccessor},
		{to: "typo", detail: DetailUnknownSuccessor},
		{to: "old", detail: DetailSuccessorIsLeader},
	} {
		t.Run("to "+c.to, func(t *testing.T) {
			r := newFixture(t)
			r.doBatch(standby("old"), standby("frozen", ttl(27*time.Second)), standby("dead"), standby("before", owner("restarted")))
			r.advance(20 * time.Second)
			r.doBatch(renewHolds(func(r *Renewal) { r.ClientSilence = new(20 * time.Second) }, "frozen"),
				standby("detached"), detach("e", "detached", 1, election),
				from(r.openSession("n2"), standby("cutoff")), standby("alive"), standby("restarted"),
				standby("twin1", owner("twin")), standby("twin2", owner("twin")))
			got := r.transferTo(c.to)
			if got.Successor != c.want || got.Detail != c.detail {
				t.Fatalf("got %+v", got)
			}
			if c.want == "" {
				r.want(got, NoSuccessor)
				r.wantLeader("old", NotEnded, NoTransfer)
				return
			}
			r.want(r.do(release("e", "old", election)), OK)
			r.wantLeader(c.want, NotEnded, TransferPending)
		})
	}
}

func TestTransfer_NoSuitableStandby_LeavesLeaderAlone(t *testing.T) {
	r := newFixture(t)
	r.do(standby("old"))
	if got := r.want(r.transferTo(""), NoSuccessor); got.Detail != DetailNoStandby {
		t.Errorf("got %+v", got)
	}
	r.do(standby("dead"))
	r.advance(20 * time.Second)
	if got := r.want(r.transferTo(""), NoSuccessor); got.Detail != DetailSuccessorUnresponsive || len(r.events) > 0 {
		t.Errorf("got %+v, with events %+v", got, r.events)
	}
	r.wantHeld(r.do(renew("e", "old", election)))
}

func TestTransfer_FormerLeader_KeepsItsTimeAndCannotWinBack(t *testing.T) {
	r := newFixture(t)
	r.doBatch(campaign("e", "old", priority(MaxPriority)), standby("other", priority(5)), standby("next"))
	if got := r.want(r.transferTo("next"), OK); got.MaxTimeUntilFree != 15*time.Second || r.events[0].Type != EventTransferred {
		t.Fatalf("got %+v, with events %+v", got, r.events)
	}
	if got := r.want(r.do(renew("e", "old", election)), LeaseEnded); got.EndReason != ReasonTransferred {
		t.Errorf("got %+v", got)
	}
	r.want(r.transferTo(""), StaleToken)
	r.wantQueued(r.do(standby("again", owner("old"), priority(MaxPriority))), 2)
	r.restore()
	r.advance(15*time.Second - 1)
	r.do(renewHolds(nil, "other", "next", "again"))
	r.wantLeader("old", ReasonTransferred, NoTransfer)
	r.tick(1)
	r.wantLeader("next", NotEnded, TransferPending)
	if history := r.s.Query(Query{Type: QueryHistory, Kind: KindElection, Name: "e"}); len(history.AbnormalEvents) > 0 {
		t.Errorf("abnormal events: %+v", history.AbnormalEvents)
	}
}

func TestTransfer_Confirmation_RequiresTheClient(t *testing.T) {
	for name, confirmation := range map[string]Command{
		"keepalive":         renewHolds(func(r *Renewal) { r.GrantConfirmed = true }, "next"),
		"candidacy renewal": renew("e", "next", election),
		"lease renewal":     renewLease("next"),
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t)
			r.doBatch(standby("old"), standby("next"))
			r.want(r.transferTo(""), OK)
			r.doBatch(confirmation, release("e", "old", election), renewHolds(nil, "next"), renewHolds(nil, "next"))
			r.wantLeader("next", NotEnded, TransferPending)
			r.do(confirmation)
			r.restore()
			r.wantLeader("next", NotEnded, TransferConfirmed)
		})
	}
}

func TestTransfer_SuccessorFailsWhileLeaderStops_IsReplaced(t *testing.T) {
	for _, leaves := range []bool{false, true} {
		r := newFixture(t)
		r.doBatch(standby("old"), standby("next"), standby("dead"), standby("spare"))
		r.want(r.transferTo(""), OK)
		if r.advance(10 * time.Second); leaves {
			r.do(disconnect("e", "next", 1, election))
		}
		r.doBatch(renewHolds(nil, "spare"), release("e", "old", election))
		r.wantLeader("spare", NotEnded, TransferPending)
	}
}

func TestTransfer_SuccessorFailsUnnoticed_BlocksOnlyBriefly(t *testing.T) {
	r := newFixture(t)
	r.doBatch(standby("old"), standby("next"), standby("spare"))
	r.want(r.transferTo(""), OK)
	r.do(release("e", "old", election))
	r.tick(WaiterTTL - 1)
	r.wantLeader("next", NotEnded, TransferPending)
	r.tick(1)
	r.wantLeader("spare", NotEnded, NoTransfer)
}

// With a long TTL, a frozen standby stays in the queue for minutes.
func TestTransfer_FrozenStandbyWithLongTTL_IsSkipped(t *testing.T) {
	for silence, want := range map[time.Duration]string{7500 * time.Millisecond: "first", 8 * time.Second: "second"} {
		r := newFixture(t)
		r.doBatch(standby("old"), standby("first"), standby("second"))
		r.advance(silence)
		r.doBatch(renewHolds(func(r *Renewal) { r.ClientSilence = &silence }, "first"), renewHolds(nil, "second"))
		if got := r.transferTo(""); got.Successor != want {
			t.Errorf("after %v of silence, the successor is %q, want %q", silence, got.Successor, want)
		}
	}
}
