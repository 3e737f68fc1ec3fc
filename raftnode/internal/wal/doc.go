// Package wal implements a write-ahead log of Raft entries. StoreLogs takes one sync, plus a few more when it has
// to start a new segment. Append writes without syncing, and leaves the sync to a later call.
//
// The log is a sequence of consecutively numbered segment files, and each segment is a sequence of batches. Every
// write adds one batch. A batch either contains entries or is a marker, which has only a header and records an
// event such as a truncation. Batches start at multiples of 512 bytes, so no write touches a sector that holds an
// earlier batch. The unused remainder of a segment is zero.
//
// A power failure can lose any sectors of the last batch. [Open] recognizes such a torn write by sectors that are
// unexpectedly zero. It drops the whole batch, which is safe because the batch was never reported as durable. Any
// other difference from what was written is corruption, and Open rejects the log. The format has these properties
// so that Open can distinguish the two cases:
//   - Each batch header has a checksum, an ID of the log's owner, and a sequence number that increases by one.
//   - The header records how many sectors of the batch were all zero when written, so additional ones stand out.
//   - A new segment is filled with zeros and given a first batch before it is renamed into place.
//   - The last batch of a full segment is a marker that announces the next segment.
//
// Open cannot detect that whole batches at the end of the last segment were lost, if they now read as zero. To
// detect a file that was lost or replaced by an older copy, the caller can store a revision; see
// [Log.SetRevision].
//
// The format borrows from the write-ahead logs of etcd (zero sectors reveal a torn write) and LevelDB
// (block-aligned records). docs/adr/0016 explains why sidelock has its own format.
package wal
