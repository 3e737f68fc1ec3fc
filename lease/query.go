package lease

import (
	"cmp"
	"iter"
	"time"
)

// reader is the read-only layer that builds results and serves queries from the tables.
type reader struct {
	header
	tables
}

// claimResult returns the state of a lease and its claim as a result for the caller.
func (s *reader) claimResult(r *leaseRecord, cl *claim) Result {
	result := Result{State: cl.state(), Lease: r.id, Owner: cl.owner, Token: cl.token, Limit: cl.limit, TTL: r.ttl,
		Remaining: r.deadline.Sub(s.clock), Value: cl.value, Metadata: cl.metadata}
	if cl.token == 0 {
		result.Position = s.position(cl)
	}
	return result
}

// lockHeldResult returns the result for a request that is not granted. It lists the resource's holders without their
// metadata and values. nameIndex is the resource's position in the request.
func (s *reader) lockHeldResult(k resourceKey, nameIndex int) Result {
	res := s.resource(k)
	result := Result{Code: LockHeld, NameIndex: nameIndex, QueueLength: res.waiting,
		Holders: s.listHolders(s.holdersOf(k, &res), MaxListedHolders)}
	for i, h := range result.Holders {
		result.Holders[i].Metadata, result.Holders[i].Value = nil, "" // up to 5 KB per holder
		if i == 0 || h.ExpiresIn < result.RetryAfter {
			result.RetryAfter = h.ExpiresIn
		}
	}
	return result
}

// blockingResource returns the first resource that has a holder among those that the claims wait for, along with its
// index.
func (s *reader) blockingResource(claims []claim) (k resourceKey, nameIndex int) {
	for i := range claims {
		k, nameIndex = claims[i].key(), i
		if s.resource(k).holders > 0 {
			break
		}
	}
	return k, nameIndex
}

// elapsed returns the cluster time since t.
func (s *reader) elapsed(t Time) time.Duration { return s.clock.Sub(t) }

// leaseEndedResult returns the result for a lease that is not alive. e describes how it ended, if that is known.
func (s *reader) leaseEndedResult(e *leaseEnd) Result {
	result := Result{Code: LeaseEnded, Reason: e.reason, Message: e.message, Token: e.token}
	if e.reason != NotEnded {
		result.EndedAgo = s.elapsed(e.at)
	}
	if e.reason == RoundAlreadyDone || e.reason == RoundAlreadyFailed {
		result.Code = Code(e.reason.String())
	}
	return result
}

func (s *reader) leaseResult(r *leaseRecord) Result {
	return Result{Lease: r.id, Owner: r.owner, TTL: r.ttl, Remaining: max(0, r.deadline.Sub(s.clock)), Metadata: r.metadata,
		Explicit: r.explicit, Claims: s.claimsOf(r)}
}

// claimsOf returns the claims of a lease without their queue positions. A granted claim that still has its own
// deadline is reported as waiting, because the request that waits for it must pick it up first.
func (s *reader) claimsOf(r *leaseRecord) []Claim {
	list := make([]Claim, 0, r.claims.len())
	for id := range r.claims.all() {
		cl := s.claimHeader(id)
		item := Claim{Space: cl.space, Name: cl.name, State: cl.state(), Token: cl.token}
		if cl.expiresAt > 0 {
			item.State, item.Token = Waiting, 0
		}
		list = append(list, item)
	}
	return list
}

// nodeOf returns the name of the node that opened a session.
func (s *reader) nodeOf(id SessionID) string {
	if sess, ok := s.sessions.Get(id); ok {
		return sess.node
	}
	return ""
}

// countClaimsVia returns the number of holding or waiting claims that were made through the given node. It scans all
// claims, so it is meant for node shutdown and not for serving requests.
func (s *reader) countClaimsVia(node string) (claims int) {
	for _, cl := range s.claims.Scan {
		if cl.via == node && cl.endReason == NotEnded {
			claims++
		}
	}
	return claims
}

// Index returns the log index of the last applied entry.
func (s *reader) Index() uint64 { return s.index }

// Now returns the cluster time of the last applied entry.
func (s *reader) Now() Time { return s.clock }

// LastToken returns the last fencing token granted, or a higher minimum set by a bootstrap. The
// next token is greater.
func (s *reader) LastToken() Token { return s.token }

// Settings returns the cluster's settings, or false if the cluster has not been bootstrapped.
func (s *reader) Settings() (Settings, bool) { return s.settings, s.settings != Settings{} }

// NextDeadline returns the earliest deadline of any lease or claim, or false if there is none.
func (s *reader) NextDeadline() (Time, bool) {
	d, ok := s.deadlines.Min()
	return d.at, ok
}

