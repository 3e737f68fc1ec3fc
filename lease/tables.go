package lease

import (
	"encoding/binary"
	"iter"
	"strings"
	"time"

	"github.com/tidwall/btree"
)

// table is an ordered map that stores its values encoded, in the format of snapshots. Most fields
// of a lease or a place are short or empty, so this takes about a third of the memory of structs.
// The rows contain no pointers for the garbage collector to follow, and a snapshot only copies the
// rows.
//
// A returned value may share its strings with its row, which never changes.
type table[K uint64 | string, V any] struct {
	rows   *btree.Map[K, string]
	encode func(*codec, V) // everything except the key
	decode func(K, string) V
	buffer *codec // reused by Set
}

func newTable[K uint64 | string, V any](encode func(*codec, V), decode func(K, string) V) table[K, V] {
	return table[K, V]{new(btree.Map[K, string]), encode, decode, new(codec)}
}

// clone returns a read-only copy that is not affected by later changes. It takes constant time.
func (t table[K, V]) clone() table[K, V] {
	t.rows, t.buffer = t.rows.Copy(), nil
	return t
}

// Len returns the number of values.
func (t table[K, V]) Len() int { return t.rows.Len() }

// Get returns the value of a key, or the zero value and false if there is none.
func (t table[K, V]) Get(key K) (V, bool) {
	row, found := t.rows.Get(key)
	return t.value(key, row), found
}

// value decodes a row. An empty row, as of an absent key, gives the zero value.
func (t table[K, V]) value(key K, row string) (v V) {
	if row != "" {
		v = t.decode(key, row)
	}
	return v
}

// Set sets the value of a key and returns the previous row.
func (t table[K, V]) Set(key K, v V) (before string) {
	t.buffer.out = t.buffer.out[:0]
	t.encode(t.buffer, v)
	before, _ = t.rows.Set(key, string(t.buffer.out))
	return before
}

// load adds a row from a snapshot. It is faster than Set if keys come in ascending order. It
// returns false if the table has the key already.
func (t table[K, V]) load(key K, row string) (added bool) {
	_, again := t.rows.Load(key, row)
	return !again
}

// Delete removes a key and returns its row.
func (t table[K, V]) Delete(key K) (before string) {
	before, _ = t.rows.Delete(key)
	return before
}

// Ascend calls f for each value from the key from onwards, in key order, until f returns false.
func (t table[K, V]) Ascend(from K, f func(K, V) bool) {
	t.rows.Ascend(from, func(key K, row string) bool { return f(key, t.value(key, row)) })
}

// Scan calls f for each value in key order, until f returns false. Use it with range.
func (t table[K, V]) Scan(f func(K, V) bool) {
	t.rows.Scan(func(key K, row string) bool { return f(key, t.value(key, row)) })
}

// leaseTable is like table, for leases.
//
// There can be many, and their IDs are random. To compare two IDs means to read both from memory.
// Therefore the order depends first on the last characters of an ID, which are in the tree itself.
type leaseTable struct {
	rows   *btree.BTreeG[leaseRow]
	buffer *codec // reused by Set
}

// leaseRow is an encoded lease, which begins with its ID and a zero byte.
type leaseRow struct {
	last uint64
	row  string
}

func (r leaseRow) id() ID {
	id, _, _ := strings.Cut(r.row, "\x00")
	return ID(id)
}

func leaseRowLess(a, b leaseRow) bool {
	if a.last != b.last {
		return a.last < b.last
	}
	return a.id() < b.id()
}

// keyOf returns a row to find a lease with.
func keyOf(id ID) leaseRow {
	key := leaseRow{row: string(id)}
	if len(id) >= 8 {
		key.last = binary.BigEndian.Uint64([]byte(id[len(id)-8:]))
	}
	return key
}

func newLeaseTable() leaseTable {
	return leaseTable{btree.NewBTreeGOptions(leaseRowLess, btree.Options{NoLocks: true}), new(codec)}
}

func (t leaseTable) clone() leaseTable { return leaseTable{rows: t.rows.Copy()} }

// Len returns the number of leases.
func (t leaseTable) Len() int { return t.rows.Len() }

