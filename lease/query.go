package lease

import (
	"cmp"
	"iter"
	"time"
)

// view answers queries from the tables. It is read-only.
type view struct {
	head
	tables
}

// report returns the state of a lease and its place, as the result for its caller.
func (s *view) report(r *record, p *place) Result {
	result := Result{Standing: p.standing(), Lease: r.id, Owner: p.owner, Token: p.token, Limit: p.limit, TTL: r.ttl,
		Remaining: r.deadline.Sub(s.clock), Value: p.value, Metadata: p.metadata}
	if p.token == 0 {
		result.Position = s.position(p)
	}
	return result
}

// refusal returns the result for a request that is not granted, with the holders of the name, without
// their metadata and values. nameIndex is the position of the name in the request.
func (s *view) refusal(k nameKey, nameIndex int) Result {
	n := s.name(k)
	result := Result{Code: LockHeld, NameIndex: nameIndex, QueueLength: n.waiting,
		Holders: s.shown(s.holdersOf(k, &n), MaxListedHolders)}
	for i, h := range result.Holders {
		result.Holders[i].Metadata, result.Holders[i].Value = nil, "" // up to 5 KB for each
		if i == 0 || h.ExpiresIn < result.RetryAfter {
			result.RetryAfter = h.ExpiresIn
		}
	}
	return result
}

// blocking returns the first name that has a holder, of those that places wait for, and its index.
func (s *view) blocking(places []place) (k nameKey, nameIndex int) {
	for i := range places {
		k, nameIndex = places[i].key(), i
		if s.name(k).holders > 0 {
			break
		}
	}
	return k, nameIndex
}

// elapsed returns the cluster time since t.
func (s *view) elapsed(t Time) time.Duration { return s.clock.Sub(t) }

// over returns the result for a lease that is not alive. e is its end, if that is known.
func (s *view) over(e *end) Result {
	result := Result{Code: LeaseEnded, Reason: e.reason, Why: e.why, Token: e.token}
	if e.reason != NotEnded {
		result.EndedAgo = s.elapsed(e.at)
	}
	if e.reason == RoundIsDone || e.reason == RoundHasFailed {
		result.Code = Code(e.reason.String())
	}
	return result
}

func (s *view) reportLease(r *record) Result {
	return Result{Lease: r.id, Owner: r.owner, TTL: r.ttl, Remaining: max(0, r.deadline.Sub(s.clock)), Metadata: r.metadata,
		Explicit: r.explicit, Places: s.placesOf(r)}
}

// placesOf returns the places of a lease, without their positions in queues. A grant that ends before
// the lease counts as waiting: the request that waits for it must claim it first.
func (s *view) placesOf(r *record) []Place {
	list := make([]Place, 0, r.places.len())
	for id := range r.places.all() {
		p := s.placeHead(id)
		pl := Place{Space: p.space, Name: p.name, Standing: p.standing(), Token: p.token}
		if p.until > 0 {
			pl.Standing, pl.Token = Waiting, 0
		}
		list = append(list, pl)
	}
	return list
}

// nodeOf returns the name of the sidecar of a session.
func (s *view) nodeOf(id SessionID) string {
	if live, ok := s.sessions.Get(id); ok {
		return live.node
	}
	return ""
}

// takenVia returns the number of places, held or waiting, that were taken through the given
// sidecar. It scans all places, so it is meant for the shutdown of a sidecar and not for requests.
func (s *view) takenVia(node string) (places int) {
	for _, p := range s.places.Scan {
		if p.via == node && p.ended == NotEnded {
			places++
		}
	}
	return places
}

// Index returns the log index of the last applied entry.
func (s *view) Index() uint64 { return s.index }

// Now returns the cluster time of the last applied entry.
func (s *view) Now() Time { return s.clock }

// LastToken returns the last fencing token granted, or a higher minimum set by a bootstrap. The
// next token is greater.
func (s *view) LastToken() Token { return s.token }

// Settings returns the group's settings, or false before the group is bootstrapped.
func (s *view) Settings() (Settings, bool) { return s.settings, s.settings != Settings{} }

// NextDeadline returns the earliest deadline of a lease or a place, or false if there is none.
func (s *view) NextDeadline() (Time, bool) {
	d, ok := s.deadlines.Min()
	return d.at, ok
}

