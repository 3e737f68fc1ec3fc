package lease

import (
	"slices"
	"strings"
	"time"
)

// twin is the state machine once more, written from the API page alone, with lists and linear
// scans, and with no thought of speed, memory or snapshots. Where it and State differ, one of them
// is wrong.
type twin struct {
	clock    Time
	token    Token
	settings Settings
	leases   []*twinLease
	ends     []twinEnd    // in the last minute
	places   []*twinPlace // in the order of their arrival
	sessions []*twinSession
	opened   SessionID
	looked   time.Duration // whole second at which silent sessions were last looked for
	vacated  []nameKey     // names that somebody left since waiters were last admitted
	rounds   map[string][]twinRound
	values   map[string]twinValue
	deleted  map[string]Version // latest deletion of each value
}

// twinValue is the value of a lock.
type twinValue struct {
	data    string
	version Version
	ends    Token // with this grant
}

// twinRound is one run of a round of a lock.
type twinRound struct {
	name string
	how  Outcome
}

type twinLease struct {
	id       ID
	explicit bool
	owner    string
	ttl      time.Duration
	metadata []Pair
	deadline Time
	gaveUp   []Token
	account  string
}

type twinPlace struct {
	at       nameKey
	lease    ID
	limit    uint32
	round    string // "": none
	runs     int    // that its request allows
	metadata []Pair
	value    string
	attempts []uint64
	left     []uint64 // attempts whose sidecar has closed the connection
	told     []uint64 // attempts whose answers spoke of a grant; 0 is a caller without one
	token    Token
	granted  Time
	until    Time // the holder has ended, its place is taken until then
	dead     Time // when the request that waits, or has not been told of its grant, counts as dead
	ended    EndReason
	endedAt  Time
	why      string
	account  string
	many     bool // its lease has several names at once
	came     Time
}

// twinEnd is the end of a lease, or the release of one grant of an explicit lease.
type twinEnd struct {
	id     ID
	grant  bool
	name   string // of the grant
	reason EndReason
	when   Time
	token  Token
	whose  string // API key
}

// moments lists when something will happen, if nobody does anything.
func (w *twin) moments() (all []Time) {
	for _, l := range w.leases {
		all = append(all, l.deadline)
	}
	for _, p := range w.places {
		if at := max(p.until, p.dead); at > 0 {
			all = append(all, at)
		}
	}
	for i := range w.ends {
		all = append(all, w.ends[i].when.Add(time.Minute)+1)
	}
	return all
}

type twinSession struct {
	id      SessionID
	low     uint64
	used    Time
	answers map[uint64]Result
}

func newTwin(settings Settings) *twin {
	return &twin{token: firstToken, settings: settings, rounds: map[string][]twinRound{},
		values: map[string]twinValue{}, deleted: map[string]Version{}}
}

// advance moves the clock: ends what is over, in the order of deadlines, then admits.
func (w *twin) advance(now Time) {
	w.clock = max(w.clock, now)
	for {
		var lease *twinLease
		var place *twinPlace
		earliest := w.clock + 1
		for _, p := range w.places {
			if at := max(p.until, p.dead); at > 0 && at < earliest {
				place, earliest = p, at
			}
		}
		for _, l := range w.leases {
			if l.deadline < earliest || lease != nil && l.deadline == earliest && l.id < lease.id {
				lease, place, earliest = l, nil, l.deadline
			}
		}
		if place != nil {
			w.drop(place)
		} else if lease != nil {
			w.end(lease, Expired, "")
		} else {
			break
		}
	}
	w.admit()
	w.forgetEnds()
	if second := time.Duration(w.clock) / time.Second; second != w.looked {
		w.looked = second
		w.sessions = slices.DeleteFunc(w.sessions, func(s *twinSession) bool { return w.clock.Sub(s.used) > 60*time.Second })
	}
}

func (w *twin) forgetEnds() {
	w.ends = slices.DeleteFunc(w.ends, func(e twinEnd) bool { return w.clock.Sub(e.when) > time.Minute })
}

func (w *twin) at(k nameKey, holding bool) (list []*twinPlace) {
	for _, p := range w.places {
		if p.at == k && (p.token > 0) == holding {
			list = append(list, p)
		}
	}
	if holding {
		slices.SortFunc(list, func(a, b *twinPlace) int { return int(a.token) - int(b.token) })
	}
	return list
}

