//go:build e2e

package store

import "testing"

func TestRaftDB_HigherBitFlipped_NeverReturnsWrongTerm(t *testing.T) {
	checkBitFlips(t, 0x02, 0x04, 0x08, 0x10, 0x20, 0x40, 0x80)
}