// NextCleanup returns the cluster time at which an entry would free retained data: all tombstones, or
// the oldest record of rounds. It returns false if nothing is retained. Unlike a deadline, a cleanup
// may be late without harm, and every entry performs the cleanups that are due.
func (s *State) NextCleanup() (at Time, ok bool) {
	if oldest, found := s.oldRounds.Min(); found {
		at, ok = oldest.at, true
	}
	if s.recent.len() > 0 {
		newest, _ := s.recent.at(s.recent.added)
		if expiry := newest.at.Add(RememberEnded) + 1; !ok || expiry < at {
			at, ok = expiry, true
		}
	}
	return at, ok
}

// Answer answers a query from the current state. It is read-only.
func (s *view) Answer(q Query) Answer {
	answer := Answer{Index: s.index, Now: s.clock}
	switch q.Kind {
	case QueryName:
		s.answerName(q, &answer)
	case QueryNames:
		s.answerNames(q, &answer)
	case QueryLease:
		s.answerLease(q, &answer)
	case QueryHistory:
		s.answerHistory(q, &answer)
	case QueryVia:
		answer.Places = s.takenVia(q.Name)
	case QueryBarrier:
	default:
		answer.Code = InvalidRequest
	}
	return answer
}

// AnswerAt is like Answer, but calculates durations up to now. The state's own clock is that of its
// last entry, and on slow disks the next entry may take long.
func (s *view) AnswerAt(q Query, now Time) Answer {
	at := *s
	at.clock = max(s.clock, now)
	return at.Answer(q)
}

func (s *view) answerName(q Query, answer *Answer) {
	if f := cmp.Or(validSpace(q.Space), ValidName(q.Name)); f != nil {
		answer.Code = f.Code
		return
	}
	k := nameKey{q.Space, q.Name}
	n := s.name(k)
	info := s.info(k, &n, MaxShown, q.Values)
	info.Queue = s.shown(s.queue.of(k), MaxShown)
	answer.Info = &info
	if q.Token == 0 {
		return
	}
	p := s.holderWith(k, q.Token)
	if p.id == 0 || p.ended != NotEnded {
		answer.Code = StaleToken
		return
	}
	info.Holders = []Holder{s.shownHolder(&p)}
}

func (s *view) answerLease(q Query, answer *Answer) {
	r, alive := s.lease(q.Lease)
	result := s.over(&r.end)
	if alive {
		result = s.reportLease(&r)
		for i := range result.Places {
			if result.Places[i].Standing == Waiting {
				p := s.placeHead(r.places.at(i))
				result.Places[i].Position = s.position(&p)
			}
		}
	}
	answer.Code, answer.Lease = result.Code, &result
}

func (s *view) info(k nameKey, n *name, most int, withData bool) Info {
	value, written := s.valueOf(k, withData)
	return Info{Space: k.space, Name: k.name, Index: max(n.index, written), Limit: n.strictest,
		Holders: s.shown(s.holdersOf(k, n), most), HolderCount: n.holders, QueueLength: n.waiting, Round: s.latestRound(k),
		Stored: value}
}

// Size returns the approximate size of a name in an answer, in bytes.
func (in *Info) Size() int {
	n := 64 + len(in.Name)
	for i := range in.Holders {
		n += in.Holders[i].size()
	}
	for i := range in.Queue {
		n += in.Queue[i].size()
	}
	if in.Stored != nil {
		n += len(in.Stored.Data)
	}
	return n
}

func (h *Holder) size() int {
	return 64 + len(h.Owner) + len(h.Via) + len(h.Value) + pairsBytes(h.Metadata)
}

// shown describes the first of some places, up to most and about MaxShownBytes.
func (s *view) shown(places iter.Seq[uint64], most int) (list []Holder) {
	size := 0
	for id := range places {
		if len(list) == most || size > MaxShownBytes {
			break
		}
		p, _ := s.places.Get(id)
		h := s.shownHolder(&p)
		list, size = append(list, h), size+h.size()
	}
	return list
}