// NextCleanup returns the cluster time at which an entry would free retained data: all tombstones, or
// the oldest record of rounds. It returns false if nothing is retained. Unlike a deadline, a cleanup
// may be late without harm, and every entry performs the cleanups that are due.
func (s *State) NextCleanup() (at Time, ok bool) {
	if oldest, found := s.roundExpiries.Min(); found {
		at, ok = oldest.at, true
	}
	if s.tombstones.len() > 0 {
		newest, _ := s.tombstones.at(s.tombstones.added)
		if expiry := newest.at.Add(TombstoneTTL) + 1; !ok || expiry < at {
			at, ok = expiry, true
		}
	}
	return at, ok
}

// Query evaluates a query against the current state without modifying it.
func (s *reader) Query(q Query) QueryResult {
	out := QueryResult{Index: s.index, Now: s.clock}
	switch q.Kind {
	case QueryResource:
		s.queryResource(q, &out)
	case QueryList:
		s.queryList(q, &out)
	case QueryLease:
		s.queryLease(q, &out)
	case QueryHistory:
		s.queryHistory(q, &out)
	case QueryClaimsVia:
		out.ClaimCount = s.countClaimsVia(q.Name)
	case QueryBarrier:
	default:
		out.Code = InvalidRequest
	}
	return out
}

// QueryAt is like Query, but calculates durations relative to now. The state's own clock is that of the last applied
// entry, which can be well in the past on a slow disk.
func (s *reader) QueryAt(q Query, now Time) QueryResult {
	at := *s
	at.clock = max(s.clock, now)
	return at.Query(q)
}

func (s *reader) queryResource(q Query, out *QueryResult) {
	if err := cmp.Or(validateSpace(q.Space), ValidateName(q.Name)); err != nil {
		out.Code = err.Code
		return
	}
	k := resourceKey{q.Space, q.Name}
	res := s.resource(k)
	info := s.resourceInfo(k, &res, MaxReturned, q.Values)
	info.Queue = s.listHolders(s.queue.forResource(k), MaxReturned)
	out.Info = &info
	if q.Token == 0 {
		return
	}
	cl := s.holderByToken(k, q.Token)
	if cl.id == 0 || cl.endReason != NotEnded {
		out.Code = StaleToken
		return
	}
	info.Holders = []Holder{s.describeHolder(&cl)}
}

func (s *reader) queryLease(q Query, out *QueryResult) {
	r, alive := s.lease(q.Lease)
	result := s.leaseEndedResult(&r.end)
	if alive {
		result = s.leaseResult(&r)
		for i := range result.Claims {
			if result.Claims[i].State == Waiting {
				cl := s.claimHeader(r.claims.at(i))
				result.Claims[i].Position = s.position(&cl)
			}
		}
	}
	out.Code, out.Lease = result.Code, &result
}

func (s *reader) resourceInfo(k resourceKey, res *resource, limit int, withData bool) ResourceInfo {
	value, written := s.valueOf(k, withData)
	return ResourceInfo{Space: k.space, Name: k.name, Index: max(res.index, written), Limit: res.minLimit,
		Holders: s.listHolders(s.holdersOf(k, res), limit), HolderCount: res.holders, QueueLength: res.waiting, Round: s.latestRound(k),
		Value: value}
}

// Size returns the approximate size of the resource in a query result, in bytes.
func (in *ResourceInfo) Size() int {
	n := 64 + len(in.Name)
	for i := range in.Holders {
		n += in.Holders[i].size()
	}
	for i := range in.Queue {
		n += in.Queue[i].size()
	}
	if in.Value != nil {
		n += len(in.Value.Data)
	}
	return n
}

func (h *Holder) size() int {
	return 64 + len(h.Owner) + len(h.Via) + len(h.Value) + pairsBytes(h.Metadata)
}

// listHolders describes the given claims in order, stopping after limit claims or about MaxReturnedBytes.
func (s *reader) listHolders(claims iter.Seq[uint64], limit int) (list []Holder) {
	size := 0
	for id := range claims {
		if len(list) == limit || size > MaxReturnedBytes {
			break
		}
		cl, _ := s.claims.Get(id)
		h := s.describeHolder(&cl)
		list, size = append(list, h), size+h.size()
	}
	return list
}