// Get returns a lease, or the zero value and false if it is not alive.
func (t leaseTable) Get(id ID) (r record, alive bool) {
	found, alive := t.rows.Get(keyOf(id))
	if alive {
		r = found.lease()
	}
	return r, alive
}

func (r leaseRow) lease() (v record) {
	c := decoder(r.row)
	c.record(&v)
	return v
}

// Set stores a lease. It returns the ID, which shares the memory of the row.
func (t leaseTable) Set(r record) ID {
	t.buffer.out = t.buffer.out[:0]
	t.buffer.record(&r)
	row := leaseRow{keyOf(r.id).last, string(t.buffer.out)}
	t.rows.Set(row)
	return row.id()
}

func (t leaseTable) Delete(id ID) { t.rows.Delete(keyOf(id)) }

// Scan calls f for each lease until f returns false. Use it with range.
func (t leaseTable) Scan(f func(record) bool) {
	t.rows.Scan(func(r leaseRow) bool { return f(r.lease()) })
}

// numbers is an immutable list of serial numbers or tokens. It has the same format as in a row of a
// table, so that decoding a row does not convert it.
type numbers string

const numberBytes = 8

func (l numbers) len() int { return len(l) / numberBytes }

func (l numbers) at(i int) uint64 {
	return binary.BigEndian.Uint64([]byte(l[i*numberBytes:][:numberBytes]))
}

// all returns the numbers in order.
func (l numbers) all() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range l.len() {
			if !yield(l.at(i)) {
				return
			}
		}
	}
}

// index returns the index of a number, or -1 if the list does not contain it.
func (l numbers) index(id uint64) int {
	for i := range l.len() {
		if l.at(i) == id {
			return i
		}
	}
	return -1
}

func (l numbers) with(id uint64) numbers {
	var b [numberBytes]byte
	binary.BigEndian.PutUint64(b[:], id)
	return l + numbers(b[:])
}

func (l numbers) without(id uint64) numbers {
	if i := l.index(id); i >= 0 {
		return l[:i*numberBytes] + l[(i+1)*numberBytes:]
	}
	return l
}

// records updates the tables and the data derived from them: sizes, counts and the order of
// deadlines.
type records struct {
	dedup
	used      usage
	accounts  accounts[string]
	roundsOf  accounts[string] // locks whose rounds are remembered
	storedOf  accounts[string] // bytes of values
	limits    limits
	oldRounds *btree.BTreeG[deadline] // when the rounds of each lock are forgotten
}

// usage has totals over the whole state.
type usage struct {
	held    [2]int // names with a holder
	waiting int    // places in queues
	bytes   uint64 // of leases and places
	past    uint64 // bytes of the histories of names
	stored  int    // bytes of values
}

// count adds a name to the totals, or subtracts it if sign is -1.
func (u *usage) count(space Space, n *name, sign int) {
	if n.holders > 0 {
		u.held[space-Locks] += sign
	}
	u.waiting += sign * n.waiting
	u.past += uint64(sign) * uint64(len(n.recent)) // a negative sign wraps around, and so subtracts
}

// accounts counts the usage of each API key that has a quota: its places and explicit leases. A
// place counts while it is held, waiting or taken after a forced release. An implicit lease is counted
// by its place. The counts are derived from the places and leases.
type accounts[K string | accountHash] map[K]int

// add adds n to the count of an API key, unless the key is the zero value.
func (a accounts[K]) add(account K, n int) {
	if account == *new(K) {
		return
	}
	if a[account] += n; a[account] == 0 {
		delete(a, account)
	}
}

// enter adds a new place to a lease. The caller stores both.
func (s *records) enter(r *record, p *place) {
	p.id, p.lease, p.queued = s.next(), r.id, s.clock
	s.used.bytes += p.bytes()
	s.accounts.add(p.account, +1)
	r.places = r.places.with(p.id)
}

// setUntil stores a place with the time at which it ends. 0 means that it ends with its lease.
func (s *records) setUntil(p *place, until Time) {
	s.dropDeadline(p)
	if p.until = until; until > 0 {
		s.deadlines.Set(deadline{at: until, place: p.id})
	}
	if p.ended != NotEnded {
		s.kept.Set(p.kept())
	}
	s.places.Set(p.id, *p)
}