// fits is the one rule.
func (w *twin) fits(k nameKey, limit uint32) bool {
	holders := w.at(k, true)
	for _, h := range holders {
		if h.limit > 0 && len(holders)+1 > int(h.limit) {
			return false
		}
	}
	return limit == 0 || len(holders)+1 <= int(limit)
}

func (w *twin) admit() {
	for i := 0; i < len(w.vacated); i++ {
		k := w.vacated[i]
		for queue := w.at(k, false); len(queue) > 0; queue = w.at(k, false) {
			p := queue[0]
			if over := w.roundOver(k, p.round, p.runs); over != NotEnded {
				if l := w.lease(p.lease); l.explicit {
					w.drop(p)
				} else {
					w.end(l, over, "")
				}
				continue
			}
			if !w.ready(p) {
				break
			}
			all := w.bound(p)
			w.grant(all)
			for _, p := range all {
				if len(all) > 1 {
					w.vacated = append(w.vacated, p.at)
				}
			}
		}
	}
	w.vacated = nil
}

// ready tells whether all names that a waiter needs are free, and nobody is ahead of it at any.
func (w *twin) ready(p *twinPlace) bool {
	return !slices.ContainsFunc(w.bound(p), func(q *twinPlace) bool { return w.at(q.at, false)[0] != q || !w.fits(q.at, q.limit) })
}

// bound lists the places that are granted and end with p.
func (w *twin) bound(p *twinPlace) []*twinPlace {
	if l := w.lease(p.lease); l != nil && !l.explicit {
		return w.of(l)
	}
	return []*twinPlace{p}
}

func (w *twin) grant(all []*twinPlace) {
	w.token++
	for _, p := range all {
		p.token, p.granted = w.token, w.clock
	}
}

// tell notes that a caller may have been told of a grant: by an attempt that is still there, or
// else for good.
func (p *twinPlace) tell(attempt uint64) {
	if p.token == 0 {
		return
	}
	if !slices.Contains(p.attempts, attempt) {
		attempt = 0
	}
	p.told = append(p.told, attempt)
}

// heard tells whether anybody may act on the grant.
func (p *twinPlace) heard() bool {
	return slices.ContainsFunc(p.told, func(a uint64) bool { return a == 0 || slices.Contains(p.attempts, a) })
}

// forGood tells whether somebody knows of the grant who cannot take that back.
func (p *twinPlace) forGood() bool { return slices.Contains(p.told, 0) }

// roundOver tells why nobody may run a round any more. While it runs, others wait for its end.
func (w *twin) roundOver(k nameKey, round string, runs int) EndReason {
	if round == "" || slices.ContainsFunc(w.at(k, true), func(p *twinPlace) bool { return p.round == round }) {
		return NotEnded
	}
	ran, latest := 0, true
	for _, r := range slices.Backward(w.rounds[k.name]) {
		switch {
		case r.name != round:
			latest = false
		case r.how == Done:
			return RoundIsDone
		case !latest:
			return RoundHasFailed
		default:
			ran++
		}
	}
	if ran > 0 && ran >= runs {
		return RoundHasFailed
	}
	return NotEnded
}

// ran notes how the round of a holder went, if anybody can have worked.
func (w *twin) ran(p *twinPlace, how Outcome) {
	if p.round != "" && p.token > 0 && (p.heard() || how != Lost) {
		w.rounds[p.at.name] = append(w.rounds[p.at.name], twinRound{p.round, how})
	}
	p.round = ""
}

// drop removes a place. If it was behind another waiter, that one waits for the same as before.
func (w *twin) drop(p *twinPlace) {
	behind := p.token == 0 && w.at(p.at, false)[0] != p
	w.places = slices.DeleteFunc(w.places, func(o *twinPlace) bool { return o == p })
	w.endValue(p)
	if !behind {
		w.vacated = append(w.vacated, p.at)
	}
}

// endValue deletes the value that ends with the grant of p.
func (w *twin) endValue(p *twinPlace) {
	if v := w.values[p.at.name]; v.ends != 0 && v.ends == p.token {
		w.deleteValue(p.at.name)
	}
}

// deleteValue returns the version of the deletion, which it gets only if somebody could write with a token.
func (w *twin) deleteValue(name string) Version {
	delete(w.values, name)
	if !slices.ContainsFunc(w.places, func(p *twinPlace) bool { return p.at.name == name && p.token > 0 && p.ended == NotEnded }) {
		return 0
	}
	w.token++
	w.deleted[name] = Version(w.token)
	return Version(w.token)
}

