package lease

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"math/bits"
	"slices"
	"strconv"
)

// tombstoneTable holds a tombstone for every lease that ended within the last [TombstoneTTL], and for every grant
// that an explicit lease released in that time, oldest first. It is compact because a busy cluster releases thousands
// of leases per second.
//
// Lookups use a hash table with chaining. Each chain runs from the newest tombstone to the oldest, so evicting the
// oldest tombstone does not modify any chain.
type tombstoneTable struct {
	chunks     []*tombstoneChunk
	evicted    uint64                // tombstones are numbered from 1; those up to this one are evicted
	added      uint64                // number of the newest tombstone
	buckets    []uint64              // head of each chain; the length is a power of 2; nil in snapshots
	salt       uint64                // prevents clients from choosing lease IDs that share a chain
	countByKey keyUsage[keyNameHash] // number of tombstones per API key that has a quota
}

const tombstonesPerChunk = 64

type tombstoneChunk struct {
	entries [tombstonesPerChunk]tombstone // immutable once written, so snapshots share them
	next    [tombstonesPerChunk]uint64    // number of the next older tombstone in the chain
}

// tombstone records how a lease or a grant ended.
type tombstone struct {
	lease  leaseHash
	at     Time
	token  Token
	key    keyNameHash
	reason EndReason
}

// tombstoneBytes is the maximum memory used by one tombstone, including its share of the hash table.
const tombstoneBytes = 40 + 8 + 8

// leaseHash identifies a lease by 128 bits of SHA-256, which makes collisions impossible in practice.
type leaseHash [16]byte

func hashLease(id ID) leaseHash {
	var buffer [MaxLeaseIDLen]byte
	sum := sha256.Sum256(append(buffer[:0], id...))
	return leaseHash(sum[:len(leaseHash{})])
}

// hashGrant identifies a grant of an explicit lease.
func hashGrant(id ID, name string, token Token) leaseHash {
	return hashLease(id + ID("/"+name+"/"+strconv.FormatUint(uint64(token), 10)))
}

// keyNameHash identifies an API key with a quota. 0 means that there is none.
type keyNameHash uint32

func hashKeyName(keyName string) keyNameHash { return keyNameHash(crc32.ChecksumIEEE([]byte(keyName))) }

func (t *tombstoneTable) len() int { return int(t.added - t.evicted) }

// at returns the tombstone with the given number and the link to the next one in its chain.
func (t *tombstoneTable) at(seq uint64) (*tombstone, *uint64) {
	chunk := t.chunks[(seq-1)/tombstonesPerChunk-t.evicted/tombstonesPerChunk]
	i := (seq - 1) % tombstonesPerChunk
	return &chunk.entries[i], &chunk.next[i]
}

// all iterates over the tombstones, oldest first.
func (t *tombstoneTable) all() iter.Seq[*tombstone] {
	return func(yield func(*tombstone) bool) {
		for seq := t.evicted + 1; seq <= t.added; seq++ {
			if e, _ := t.at(seq); !yield(e) {
				return
			}
		}
	}
}

// find returns the newest tombstone of a lease, or nil.
func (t *tombstoneTable) find(lease leaseHash) *tombstone {
	if len(t.buckets) == 0 {
		return nil
	}
	for seq := *t.bucket(lease); seq > t.evicted; {
		e, next := t.at(seq)
		if e.lease == lease {
			return e
		}
		seq = *next
	}
	return nil
}

func (t *tombstoneTable) bucket(lease leaseHash) *uint64 {
	h := binary.BigEndian.Uint64(lease[:]) * (t.salt | 1) // multiply-shift hashing (Dietzfelbinger et al., 1997)
	return &t.buckets[h>>(65-bits.Len(uint(len(t.buckets))))]
}

func (t *tombstoneTable) add(e tombstone) {
	if t.added%tombstonesPerChunk == 0 {
		t.chunks = append(t.chunks, new(tombstoneChunk))
	}
	t.added++
	added, _ := t.at(t.added)
	*added = e
	if t.countByKey == nil {
		t.countByKey = keyUsage[keyNameHash]{}
	}
	t.countByKey.add(e.key, +1)
	if t.len() <= 2*len(t.buckets) {
		t.link(t.added)
		return
	}
	t.buckets = make([]uint64, max(tombstonesPerChunk, 2*len(t.buckets)))
	for seq := t.evicted + 1; seq <= t.added; seq++ {
		t.link(seq)
	}
}

// link inserts a tombstone at the head of its chain.
func (t *tombstoneTable) link(seq uint64) {
	e, next := t.at(seq)
	head := t.bucket(e.lease)
	*next, *head = *head, seq
}

// evictBefore deletes the tombstones that were created before the given time.
func (t *tombstoneTable) evictBefore(at Time) {
	for t.evicted < t.added {
		oldest, _ := t.at(t.evicted + 1)
		if oldest.at >= at {
			return
		}
		t.countByKey.add(oldest.key, -1)
		if t.evicted++; t.evicted%tombstonesPerChunk == 0 {
			t.chunks[0] = nil
			t.chunks = t.chunks[1:]
		}
	}
	*t = tombstoneTable{salt: t.salt} // free the memory
}

// clone returns a copy for a snapshot. The copy has no hash table, so [tombstoneTable.find] always returns nil on it.
func (t *tombstoneTable) clone() tombstoneTable {
	return tombstoneTable{chunks: slices.Clone(t.chunks), evicted: t.evicted, added: t.added}
}