// keepPlace stores a place after a call of a sidecar or a caller that needs it.
//
// A request that waits for a lock must be renewed by its sidecar, so that a crashed sidecar is
// noticed soon. An implicit lease expires then: see termOf. An explicit lease may be renewed by its
// caller for other names, so the place itself ends. After a grant it lasts as long as the lease only
// once a caller was told of the grant.
func (s *records) keepPlace(r *record, p *place) {
	until := Time(0)
	if r.explicit && p.space == Locks && !p.heard() {
		until = s.clock.Add(WaitingTTL)
	}
	s.setUntil(p, until)
}

func (s *records) dropDeadline(p *place) {
	if p.until > 0 {
		s.deadlines.Delete(deadline{at: p.until, place: p.id})
	}
}

func (s *records) dropPlace(p place) {
	if p.until > 0 {
		s.dropDeadline(&p)
		s.kept.Delete(p.kept())
	}
	s.places.Delete(p.id)
	s.used.bytes -= p.bytes()
	s.accounts.add(p.account, -1)
}

// dropLease removes a lease that has no places any more, as if it had never been made.
func (s *records) dropLease(r *record) {
	s.leases.Delete(r.id)
	s.clearDeadlines(r)
	s.used.bytes -= r.bytes()
	s.accounts.add(r.account, -1)
}

// endRecord ends a lease that has no places any more. It remembers the reason, so that the former
// holder can be told. last is one of its places, or the zero value.
func (s *records) endRecord(r *record, last *place, reason EndReason) {
	s.dropLease(r)
	if r.explicit {
		s.remember(hashLease(r.id), reason, 0, r.account)
	} else {
		s.remember(hashLease(r.id), reason, last.token, last.account)
	}
}

// remember adds the end of a lease, or of a grant. account is the API key that it counted against.
func (s *records) remember(lease leaseHash, reason EndReason, token Token, account string) {
	s.recent.add(recentEnd{lease, s.clock, token, hashAccount(account), reason})
}

// forget deletes ended leases that are too old, and free names above their limits, the oldest first.
func (s *records) forget() {
	s.recent.forgetBefore(s.clock - Time(RememberEnded))
	s.forgetRounds()
	for uint64(s.free.Len()) > s.settings.MaxFree || s.free.Len() > 0 && s.used.past > s.settings.maxPast() {
		_, k, _ := s.free.PopMin()
		s.dropName(k)
	}
}

// prolong renews a lease until d from now. The new deadline may be earlier than the old one only
// for a waiting lease, whose deadline was never reported.
func (s *records) prolong(r *record, d time.Duration) {
	s.clearDeadlines(r)
	s.start(r, d)
}

// start stores a lease that expires d from now.
func (s *records) start(r *record, d time.Duration) {
	r.deadline, r.renewed = s.clock.Add(d), s.clock
	r.id = s.leases.Set(*r)
	s.deadlines.Set(deadline{at: r.deadline, lease: r.id})
	if r.lockDelay > 0 {
		s.deadlines.Set(r.lockDelayStart())
	}
}

// setName stores a name after a change of its holders, queue or value. A name that is not in use
// becomes the latest of the free names.
func (s *records) setName(k nameKey, n name) {
	n.index = s.index
	if n.free != 0 {
		s.free.Delete(n.free)
		n.free = 0
	}
	if !n.inUse() {
		n.free = s.next()
		s.free.Set(n.free, k)
	}
	names := s.space(k.space)
	before := names.value(k.name, names.Set(k.name, n))
	s.used.count(k.space, &before, -1)
	s.used.count(k.space, &n, +1)
}

func (s *records) next() uint64 {
	s.serial++
	return s.serial
}

// Fixed overhead of a lease and a place in the byte count, so that many small ones count too. Replicas must
// agree on these constants, see limits.go.
const (
	recordOverhead = 160
	placeOverhead  = 240
	roundsBytes    = 1536 // of the rounds of a lock, whatever the length of their names and owners
)

func (r *record) bytes() uint64 {
	return uint64(recordOverhead + len(r.id) + len(r.owner) + pairsBytes(r.metadata))
}

func (p *place) bytes() uint64 {
	return uint64(placeOverhead + len(p.name) + len(p.owner) + len(p.value) + pairsBytes(p.metadata))
}