// vacate ends a place; a holder's may stay taken.
func (w *twin) vacate(p *twinPlace, reason EndReason, why string, until Time) {
	w.ran(p, Lost)
	if p.token > 0 && until > w.clock {
		p.until, p.dead, p.ended, p.endedAt, p.why = until, 0, reason, w.clock, why
		w.endValue(p)
		return
	}
	w.drop(p)
}

func (w *twin) end(l *twinLease, reason EndReason, why string) {
	e := twinEnd{id: l.id, reason: reason, when: w.clock, whose: l.account}
	for _, p := range w.of(l) {
		if !l.explicit {
			e.token, e.whose = p.token, p.account
		}
		until := Time(0)
		if reason == Forced && p.token > 0 {
			until = p.end(l)
		}
		w.vacate(p, reason, why, until)
	}
	w.ends = append(w.ends, e)
	w.remove(l)
}

func (w *twin) remove(l *twinLease) {
	w.leases = slices.DeleteFunc(w.leases, func(o *twinLease) bool { return o == l })
}

// of lists the living places of a lease.
func (w *twin) of(l *twinLease) (list []*twinPlace) {
	for _, p := range w.places {
		if p.lease == l.id && p.until == 0 {
			list = append(list, p)
		}
	}
	return list
}

// hasOnly reports whether a lease that is not explicit has just these names.
func (w *twin) hasOnly(l *twinLease, name string, more []string) bool {
	return l.explicit || slices.EqualFunc(append([]string{name}, more...), w.of(l),
		func(name string, p *twinPlace) bool { return name == p.at.name })
}

func (w *twin) lease(id ID) *twinLease {
	for _, l := range w.leases {
		if l.id == id {
			return l
		}
	}
	return nil
}

func (w *twin) place(l *twinLease, k nameKey) *twinPlace {
	for _, p := range w.of(l) {
		if p.at == k {
			return w.bound(p)[0] // the first speaks for all
		}
	}
	return nil
}

// leftover finds the latest place whose holder has ended.
func (w *twin) leftover(id ID, k nameKey, t Token) *twinPlace {
	for _, p := range slices.Backward(w.at(k, true)) {
		if p.lease == id && p.until > 0 && (t == 0 || p.token == t) {
			return p
		}
	}
	return nil
}

// dropAll frees a place whose holder has ended, and those that were granted with it.
func (w *twin) dropAll(p *twinPlace) {
	for _, q := range slices.Clone(w.places) {
		if q == p || p.many && q.token == p.token {
			w.drop(q)
		}
	}
}

func (w *twin) ended(id ID) *twinEnd {
	for _, e := range slices.Backward(w.ends) {
		if e.id == id && !e.grant {
			return &e
		}
	}
	return nil
}

func (w *twin) over(id ID) Result {
	var last *twinPlace // that is taken although its grant has ended
	for _, p := range w.places {
		if p.lease == id && p.ended != NotEnded && (last == nil || p.endedAt >= last.endedAt) {
			last = p
		}
	}
	e := w.ended(id)
	switch {
	case e == nil && last == nil:
		return Result{Code: LeaseEnded}
	case e == nil:
		return Result{Code: LeaseEnded, Reason: last.ended, Why: last.why, EndedAgo: w.clock.Sub(last.endedAt)}
	}
	out := Result{Code: LeaseEnded, Reason: e.reason, EndedAgo: w.clock.Sub(e.when)}
	switch {
	case e.reason == RoundIsDone || e.reason == RoundHasFailed:
		out.Code = Code(e.reason.String())
	case e.reason == Forced && last != nil && last.endedAt == e.when:
		out.Why = last.why
	}
	return out
}

func (w *twin) refused(k nameKey) Result {
	out := Result{Code: LockHeld, QueueLength: len(w.at(k, false))}
	for _, p := range w.at(k, true) {
		left := p.until.Sub(w.clock)
		if p.until == 0 {
			left = p.end(w.lease(p.lease)).Sub(w.clock)
		}
		out.Holders = append(out.Holders, Holder{Token: p.token, ExpiresIn: left, Ended: p.ended})
		if out.RetryAfter == 0 || left < out.RetryAfter {
			out.RetryAfter = left
		}
	}
	return out
}

// refusedOne shows the first name of a request that has a holder, or else the last.
func (w *twin) refusedOne(c *Command) Result {
	k := nameKey{c.Space, c.Name}
	for _, more := range c.More {
		if len(w.at(k, true)) == 0 {
			k.name = more
		}
	}
	return w.refused(k)
}

