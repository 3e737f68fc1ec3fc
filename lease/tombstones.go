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

// recent remembers every lease that ended within [RememberEnded], and every grant that an explicit lease
// released then, in the order of their ends. It is compact, because a busy group releases thousands of leases
// a second.
//
// A hash table with chaining finds an end. Each chain leads from the latest end to the oldest, so no
// chain changes when the oldest end is forgotten.
type recent struct {
	chunks    []*recentChunk
	forgotten uint64                // ends are numbered from 1; those up to this number are forgotten
	added     uint64                // number of the latest end
	heads     []uint64              // by hash: the latest end of each chain. The length is a power of 2. Snapshots have none
	salt      uint64                // keeps clients from choosing leases that are all in one chain
	accounts  accounts[accountHash] // number of ends of each API key that has a quota
}

const recentPerChunk = 64

type recentChunk struct {
	ends  [recentPerChunk]recentEnd // never change, so snapshots share them
	older [recentPerChunk]uint64    // number of the next end in the chain
}

// recentEnd says how a lease ended.
type recentEnd struct {
	lease   leaseHash
	at      Time
	token   Token
	account accountHash
	reason  EndReason
}

// recentBytes is the maximum size of an end in memory, with its share of the chains.
const recentBytes = 40 + 8 + 8

// leaseHash identifies a lease. 128 bits of SHA-256 make equal hashes of two leases impossible in
// practice.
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

// accountHash identifies an API key with a quota. 0 means that there is none.
type accountHash uint32

func hashAccount(account string) accountHash { return accountHash(crc32.ChecksumIEEE([]byte(account))) }

func (t *recent) len() int { return int(t.added - t.forgotten) }

// at returns an end, and the number of the next one in its chain.
func (t *recent) at(number uint64) (*recentEnd, *uint64) {
	chunk := t.chunks[(number-1)/recentPerChunk-t.forgotten/recentPerChunk]
	i := (number - 1) % recentPerChunk
	return &chunk.ends[i], &chunk.older[i]
}

// all returns the ends, oldest first.
func (t *recent) all() iter.Seq[*recentEnd] {
	return func(yield func(*recentEnd) bool) {
		for number := t.forgotten + 1; number <= t.added; number++ {
			if e, _ := t.at(number); !yield(e) {
				return
			}
		}
	}
}

// find returns the latest end of a lease, or nil.
func (t *recent) find(lease leaseHash) *recentEnd {
	if len(t.heads) == 0 {
		return nil
	}
	for number := *t.head(lease); number > t.forgotten; {
		e, older := t.at(number)
		if e.lease == lease {
			return e
		}
		number = *older
	}
	return nil
}

func (t *recent) head(lease leaseHash) *uint64 {
	h := binary.BigEndian.Uint64(lease[:]) * (t.salt | 1) // multiply-shift hashing (Dietzfelbinger et al., 1997)
	return &t.heads[h>>(65-bits.Len(uint(len(t.heads))))]
}

func (t *recent) add(e recentEnd) {
	if t.added%recentPerChunk == 0 {
		t.chunks = append(t.chunks, new(recentChunk))
	}
	t.added++
	added, _ := t.at(t.added)
	*added = e
	if t.accounts == nil {
		t.accounts = accounts[accountHash]{}
	}
	t.accounts.add(e.account, +1)
	if t.len() <= 2*len(t.heads) {
		t.link(t.added)
		return
	}
	t.heads = make([]uint64, max(recentPerChunk, 2*len(t.heads)))
	for number := t.forgotten + 1; number <= t.added; number++ {
		t.link(number)
	}
}

// link puts an end at the head of its chain.
func (t *recent) link(number uint64) {
	e, older := t.at(number)
	head := t.head(e.lease)
	*older, *head = *head, number
}

// forgetBefore forgets the leases that ended before a time.
func (t *recent) forgetBefore(at Time) {
	for t.forgotten < t.added {
		oldest, _ := t.at(t.forgotten + 1)
		if oldest.at >= at {
			return
		}
		t.accounts.add(oldest.account, -1)
		if t.forgotten++; t.forgotten%recentPerChunk == 0 {
			t.chunks[0] = nil
			t.chunks = t.chunks[1:]
		}
	}
	*t = recent{salt: t.salt} // frees the memory
}

// clone returns a copy for a snapshot, in which [recent.find] finds nothing.
func (t *recent) clone() recent {
	return recent{chunks: slices.Clone(t.chunks), forgotten: t.forgotten, added: t.added}
}
