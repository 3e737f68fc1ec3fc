// Package wal implements a write-ahead log of Raft entries. StoreLogs syncs the disk once, plus a few more times when
// it fills a segment. Append leaves the sync to a later call.
//
// The log is a sequence of consecutively numbered segment files, and each segment is a sequence of batches. Every
// write adds one batch, which contains either entries or a marker. Batches start at multiples of 512 bytes, so no
// write touches a sector that holds an earlier batch. The unused remainder of a segment is zero.
//
// A power failure can lose any sectors of the last batch. [Open] recognizes such a torn write by sectors that are
// unexpectedly zero, and drops the whole batch because its sync had not finished. Any other difference from what was
// written is corruption, and Open rejects the log. These rules distinguish the two cases:
//   - A batch header has a checksum, the owner of the log, and a sequence number that increases by one.
//   - The header counts the sectors of the batch that were all zero when written.
//   - A segment has its full size and a first batch before it is renamed into place.
//   - The last batch of a full segment is a marker indicating that another segment follows.
//
// Open cannot detect the loss of whole batches at the end of the last segment if they read as zero. The caller can
// detect a lost or outdated file by its boot count; see [Log.SetBootCount].
//
// The format borrows from the write-ahead logs of etcd (zero sectors reveal a torn write) and LevelDB (block-aligned
// records). docs/adr/0016 explains why it is a separate format.
package wal