func (s *view) shownHolder(p *place) Holder {
	h := Holder{Owner: p.owner, Token: p.token, Limit: p.limit, GrantedWall: p.wall, GrantIndex: p.grantIndex, Via: p.via,
		Value: p.value, Metadata: p.metadata, Ended: p.ended}
	if p.token == 0 {
		h.Waiting = s.elapsed(p.queued)
		return h
	}
	h.Held = s.elapsed(p.granted)
	if p.ended != NotEnded {
		h.ExpiresIn = max(0, p.until.Sub(s.clock))
	} else if r, ok := s.leases.Get(p.lease); ok {
		h.ExpiresIn, h.LastRenewed = max(0, p.lastsUntil(&r).Sub(s.clock)), s.elapsed(r.renewed)
	}
	return h
}

func (s *view) answerHistory(q Query, answer *Answer) {
	s.answerName(q, answer)
	if answer.Code == OK {
		n := s.name(nameKey{q.Space, q.Name})
		for encoded := range s.past(&n).all() {
			e, _ := encoded.event()
			if !encoded.older() {
				answer.History = append(answer.History, e)
			}
			if encoded.notable() {
				answer.Notable = append(answer.Notable, e)
			}
		}
		answer.History, answer.Notable = lastEvents(answer.History), lastEvents(answer.Notable)
	}
}

func lastEvents(list []Event) []Event { return list[max(0, len(list)-HistoryLength):] }

// PlaceOf returns the standing of a lease at a name, and whether the lease is alive. The Raft
// leader uses it to answer waiting requests.
func (s *view) PlaceOf(space Space, key string, id ID) (Standing, bool) {
	r, ok := s.leases.Get(id)
	if !ok {
		return Absent, false
	}
	p, ok := s.placeAt(&r, nameKey{space, key})
	if !ok {
		return Absent, true
	}
	return p.standing(), true
}

// IndexOf returns the log index of the last change of a name's holders, queue or value. It returns
// 0 if the name was never used or has been forgotten. Without a name, it returns the index of the last
// change of any lock that has a value.
func (s *view) IndexOf(space Space, key string) uint64 {
	if key == "" {
		return max(1, s.valued)
	}
	_, written := s.valueOf(nameKey{space, key}, false)
	return max(s.tables.name(nameKey{space, key}).index, written)
}

// LastChange returns the log index of the last change of what the answer shows. It returns false if nobody
// can wait for a change of that.
func (a *Answer) LastChange() (uint64, bool) {
	if a.Info != nil {
		return a.Info.Index, true
	}
	return a.Valued, a.Valued != 0
}

// QueryKind is the type of a query.
type QueryKind uint8

// The kinds of queries. Sidecars send their numbers, so they never change and are never reused.
const (
	QueryName    QueryKind = 1 // one name: Info
	QueryNames   QueryKind = 2 // names by prefix, sorted: Infos and Next
	QueryLease   QueryKind = 3 // one lease: Lease
	QueryHistory QueryKind = 4 // history of one name: Info, History and Notable
	QueryVia     QueryKind = 5 // the places taken through the sidecar Name: Places
	QueryBarrier QueryKind = 6 // only Index and Now; as a linearizable read it confirms the leader
)

// Query is a read-only request to the state. It needs no log entry.
type Query struct {
	Kind  QueryKind
	Space Space
	Name  string
	Lease ID
	// QueryName: if not 0, Info.Holders has only the current holder with this token. Answer.Code is
	// StaleToken if there is none.
	Token  Token
	Prefix string // QueryNames
	After  string // QueryNames: only names greater than this one
	Limit  int    // QueryNames: 1 to MaxListLimit
	InUse  bool   // QueryNames: omit free names that are remembered for their history
	Rounds bool   // QueryNames: only locks with rounds
	Values bool   // the data of values too; QueryNames: only locks with values
	// Tagged applies to QueryNames with Values. It adds the locks that have no value but a tagged holder,
	// which is one that set [Command.Value] when it acquired the lock.
	Tagged bool
}

// Answer is the answer to a Query, valid at Index.
type Answer struct {
	Code  Code
	Index uint64 // index of the last log entry included
	Now   Time   // cluster time from which its durations are calculated
	Info  *Info
	Infos []Info
	Next  string  // last name of this page, if there are more pages
	Lease *Result // QueryLease: the lease, or how it ended

	History []Event // QueryHistory: the last HistoryLength events, oldest first
	Notable []Event // QueryHistory: the last events other than plain grants and releases
	Places  int     // QueryVia: held, or waiting
	Valued  uint64  // QueryNames with Values: log index of the last change of any lock with a value
}