func (w *twin) report(l *twinLease, p *twinPlace) Result {
	out := Result{Token: p.token, Standing: Holding, Remaining: l.deadline.Sub(w.clock)}
	if p.token == 0 {
		out.Standing, out.Position = Waiting, slices.Index(w.at(p.at, false), p)+1
	}
	return out
}

func (w *twin) reportAll(l *twinLease) Result {
	out := Result{Remaining: l.deadline.Sub(w.clock)}
	for _, p := range w.of(l) {
		r := w.report(l, p)
		if p.dead > 0 && p.token > 0 { // granted, but nobody knows
			r.Standing, r.Token = Waiting, 0
		}
		out.Places = append(out.Places, Place{Space: p.at.space, Name: p.at.name, Standing: r.Standing, Token: r.Token})
	}
	return out
}

// seen notes that the request behind a place of an explicit lease is alive. Once a caller was told of
// the grant, no request is needed.
func (w *twin) seen(l *twinLease, p *twinPlace) {
	p.dead = 0
	if l.explicit && p.at.space == Locks && !p.heard() {
		p.dead = w.clock.Add(10 * time.Second)
	}
}

// end is when a place ends if nothing more is heard of it.
func (p *twinPlace) end(l *twinLease) Time {
	if p.dead > 0 {
		return min(p.dead, l.deadline)
	}
	return l.deadline
}

// renew starts a lease's time anew: the whole TTL, but for a lock's waiting request.
func (w *twin) renew(l *twinLease) {
	d := l.ttl
	if !l.explicit {
		if p := w.of(l)[0]; p.at.space == Locks && p.token == 0 {
			d = min(d, 10*time.Second)
			if p.many {
				d = min(d, p.came.Add(70*time.Second).Sub(w.clock))
			}
		}
	}
	l.deadline = w.clock.Add(d)
}

// do runs one command, once.
func (w *twin) do(c Command) Result {
	if c.Op == OpOpenSession {
		w.opened++
		w.sessions = append(w.sessions, &twinSession{id: w.opened, used: w.clock, answers: map[uint64]Result{}})
		return Result{Session: w.opened}
	}
	i := slices.IndexFunc(w.sessions, func(s *twinSession) bool { return s.id == c.Session })
	if i < 0 {
		return Result{Code: UnknownSession}
	}
	s := w.sessions[i]
	if c.Seq < s.low {
		return Result{Code: StaleCommand}
	}
	if before, ok := s.answers[c.Seq]; ok {
		return before
	}
	s.used, s.low = w.clock, max(s.low, c.Low)
	if _, ran := s.answers[c.Cancel]; c.Cancel != 0 && !ran {
		s.answers[c.Cancel] = Result{Code: StaleCommand}
	}
	out := w.run(&c)
	s.answers[c.Seq] = out
	w.admit()
	return out
}

func (w *twin) run(c *Command) Result {
	k := nameKey{c.Space, c.Name}
	switch c.Op {
	case OpConfigure:
		return w.configure(c.Settings)
	case OpCreateLease:
		return w.create(c)
	case OpAcquire:
		out := w.acquire(c, k)
		if out.Code == OK && c.Write != nil {
			ends := Token(0)
			if c.Write.Ends {
				ends = out.Token
			}
			w.write(c, ends)
			out.Version = Version(w.token)
		}
		return out
	case OpStore:
		return w.store(c)
	case OpForceRelease:
		return w.force(c, k)
	case OpRelease:
		return w.release(c, k)
	case OpKeepAlive, OpResume:
		return w.keepAlive(c)
	}
	l := w.lease(c.Lease)
	if attached := l != nil && w.place(l, k) != nil && slices.Contains(w.place(l, k).attempts, c.Attempt); c.Op == OpDisconnect && !attached {
		defer w.disown(c, k)
	}
	if l == nil {
		if e := w.ended(c.Lease); c.Op == OpRevokeLease && e != nil && e.reason == Released {
			return Result{Reason: Released}
		}
		return w.over(c.Lease)
	}
	switch c.Op {
	case OpRenewLease:
		return w.renewAll(l)
	case OpRevokeLease:
		reason := Released
		if c.Force {
			reason = Forced
		}
		w.end(l, reason, c.Why)
		return Result{Reason: reason}
	case OpRenew:
		p := w.place(l, k)
		if p == nil {
			return w.elsewhere(l, k, 0)
		}
		if p.token == 0 && k.space == Locks {
			return Result{Code: NotHolder}
		}
		if c.Given&GivenValue != 0 {
			p.value = c.Value
		}
		p.tell(0)
		w.seen(l, p)
		w.renew(l)
		return w.report(l, p)
	case OpEndWait, OpDisconnect, OpDetach:
		if p := w.place(l, k); p != nil {
			return w.endAttempt(c, l, p)
		}
		return w.elsewhere(l, k, 0)
	}
	panic("the twin knows no such operation")
}

