package lease

import (
	"encoding/binary"
	"iter"
	"strings"
	"time"

	"github.com/tidwall/btree"
)

// table is an ordered map that stores its values encoded, in the snapshot format. Most fields of a lease or claim are
// short or empty, so this takes about a third of the memory that structs would. The rows contain no pointers for the
// garbage collector to follow, and writing a snapshot only copies them.
//
// A returned value may share its strings with its row, which is immutable.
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
	return t.decodeRow(key, row), found
}

// decodeRow decodes a row. An empty row, which stands for a missing key, yields the zero value.
func (t table[K, V]) decodeRow(key K, row string) (v V) {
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

// load adds a row from a snapshot. It is faster than Set if keys arrive in ascending order. It returns false if the
// key already exists.
func (t table[K, V]) load(key K, row string) (added bool) {
	_, duplicate := t.rows.Load(key, row)
	return !duplicate
}

// Delete removes a key and returns its row.
func (t table[K, V]) Delete(key K) (before string) {
	before, _ = t.rows.Delete(key)
	return before
}

// Ascend calls f for each value from the key from onwards, in key order, until f returns false.
func (t table[K, V]) Ascend(from K, f func(K, V) bool) {
	t.rows.Ascend(from, func(key K, row string) bool { return f(key, t.decodeRow(key, row)) })
}

// Scan calls f for each value in key order, until f returns false. Use it with range.
func (t table[K, V]) Scan(f func(K, V) bool) {
	t.rows.Scan(func(key K, row string) bool { return f(key, t.decodeRow(key, row)) })
}

// leaseTable is a table specialized for leases.
//
// There can be many leases, their IDs are random, and comparing two IDs means loading both from memory. Rows are
// therefore ordered first by the last eight bytes of the ID, which are stored inline in the tree.
type leaseTable struct {
	rows   *btree.BTreeG[leaseRow]
	buffer *codec // reused by Set
}

// leaseRow is an encoded lease. It starts with the NUL-terminated ID.
type leaseRow struct {
	idSuffix uint64
	row      string
}

func (r leaseRow) id() ID {
	id, _, _ := strings.Cut(r.row, "\x00")
	return ID(id)
}

func leaseRowLess(a, b leaseRow) bool {
	if a.idSuffix != b.idSuffix {
		return a.idSuffix < b.idSuffix
	}
	return a.id() < b.id()
}

// leaseSearchKey returns a row that can be used to look up a lease.
func leaseSearchKey(id ID) leaseRow {
	key := leaseRow{row: string(id)}
	if len(id) >= 8 {
		key.idSuffix = binary.BigEndian.Uint64([]byte(id[len(id)-8:]))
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
func (t leaseTable) Get(id ID) (r leaseRecord, alive bool) {
	found, alive := t.rows.Get(leaseSearchKey(id))
	if alive {
		r = found.decode()
	}
	return r, alive
}

func (r leaseRow) decode() (v leaseRecord) {
	c := newDecoder(r.row)
	c.leaseRecord(&v)
	return v
}

// Set stores a lease. It returns the ID, which shares the memory of the row.
func (t leaseTable) Set(r leaseRecord) ID {
	t.buffer.out = t.buffer.out[:0]
	t.buffer.leaseRecord(&r)
	row := leaseRow{leaseSearchKey(r.id).idSuffix, string(t.buffer.out)}
	t.rows.Set(row)
	return row.id()
}

func (t leaseTable) Delete(id ID) { t.rows.Delete(leaseSearchKey(id)) }

// Scan calls f for each lease until f returns false. Use it with range.
func (t leaseTable) Scan(f func(leaseRecord) bool) {
	t.rows.Scan(func(r leaseRow) bool { return f(r.decode()) })
}

// uint64List is an immutable, packed list of integers such as serial numbers. It has the same representation in
// memory as in a table row, so decoding a row needs no conversion.
type uint64List string

const uint64Size = 8

func (l uint64List) len() int { return len(l) / uint64Size }

func (l uint64List) at(i int) uint64 {
	return binary.BigEndian.Uint64([]byte(l[i*uint64Size:][:uint64Size]))
}

// all returns the numbers in order.
func (l uint64List) all() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range l.len() {
			if !yield(l.at(i)) {
				return
			}
		}
	}
}

// index returns the index of a number, or -1 if the list does not contain it.
func (l uint64List) index(id uint64) int {
	for i := range l.len() {
		if l.at(i) == id {
			return i
		}
	}
	return -1
}

func (l uint64List) with(id uint64) uint64List {
	var b [uint64Size]byte
	binary.BigEndian.PutUint64(b[:], id)
	return l + uint64List(b[:])
}

func (l uint64List) without(id uint64) uint64List {
	if i := l.index(id); i >= 0 {
		return l[:i*uint64Size] + l[(i+1)*uint64Size:]
	}
	return l
}

// writer is the layer that updates the tables and the data derived from them: sizes, counts and deadline indexes.
type writer struct {
	dedup
	used            usage
	claimsByKey     keyUsage[string]
	roundsByKey     keyUsage[string] // number of locks with a round history
	valueBytesByKey keyUsage[string] // bytes of lock values
	limits          limitIndex
	roundExpiries   *btree.BTreeG[deadline] // when each lock's round history is evicted
}

// usage holds totals over the whole state.
type usage struct {
	held         [2]int // resources with a holder, per namespace
	waiting      int    // waiting claims
	bytes        uint64 // size of leases and claims
	historyBytes uint64 // size of resource histories
	valueBytes   int    // size of lock values
}

// count adds a resource to the totals, or subtracts it if sign is -1.
func (u *usage) count(space Space, res *resource, sign int) {
	if res.holders > 0 {
		u.held[space-Locks] += sign
	}
	u.waiting += sign * res.waiting
	u.historyBytes += uint64(sign) * uint64(len(res.recent)) // a negative sign wraps around, which subtracts
}

// keyUsage tracks a usage count for each API key that has a quota. The counts are derived data. In writer.claimsByKey
// they cover claims and explicit leases: a claim counts while it is holding, waiting or revoked, and an implicit
// lease is counted through its claims.
type keyUsage[K string | keyNameHash] map[K]int

// add adds n to the count of an API key, unless the key is the zero value.
func (a keyUsage[K]) add(keyName K, n int) {
	if keyName == *new(K) {
		return
	}
	if a[keyName] += n; a[keyName] == 0 {
		delete(a, keyName)
	}
}

// addClaim adds a new claim to a lease. The caller must store both.
func (s *writer) addClaim(r *leaseRecord, cl *claim) {
	cl.id, cl.lease, cl.enqueuedAt = s.nextSerial(), r.id, s.clock
	s.used.bytes += cl.bytes()
	s.claimsByKey.add(cl.keyName, +1)
	r.claims = r.claims.with(cl.id)
}

// setClaimDeadline sets a claim's own deadline and stores the claim. A deadline of 0 means that the claim expires
// with its lease.
func (s *writer) setClaimDeadline(cl *claim, until Time) {
	s.clearClaimDeadline(cl)
	if cl.expiresAt = until; until > 0 {
		s.deadlines.Set(deadline{at: until, claim: cl.id})
	}
	if cl.endReason != NotEnded {
		s.revoked.Set(cl.revokedKey())
	}
	s.claims.Set(cl.id, *cl)
}

// refreshClaim stores a claim after a command has shown that a sidecar or a caller still needs it.
//
// A request that waits for a lock must be renewed by its sidecar, so that a crashed sidecar is detected quickly. An
// implicit lease simply expires in that case; see effectiveTTL. An explicit lease may be kept alive by its caller for
// other resources, so the claim gets a deadline of its own. Even after a grant, that deadline is removed only once a
// caller has been notified.
func (s *writer) refreshClaim(r *leaseRecord, cl *claim) {
	until := Time(0)
	if r.explicit && cl.space == Locks && !cl.anyNotified() {
		until = s.clock.Add(WaitingTTL)
	}
	s.setClaimDeadline(cl, until)
}

func (s *writer) clearClaimDeadline(cl *claim) {
	if cl.expiresAt > 0 {
		s.deadlines.Delete(deadline{at: cl.expiresAt, claim: cl.id})
	}
}

func (s *writer) deleteClaim(cl claim) {
	if cl.expiresAt > 0 {
		s.clearClaimDeadline(&cl)
		s.revoked.Delete(cl.revokedKey())
	}
	s.claims.Delete(cl.id)
	s.used.bytes -= cl.bytes()
	s.claimsByKey.add(cl.keyName, -1)
}

// deleteLease removes a lease that has no claims left, without leaving a tombstone.
func (s *writer) deleteLease(r *leaseRecord) {
	s.leases.Delete(r.id)
	s.clearDeadlines(r)
	s.used.bytes -= r.bytes()
	s.claimsByKey.add(r.keyName, -1)
}

// tombstoneLease removes a lease that has no claims left and adds a tombstone, so that the former holder can learn
// the reason. last is one of the lease's claims, or the zero value.
func (s *writer) tombstoneLease(r *leaseRecord, last *claim, reason EndReason) {
	s.deleteLease(r)
	if r.explicit {
		s.addTombstone(hashLease(r.id), reason, 0, r.keyName)
	} else {
		s.addTombstone(hashLease(r.id), reason, last.token, last.keyName)
	}
}

// addTombstone records the end of a lease or a grant. keyName is the API key that it was charged to.
func (s *writer) addTombstone(lease leaseHash, reason EndReason, token Token, keyName string) {
	s.tombstones.add(tombstone{lease, s.clock, token, hashKeyName(keyName), reason})
}

// evict deletes expired tombstones and round histories, and then the oldest idle resources until they are within
// their limits.
func (s *writer) evict() {
	s.tombstones.evictBefore(s.clock - Time(TombstoneTTL))
	s.evictRounds()
	for uint64(s.idle.Len()) > s.settings.MaxIdle || s.idle.Len() > 0 && s.used.historyBytes > s.settings.maxHistoryBytes() {
		_, k, _ := s.idle.PopMin()
		s.evictResource(k)
	}
}

// extend renews a lease to expire d from now. The deadline may move earlier only for a waiting lease, whose deadline
// was never reported.
func (s *writer) extend(r *leaseRecord, d time.Duration) {
	s.clearDeadlines(r)
	s.storeLease(r, d)
}

// storeLease stores a lease that expires d from now.
func (s *writer) storeLease(r *leaseRecord, d time.Duration) {
	r.deadline, r.renewedAt = s.clock.Add(d), s.clock
	r.id = s.leases.Set(*r)
	s.deadlines.Set(deadline{at: r.deadline, lease: r.id})
	if r.lockDelay > 0 {
		s.deadlines.Set(r.lockDelayStart())
	}
}

// storeResource stores a resource after a change to its holders, queue or value. A resource that is not in use
// becomes the most recent idle resource.
func (s *writer) storeResource(k resourceKey, res resource) {
	res.index = s.index
	if res.idleSerial != 0 {
		s.idle.Delete(res.idleSerial)
		res.idleSerial = 0
	}
	if !res.inUse() {
		res.idleSerial = s.nextSerial()
		s.idle.Set(res.idleSerial, k)
	}
	resources := s.resourcesIn(k.space)
	before := resources.decodeRow(k.name, resources.Set(k.name, res))
	s.used.count(k.space, &before, -1)
	s.used.count(k.space, &res, +1)
}

func (s *writer) nextSerial() uint64 {
	s.serial++
	return s.serial
}

// Fixed overheads in the byte accounting, so that many small leases and claims also count toward the limit. Replicas
// must agree on these constants; see limits.go.
const (
	leaseOverhead     = 160
	claimOverhead     = 240
	roundHistoryBytes = 1536 // per lock, regardless of the length of round names and owners
)

func (r *leaseRecord) bytes() uint64 {
	return uint64(leaseOverhead + len(r.id) + len(r.owner) + pairsBytes(r.metadata))
}

func (cl *claim) bytes() uint64 {
	return uint64(claimOverhead + len(cl.name) + len(cl.owner) + len(cl.value) + pairsBytes(cl.metadata))
}