func (s *reader) describeHolder(cl *claim) Holder {
	h := Holder{Owner: cl.owner, Token: cl.token, Limit: cl.limit, GrantedWall: cl.wall, GrantIndex: cl.grantIndex, Via: cl.via,
		Value: cl.value, Metadata: cl.metadata, EndReason: cl.endReason}
	if cl.token == 0 {
		h.Waiting = s.elapsed(cl.enqueuedAt)
		return h
	}
	h.Held = s.elapsed(cl.grantedAt)
	if cl.endReason != NotEnded {
		h.ExpiresIn = max(0, cl.expiresAt.Sub(s.clock))
	} else if r, ok := s.leases.Get(cl.lease); ok {
		h.ExpiresIn, h.LastRenewed = max(0, cl.effectiveDeadline(&r).Sub(s.clock)), s.elapsed(r.renewedAt)
	}
	return h
}

func (s *reader) queryHistory(q Query, out *QueryResult) {
	s.queryResource(q, out)
	if out.Code == OK {
		res := s.resource(resourceKey{q.Space, q.Name})
		for encoded := range s.fullHistory(&res).all() {
			e, _ := encoded.decodeEvent()
			if !encoded.isPinned() {
				out.History = append(out.History, e)
			}
			if encoded.isAbnormal() {
				out.Abnormal = append(out.Abnormal, e)
			}
		}
		out.History, out.Abnormal = lastEvents(out.History), lastEvents(out.Abnormal)
	}
}

func lastEvents(list []Event) []Event { return list[max(0, len(list)-HistoryLength):] }

// ClaimStateOf returns the state of a lease's claim on a resource and reports whether the lease is alive. The Raft
// leader uses it to respond to waiting requests.
func (s *reader) ClaimStateOf(space Space, key string, id ID) (ClaimState, bool) {
	r, ok := s.leases.Get(id)
	if !ok {
		return Absent, false
	}
	cl, ok := s.findClaim(&r, resourceKey{space, key})
	if !ok {
		return Absent, true
	}
	return cl.state(), true
}

// IndexOf returns the log index of the last change to a resource's holders, queue or value, or 0 if the resource was
// never used or has been evicted. If key is empty, it returns the index of the last change to any lock that has a
// value.
func (s *reader) IndexOf(space Space, key string) uint64 {
	if key == "" {
		return max(1, s.valuesIndex)
	}
	_, written := s.valueOf(resourceKey{space, key}, false)
	return max(s.tables.resource(resourceKey{space, key}).index, written)
}

// LastChange returns the log index of the last change to the data in the result. It returns false if that data does
// not support blocking queries.
func (r *QueryResult) LastChange() (uint64, bool) {
	if r.Info != nil {
		return r.Info.Index, true
	}
	return r.ValuesIndex, r.ValuesIndex != 0
}

// QueryKind is the type of a query.
type QueryKind uint8

// The query kinds. Their numeric values are sent between nodes, so they must never be changed or reused.
const (
	QueryResource  QueryKind = 1 // one resource: Info
	QueryList      QueryKind = 2 // resources by name prefix, sorted: Infos and Next
	QueryLease     QueryKind = 3 // one lease: Lease
	QueryHistory   QueryKind = 4 // history of one resource: Info, History and Abnormal
	QueryClaimsVia QueryKind = 5 // claims made through the node Name: ClaimCount
	QueryBarrier   QueryKind = 6 // only Index and Now; as a linearizable read it confirms the leader
)

// Query is a read-only request to the state. It needs no log entry.
type Query struct {
	Kind  QueryKind
	Space Space
	Name  string
	Lease ID
	// Token applies to QueryResource. If it is not 0, Info.Holders contains only the current holder with this token,
	// and QueryResult.Code is StaleToken if there is no such holder.
	Token  Token
	Prefix string // QueryList
	After  string // QueryList: only names greater than this one
	Limit  int    // QueryList: 1 to MaxListLimit
	InUse  bool   // QueryList: omit idle resources that are retained for their history
	Rounds bool   // QueryList: only locks with rounds
	Values bool   // include the data of values; QueryList: only locks with values
	// Tagged applies to QueryList with Values. It also includes locks that have no value but have a tagged holder,
	// that is, one that set [Command.Value] when it acquired the lock.
	Tagged bool
}

// QueryResult is the result of a Query as of log index Index.
type QueryResult struct {
	Code  Code
	Index uint64 // index of the last log entry included
	Now   Time   // cluster time from which its durations are calculated
	Info  *ResourceInfo
	Infos []ResourceInfo
	Next  string  // last name of this page, if there are more pages
	Lease *Result // QueryLease: the lease, or how it ended

	History     []Event // QueryHistory: the last HistoryLength events, oldest first
	Abnormal    []Event // QueryHistory: the last events other than ordinary grants and releases
	ClaimCount  int     // QueryClaimsVia: number of holding or waiting claims
	ValuesIndex uint64  // QueryList with Values: log index of the last change to any lock with a value
}