// store writes or deletes a value, if its writer holds the lock and knows the value.
func (w *twin) store(c *Command) Result {
	holds := func(p *twinPlace) bool { return p.at.name == c.Name && p.token == c.Token && p.ended == NotEnded }
	v := w.values[c.Name]
	if deleted := w.deleted[c.Name]; v.version == 0 && c.Token != 0 && deleted > Version(c.Token) {
		v.version = deleted
	}
	switch _, found := w.values[c.Name]; {
	case c.Token != 0 && !slices.ContainsFunc(w.places, holds):
		return Result{Code: StaleToken}
	case c.IfVersion != nil && *c.IfVersion != v.version:
		return Result{Code: ValueChanged, Version: v.version}
	case c.Write == nil:
		if !found && c.Token == 0 {
			return Result{}
		}
		return Result{Version: w.deleteValue(c.Name)}
	}
	if !slices.ContainsFunc(w.places, func(p *twinPlace) bool { return p.token == v.ends && p.ended == NotEnded }) {
		v.ends = 0
	}
	w.write(c, v.ends)
	return Result{Version: Version(w.token)}
}

func (w *twin) write(c *Command, ends Token) {
	w.token++
	w.values[c.Name] = twinValue{c.Write.Data, Version(w.token), ends}
}

func (w *twin) keepAlive(c *Command) (out Result) {
	for _, k := range c.Renewals {
		l := w.lease(k.Lease)
		if l == nil {
			over := w.over(k.Lease)
			out.Kept = append(out.Kept, Kept{Code: LeaseEnded, Reason: over.Reason, Why: over.Why})
			continue
		}
		p := w.place(l, nameKey{k.Space, k.Name})
		if c.Op == OpResume {
			if l.explicit || p == nil || p.token == 0 || !w.hasOnly(l, k.Name, k.More) {
				out.Kept = append(out.Kept, Kept{Code: LeaseMismatch})
				continue
			}
			if k.Attempt != 0 && !slices.Contains(p.attempts, k.Attempt) {
				p.attempts = append(p.attempts, k.Attempt)
			}
			p.tell(k.Attempt)
			w.seen(l, p)
			w.renew(l)
		}
		if p == nil || l.explicit && k.Hold || k.Attempt != 0 && !slices.Contains(p.attempts, k.Attempt) {
			out.Kept = append(out.Kept, Kept{Code: LeaseMismatch})
			continue
		}
		if k.Hold {
			p.tell(k.Attempt)
		}
		switch waits := p.token == 0 && p.at.space == Locks; {
		case waits && l.explicit:
			w.seen(l, p)
		case waits || k.Hold:
			w.renew(l)
		}
		r := w.report(l, p)
		kept := Kept{Standing: r.Standing, Token: r.Token, Remaining: r.Remaining, Position: r.Position}
		if c.Op == OpResume {
			kept.Owner, kept.Limit = l.owner, p.limit
		}
		out.Kept = append(out.Kept, kept)
	}
	return out
}

func (w *twin) elsewhere(l *twinLease, k nameKey, t Token) Result {
	if !l.explicit {
		return Result{Code: LeaseMismatch}
	}
	if p := w.leftover(l.id, k, t); p != nil {
		return Result{Code: NotHolder, Reason: p.ended, Why: p.why}
	}
	return Result{Code: NotHolder}
}

func (w *twin) unusable(c *Command) bool {
	keeps := slices.ContainsFunc(w.places, func(p *twinPlace) bool { return p.lease == c.Lease && p.ended != NotEnded })
	return keeps || w.ended(c.Lease) != nil || c.Given&GivenLease != 0 && strings.HasPrefix(string(c.Lease), "sl_")
}

func (w *twin) exceeds(c *Command) bool {
	has := len(c.More)
	for _, p := range w.places {
		if p.account == c.Account {
			has++
		}
	}
	for _, l := range w.leases {
		if l.explicit && l.account == c.Account {
			has++
		}
	}
	return c.Account != "" && has >= int(c.Quota)
}

