package lease

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"math/bits"
	"slices"
	"strconv"
	"time"
)

// TombstoneTTL is how long a tombstone is retained, in cluster time. Tombstones are never evicted early, even
// under load.
const TombstoneTTL = 60 * time.Second

// tombstoneTable holds the tombstones of the last [TombstoneTTL], oldest first. There is one for every lease that was
// terminated, and one for every grant that an explicit lease released. The representation is compact because a busy
// cluster releases thousands of leases per second.
//
// Lookups use a hash table with chaining. Each chain runs from the newest tombstone to the oldest, and a lookup stops
// at the first evicted one. Evicting a tombstone therefore does not need to modify any chain.
type tombstoneTable struct {
	chunks        []*tombstoneChunk
	evictedCount  uint64                  // tombstones are numbered from 1; those up to this number are gone
	addedCount    uint64                  // number of the newest tombstone
	buckets       []uint64                // head of each chain; the length is a power of 2; nil in snapshots
	salt          uint64                  // prevents clients from choosing lease IDs that share a chain
	countByAPIKey apiKeyUsage[apiKeyHash] // number of tombstones per API key
}

const tombstonesPerChunk = 64

type tombstoneChunk struct {
	entries     [tombstonesPerChunk]tombstone // immutable once written, so snapshots share them
	nextInChain [tombstonesPerChunk]uint64    // number of the next older tombstone in the chain
}

// tombstone records how a lease or a grant ended.
type tombstone struct {
	lease   leaseHash
	endedAt ClusterTime
	token   Token
	apiKey  apiKeyHash
	reason  EndReason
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

// releasedGrantTombstoneKey returns the key of the tombstone that records the release of one grant of an explicit lease.
func releasedGrantTombstoneKey(id ID, name string, token Token) leaseHash {
	return hashLease(id + ID("/"+name+"/"+strconv.FormatUint(uint64(token), 10)))
}

// apiKeyHash is the hash of [Command.APIKeyName]. It is 0 if that name is empty.
type apiKeyHash uint32

func hashAPIKeyName(keyName string) apiKeyHash {
	return apiKeyHash(crc32.ChecksumIEEE([]byte(keyName)))
}

func (t *tombstoneTable) len() int { return int(t.addedCount - t.evictedCount) }

// at returns the tombstone with sequence number seq, and a pointer to its link in the hash chain.
func (t *tombstoneTable) at(seq uint64) (*tombstone, *uint64) {
	chunk := t.chunks[(seq-1)/tombstonesPerChunk-t.evictedCount/tombstonesPerChunk]
	i := (seq - 1) % tombstonesPerChunk
	return &chunk.entries[i], &chunk.nextInChain[i]
}

// all iterates over the tombstones, oldest first.
func (t *tombstoneTable) all() iter.Seq[*tombstone] {
	return func(yield func(*tombstone) bool) {
		for seq := t.evictedCount + 1; seq <= t.addedCount; seq++ {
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
	for seq := *t.bucket(lease); seq > t.evictedCount; {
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
	if t.addedCount%tombstonesPerChunk == 0 {
		t.chunks = append(t.chunks, new(tombstoneChunk))
	}
	t.addedCount++
	added, _ := t.at(t.addedCount)
	*added = e
	if t.countByAPIKey == nil {
		t.countByAPIKey = apiKeyUsage[apiKeyHash]{}
	}
	t.countByAPIKey.add(e.apiKey, +1)
	if t.len() <= 2*len(t.buckets) {
		t.linkIntoChain(t.addedCount)
		return
	}
	t.buckets = make([]uint64, max(tombstonesPerChunk, 2*len(t.buckets)))
	for seq := t.evictedCount + 1; seq <= t.addedCount; seq++ {
		t.linkIntoChain(seq)
	}
}

// linkIntoChain inserts a tombstone at the head of its chain.
func (t *tombstoneTable) linkIntoChain(seq uint64) {
	e, next := t.at(seq)
	head := t.bucket(e.lease)
	*next, *head = *head, seq
}

// evictBefore deletes the tombstones that were created before the given time.
func (t *tombstoneTable) evictBefore(at ClusterTime) {
	for t.evictedCount < t.addedCount {
		oldest, _ := t.at(t.evictedCount + 1)
		if oldest.endedAt >= at {
			return
		}
		t.countByAPIKey.add(oldest.apiKey, -1)
		if t.evictedCount++; t.evictedCount%tombstonesPerChunk == 0 {
			t.chunks[0] = nil
			t.chunks = t.chunks[1:]
		}
	}
	*t = tombstoneTable{salt: t.salt} // free the memory
}

// clone returns a copy for a snapshot. The copy has no hash table, so [tombstoneTable.find] always returns nil on it.
func (t *tombstoneTable) clone() tombstoneTable {
	return tombstoneTable{chunks: slices.Clone(t.chunks), evictedCount: t.evictedCount, addedCount: t.addedCount}
}
