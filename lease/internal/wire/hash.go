package wire

import (
	"crypto/sha256"
	"encoding/binary"
)

// ShortHash returns the 64 bits that stand for a name or a lease ID in a row that must stay small. They are taken from
// SHA-256, so that a client cannot choose a text that collides with another's. Snapshots contain such hashes, so the
// function must never change.
func ShortHash[T ~string](text T) uint64 {
	var buffer [256]byte // fits any name or lease ID, which avoids an allocation
	sum := sha256.Sum256(append(buffer[:0], text...))
	return binary.BigEndian.Uint64(sum[:])
}