// configure changes the limits that are given. It ends nothing.
func (w *twin) configure(change *Settings) Result {
	for limit, to := range map[*uint64]uint64{&w.settings.MaxLeases: change.MaxLeases,
		&w.settings.MaxWaiters: change.MaxWaiters, &w.settings.MaxRecent: change.MaxRecent} {
		if to > 0 {
			*limit = to
		}
	}
	if change.MinTTL > 0 {
		w.settings.MinTTL = change.MinTTL
	}
	return Result{}
}

// full tells whether there is no room for a lease, or later for its end. An API key leaves as much room
// for all others as its own ended leases take.
func (w *twin) full(c *Command, newLease bool) Code {
	left, own := int(w.settings.MaxRecent)-len(w.leases)-len(w.ends), 0
	for _, e := range w.ends {
		if c.Account != "" && e.whose == c.Account {
			own++
		}
	}
	switch {
	case newLease && len(w.leases) >= int(w.settings.MaxLeases), left <= 0:
		return TooManyLeases
	case own >= left:
		return QuotaExceeded
	}
	return OK
}

func differs(c *Command, l *twinLease) bool {
	return c.Given&GivenOwner != 0 && c.Owner != l.owner || c.Given&GivenTTL != 0 && c.TTL != l.ttl
}

func (w *twin) create(c *Command) Result {
	l := w.lease(c.Lease)
	switch {
	case l == nil && w.unusable(c):
		return w.over(c.Lease)
	case l == nil && c.TTL < w.settings.MinTTL:
		return Result{Code: InvalidTTL}
	case l == nil && w.exceeds(c):
		return Result{Code: QuotaExceeded}
	case l == nil && w.full(c, true) != OK:
		return Result{Code: w.full(c, true)}
	case l == nil:
		l = &twinLease{id: c.Lease, explicit: true, owner: c.Owner, ttl: c.TTL, metadata: c.Metadata, account: c.Account}
		w.leases = append(w.leases, l)
		w.renew(l)
		out := w.reportAll(l)
		out.Created = true
		return out
	case !l.explicit || differs(c, l) || c.Given&GivenMetadata != 0 && !slices.Equal(c.Metadata, l.metadata):
		return Result{Code: LeaseMismatch}
	}
	return w.renewAll(l)
}

// renewAll tells the caller of all its places. A lock that is granted while its request waits is still
// that request's.
func (w *twin) renewAll(l *twinLease) Result {
	for _, p := range w.of(l) {
		if p.dead == 0 {
			p.tell(0)
		}
	}
	w.renew(l)
	return w.reportAll(l)
}

func (w *twin) acquire(c *Command, k nameKey) Result {
	if (c.Space == Elections || len(c.More) > 0) && c.Limit != 1 {
		return Result{Code: InvalidLimit}
	}
	l := w.lease(c.Lease)
	if l == nil && w.unusable(c) {
		return w.over(c.Lease)
	}
	if l == nil && c.TTL < w.settings.MinTTL {
		return Result{Code: InvalidTTL}
	}
	if l != nil {
		if p := w.place(l, k); p != nil {
			return w.again(c, l, p)
		}
		if !l.explicit || c.Hold || len(c.More) > 0 || differs(c, l) {
			return Result{Code: LeaseMismatch}
		}
	}
	if former := w.leftover(c.Lease, k, 0); c.Reclaim && former != nil && len(w.at(k, true)) == 1 && len(w.at(k, false)) == 0 {
		w.places = slices.DeleteFunc(w.places, func(p *twinPlace) bool { return p == former })
		defer func() {
			if w.place(l, k) == nil { // the acquire was rejected, so the lock stays closed
				w.places = append(w.places, former)
			}
		}()
	}
	round, runs := "", 1
	if c.Round != nil {
		round, runs = c.Round.Name, int(c.Round.Runs)
		if over := w.roundOver(k, round, runs); over != NotEnded {
			return Result{Code: Code(over.String())}
		}
	}
	now, names := true, []nameKey{k}
	for _, more := range c.More {
		names = append(names, nameKey{k.space, more})
	}
	for _, k := range names {
		waiting := len(w.at(k, false))
		switch free := waiting == 0 && w.fits(k, c.Limit); {
		case free:
		case !c.Wait:
			return w.refused(k)
		case waiting >= int(w.settings.MaxWaiters):
			return Result{Code: TooManyWaiters, QueueLength: waiting}
		default:
			now = false
		}
	}
	switch {
	case w.exceeds(c):
		return Result{Code: QuotaExceeded}
	case w.full(c, l == nil) != OK:
		return Result{Code: w.full(c, l == nil)}
	}
	var all []*twinPlace
	for _, k := range names {
		all = append(all, &twinPlace{at: k, lease: c.Lease, limit: c.Limit, round: round, runs: runs, metadata: c.Metadata,
			value: c.Value, account: c.Account, many: len(names) > 1, came: w.clock})
	}
	p := all[0]
	if c.Attempt != 0 {
		p.attempts = []uint64{c.Attempt}
	}
	w.places = append(w.places, all...)
	if now {
		w.grant(all)
		p.tell(c.Attempt)
	}
	if l == nil {
		l = &twinLease{id: c.Lease, owner: c.Owner, ttl: c.TTL}
		w.leases = append(w.leases, l)
		w.renew(l)
	}
	w.seen(l, p)
	out := w.report(l, p)
	out.Created = true
	return out
}

