package lease

import "encoding/binary"

const tombstonesPerChunk = 250 // a chunk then fills the allocator's size class of 3,072 bytes

// tombstoneChunk stores consecutive tombstones. Apart from its links, it is append-only.
type tombstoneChunk struct {
	previous tombstone // the tombstone before the first one of this chunk
	details  []byte    // see [appendTombstoneDetails]
	entries  [tombstonesPerChunk]tombstoneEntry
}

// tombstoneEntry is the part of a tombstone that a lookup reads.
type tombstoneEntry struct {
	lease leaseHash
	link  uint32 // distance to the next older tombstone in the chain; 0 if there is none
}

// These flags say which fields follow the reason in the details of a tombstone.
const (
	tombstoneHasNewTime = 1 << iota
	tombstoneHasToken
	tombstoneHasNewAPIKey
	tombstoneFlagBits = iota
)

// appendTombstoneDetails encodes all fields of e except the lease, as differences from the previous tombstone. In a
// busy cluster, that takes 2 or 3 bytes, and 4 more if the API keys differ.
func appendTombstoneDetails(b []byte, previous, e *tombstone) []byte {
	flags := len(b) // the low bits of a varint are in its first byte
	b = binary.AppendUvarint(b, uint64(e.reason)<<tombstoneFlagBits)
	if e.endedAt != previous.endedAt {
		b[flags] |= tombstoneHasNewTime
		b = binary.AppendUvarint(b, uint64(e.endedAt-previous.endedAt))
	}
	if e.token != 0 {
		b[flags] |= tombstoneHasToken
		b = binary.AppendVarint(b, int64(e.token-previous.token))
	}
	if e.apiKey != previous.apiKey {
		b[flags] |= tombstoneHasNewAPIKey
		b = binary.BigEndian.AppendUint32(b, uint32(e.apiKey))
	}
	return b
}

// tombstoneReader decodes consecutive tombstones.
type tombstoneReader struct {
	tombstone         // the one that was read last
	index, offset int // of the next one, in the entries and the details of its chunk
}

// next reads the next tombstone, which must be in c, and returns the size of its details.
func (r *tombstoneReader) next(c *tombstoneChunk) int {
	if r.index%tombstonesPerChunk == 0 {
		*r = tombstoneReader{tombstone: c.previous}
	}
	b := c.details[r.offset:]
	header, size := binary.Uvarint(b)
	r.lease = c.entries[r.index].lease
	r.reason = EndReason(header >> tombstoneFlagBits)
	if header&tombstoneHasNewTime != 0 {
		elapsed, n := binary.Uvarint(b[size:])
		r.endedAt += ClusterTime(elapsed)
		size += n
	}
	if header&tombstoneHasToken != 0 {
		difference, n := binary.Varint(b[size:])
		r.token += Token(difference)
		size += n
	} else {
		r.token = 0
	}
	if header&tombstoneHasNewAPIKey != 0 {
		r.apiKey = apiKeyHash(binary.BigEndian.Uint32(b[size:]))
		size += 4
	}
	r.index++
	r.offset += size
	return size
}
