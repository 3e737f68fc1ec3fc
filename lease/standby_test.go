package lease

import (
	"testing"
	"time"
)

// waitingCampaign returns the command of a plain campaign with a TTL of an hour, whose request stays open.
func waitingCampaign(lease string, options ...acquireOption) *Acquire {
	c := campaign("e", lease, append([]acquireOption{ttl(time.Hour), attempt(1)}, options...)...)
	c.SpecifiedFields |= FieldWait
	return c
}

// wantCandidateFor checks that a candidate stays in the election for exactly d more.
func (f *fixture) wantCandidateFor(lease string, d time.Duration) {
	f.t.Helper()
	f.restore()
	isCandidate := func() bool {
		state, _ := f.s.ClaimStateOf(KindElection, "e", id(lease))
		return state != ClaimAbsent
	}
	if d > 0 {
		if f.tick(d - 1); !isCandidate() {
			f.t.Fatalf("%s left the election in less than %v", lease, d)
		}
		f.tick(1)
	}
	if isCandidate() {
		f.t.Fatalf("%s is still a candidate after %v", lease, d)
	}
}

func TestWaitingCampaign_SidecarCrashes_LastsOnlyAsLongAsWasReported(t *testing.T) {
	resign, renewal := release("e", "old", election), renewHolds(nil, "next")
	for name, c := range map[string]struct {
		commands []Command
		want     time.Duration
	}{
		"queued":                      {nil, WaiterTTL},
		"renewed by the sidecar":      {[]Command{renewal}, WaiterTTL},
		"repeated by the sidecar":     {[]Command{waitingCampaign("next")}, WaiterTTL},
		"retried by the client":       {[]Command{waitingCampaign("next", attempt(2))}, WaiterTTL},
		"elected":                     {[]Command{resign}, WaiterTTL},
		"elected before a renewal":    {[]Command{resign, renewal}, WaiterTTL},
		"elected and picked up":       {[]Command{resign, waitingCampaign("next"), renewal}, time.Hour},
		"wait is over":                {[]Command{campaign("e", "next", attempt(1)), renewal}, time.Hour},
		"waits again":                 {[]Command{campaign("e", "next", attempt(1)), waitingCampaign("next", attempt(2))}, time.Hour},
		"renewed by the client":       {[]Command{renew("e", "next", election), renewal}, time.Hour},
		"lease renewed by the client": {[]Command{renewLease("next")}, time.Hour},
		"continued as a hold":         {[]Command{standby("next", ttl(time.Hour), attempt(2))}, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t)
			r.do(standby("old", ttl(MaxTTL)))
			r.wantQueued(r.do(waitingCampaign("next")), 1)
			r.doBatch(c.commands...)
			r.wantCandidateFor("next", c.want)
		})
	}
}

func TestWaitingCampaign_VacantElection_GetsFullTTL(t *testing.T) {
	r := newFixture(t)
	r.wantHeld(r.do(waitingCampaign("first")))
	r.wantCandidateFor("first", time.Hour)
}

func TestWaitingCampaign_QueuedAtLevel1_KeepsFullTTL(t *testing.T) {
	r := newFixtureAtLevel(t, 1)
	r.doBatch(standby("old", ttl(MaxTTL)), waitingCampaign("next"))
	r.apply(&Configure{FeatureLevel: Level2})
	r.doBatch(waitingCampaign("next"), renewHolds(nil, "next"))
	r.wantCandidateFor("next", time.Hour)
}

// The client has given up on its waiting request, and renews through another sidecar before the first one reports that.
func TestDisconnect_StandbyHasRenewedSince_KeepsItsDeadline(t *testing.T) {
	resign, renewal := release("e", "old", election), renew("e", "next", election)
	hold := standby("next", ttl(time.Hour))
	for name, c := range map[string]struct {
		commands []Command
		want     time.Duration
	}{
		"not renewed":             {[]Command{waitingCampaign("next"), renewHolds(nil, "next")}, 0},
		"renewed":                 {[]Command{waitingCampaign("next"), renewal}, time.Hour},
		"lease renewed":           {[]Command{waitingCampaign("next"), renewLease("next")}, time.Hour},
		"renewed, then elected":   {[]Command{waitingCampaign("next"), renewal, resign}, time.Hour},
		"campaign without a wait": {[]Command{campaign("e", "next", ttl(time.Hour), attempt(1)), renewal}, time.Hour},
		"hold":                    {[]Command{hold, renewHolds(nil, "next")}, 0},
		"hold, renewed":           {[]Command{hold, renewal, renewHolds(nil, "next")}, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t)
			r.do(standby("old", ttl(MaxTTL)))
			r.doBatch(c.commands...)
			r.restore()
			r.want(r.do(disconnect("e", "next", 1, election)), OK)
			r.wantCandidateFor("next", c.want)
		})
	}
}

func TestDisconnect_StandbysRenewalHasRunOut_RemovesIt(t *testing.T) {
	r := newFixture(t)
	r.doBatch(standby("old", ttl(MaxTTL)), standby("next"), renew("e", "next", election))
	for range 2 {
		r.advance(time.Minute)
		r.do(renewHolds(nil, "next"))
	}
	r.want(r.do(disconnect("e", "next", 1, election)), OK)
	r.wantCandidateFor("next", 0)
}

// A renewal of the whole lease runs in the background, and says nothing about one of its requests.
func TestDisconnect_StandbyWithExplicitLease_StaysOnlyIfCandidacyWasRenewed(t *testing.T) {
	for want, renewal := range map[time.Duration]Command{0: renewLease(explicitLease), time.Hour: renew("e", explicitLease, election)} {
		r := newFixture(t)
		r.doBatch(standby("old", ttl(MaxTTL)), create(explicitLease, leaseTTL(time.Hour)), waitingCampaign(explicitLease), renewal)
		r.want(r.do(disconnect("e", explicitLease, 1, election)), OK)
		r.wantCandidateFor(explicitLease, want)
	}
}

func TestDisconnect_StandbyQueuedAtLevel1_StaysOnlyIfRenewedAtLevel2(t *testing.T) {
	for level, want := range map[FeatureLevel]time.Duration{1: 0, Level2: time.Hour} {
		r := newFixtureAtLevel(t, 1)
		r.doBatch(standby("old", ttl(MaxTTL)), waitingCampaign("next"), renewLease("next"))
		r.apply(&Configure{FeatureLevel: level})
		r.doBatch(renewLease("next"), disconnect("e", "next", 1, election))
		r.wantCandidateFor("next", want)
	}
}