// again is an acquire by a lease that has its place.
func (w *twin) again(c *Command, l *twinLease, p *twinPlace) Result {
	g := c.Given
	if (c.Hold || len(c.More) > 0) && l.explicit || differs(c, l) || g&GivenLimit != 0 && c.Limit != p.limit || g&GivenRound != 0 &&
		c.Round.name() != p.round ||
		g&GivenMetadata != 0 && !slices.Equal(c.Metadata, p.metadata) || g&GivenValue != 0 && c.Value != p.value {
		return Result{Code: LeaseMismatch}
	}
	if !w.hasOnly(l, c.Name, c.More) {
		return Result{Code: LeaseMismatch}
	}
	if p.token == 0 && !c.Wait {
		return w.refusedOne(c)
	}
	if c.Attempt != 0 && !slices.Contains(p.attempts, c.Attempt) {
		p.attempts = append(p.attempts, c.Attempt) // of the eight that are remembered the game makes but three
	}
	p.tell(c.Attempt)
	w.seen(l, p)
	if !l.explicit {
		w.renew(l)
	}
	return w.report(l, p)
}

// released notes that an explicit lease has released a grant.
func (w *twin) released(l *twinLease, p *twinPlace) {
	l.gaveUp = append(l.gaveUp, p.token)
	w.ends = append(w.ends, twinEnd{id: l.id, grant: true, name: p.at.name, reason: Released, when: w.clock, token: p.token, whose: p.account})
}

func (w *twin) release(c *Command, k nameKey) Result {
	l := w.lease(c.Lease)
	former := w.leftover(c.Lease, k, c.Token)
	e := w.ended(c.Lease)
	if l == nil {
		switch {
		case former != nil:
			if e == nil || e.reason != Released {
				w.ends = append(w.ends, twinEnd{id: c.Lease, reason: Released, when: w.clock, token: former.token, whose: former.account})
			}
			w.dropAll(former)
			return Result{Token: former.token, Reason: Released}
		case e != nil && e.reason == Released:
			return Result{Reason: Released}
		}
		return w.over(c.Lease)
	}
	p := w.place(l, k)
	if p != nil && (c.Token == 0 || c.Token == p.token) {
		if p.token > 0 && l.explicit && c.Token == 0 {
			return Result{Code: TokenRequired}
		}
		if c.Unused {
			p.attempts, p.told = nil, nil
		}
		if how := Done; c.Exit != nil {
			if *c.Exit != 0 {
				how = Failed
			}
			w.ran(p, how)
		}
		if !l.explicit {
			w.end(l, Released, "")
			return Result{Token: p.token}
		}
		if p.token > 0 {
			w.released(l, p)
		}
		w.vacate(p, Released, "", 0)
		return Result{Token: p.token}
	}
	switch {
	case former != nil && c.Token == 0:
		return Result{Code: TokenRequired}
	case former != nil:
		w.released(l, former)
		w.dropAll(former)
		return Result{Token: former.token}
	case slices.ContainsFunc(w.ends, func(e twinEnd) bool { return e.grant && e.id == l.id && e.name == c.Name && e.token == c.Token }):
		return Result{Token: c.Token}
	case p != nil:
		return Result{Code: StaleToken}
	}
	return w.elsewhere(l, k, c.Token)
}

// endAttempt ends what a caller began, as the promises demand:
//
//   - "First come, first served": a caller that still waits elsewhere keeps its turn.
//   - "A sidecar releases nothing that a client holds": only a caller that has gone gives up a grant.
//   - "One holder": a grant that somebody may have heard of is never undone by one who cannot know.
func (w *twin) endAttempt(c *Command, l *twinLease, p *twinPlace) Result {
	i := slices.Index(p.attempts, c.Attempt)
	switch {
	case i < 0 && c.Op == OpEndWait:
		return Result{Standing: Waiting}
	case i < 0:
		return Result{}
	case c.Op == OpDetach:
		p.attempts = slices.Delete(p.attempts, i, i+1)
		if p.token > 0 && slices.Contains(p.told, c.Attempt) { // those that the client has now do not resume this one
			p.attempts, p.left = append(p.attempts, c.Attempt), append(p.left, c.Attempt)
		}
		w.shorten(l, p)
		return Result{}
	case c.Op == OpEndWait && p.token > 0:
		p.tell(c.Attempt)
		w.seen(l, p)
		if !l.explicit {
			w.renew(l)
		}
		return w.report(l, p)
	case c.Op == OpEndWait:
		if p.attempts = p.attempts[i+1:]; len(p.attempts) > 0 {
			return Result{Standing: Waiting}
		}
		all := w.bound(p)
		w.giveUp(l, p)
		out := w.refused(all[0].at)
		for _, q := range all[1:] {
			if len(out.Holders) == 0 {
				out = w.refused(q.at)
			}
		}
		out.Code = WaitTimeout
		return out
	}
	w.gone(c, l, p, i)
	return Result{}
}

// gone is a caller that has disconnected. Others may need the place.
func (w *twin) gone(c *Command, l *twinLease, p *twinPlace, i int) {
	others := p.token > 0 && !c.Told && slices.Contains(p.told, 0)
	var still []uint64
	for at, id := range p.attempts {
		before := at < i && c.Latest && (p.token == 0 || c.Told) && id>>32 == c.Attempt>>32 // its own, through the same sidecar
		resumed := at < i && c.Told && slices.Contains(p.left, id)
		if at != i && !before && !resumed {
			still = append(still, id)
		}
	}
	p.attempts = still
	if c.Told {
		p.tell(0)
	}
	switch {
	case len(still) > 0 || others:
		w.shorten(l, p)
	case c.Told && p.token > 0 && !l.explicit:
		w.end(l, Disconnected, "")
	default:
		w.giveUp(l, p)
	}
}

func (w *twin) giveUp(l *twinLease, p *twinPlace) {
	for _, q := range w.bound(p) {
		w.vacate(q, Disconnected, "", 0)
	}
	if !l.explicit {
		w.remove(l)
	}
}

// shorten lets a grant that nobody has heard of end as soon as a waiter.
func (w *twin) shorten(l *twinLease, p *twinPlace) {
	short := w.clock.Add(min(l.ttl, 10*time.Second))
	if p.token > 0 && !p.heard() && !l.explicit && p.at.space == Locks && l.deadline > short {
		l.deadline = short
	}
	if p.token > 0 && (p.dead == 0 || p.heard()) {
		w.seen(l, p)
	}
}

// disown is a caller that has gone after its lease lost the grant. If nobody heard of that grant, no
// work ran, and the place is free.
func (w *twin) disown(c *Command, k nameKey) {
	p := w.leftover(c.Lease, k, 0)
	if p == nil || c.Told || !slices.Contains(p.attempts, c.Attempt) {
		return
	}
	p.attempts = slices.DeleteFunc(p.attempts, func(id uint64) bool { return id == c.Attempt })
	if !p.heard() {
		w.dropAll(p)
	}
}

func (w *twin) force(c *Command, k nameKey) Result {
	for _, p := range w.at(k, true) {
		if p.token != c.Token || c.Lease != "" && c.Lease != p.lease {
			continue
		}
		if c.DeleteValue {
			defer func() {
				if _, found := w.values[c.Name]; found {
					w.deleteValue(c.Name)
				}
			}()
		}
		if p.until > 0 {
			if c.Immediate {
				w.dropAll(p)
				return Result{Token: p.token}
			}
			return Result{Token: p.token, FreeIn: p.until.Sub(w.clock)}
		}
		l := w.lease(p.lease)
		until := p.end(l)
		if c.Immediate {
			until = 0
		}
		out := Result{Token: p.token, FreeIn: max(0, until.Sub(w.clock))}
		all := w.bound(p)
		for _, q := range all {
			w.vacate(q, Forced, c.Why, until)
		}
		if !l.explicit {
			w.ends = append(w.ends, twinEnd{id: l.id, reason: Forced, when: w.clock, token: p.token, whose: p.account})
			w.remove(l)
		}
		return out
	}
	return Result{Code: StaleToken}
}
