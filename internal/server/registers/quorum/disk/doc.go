// Package disk is a log-structured store for a node's registers. It appends checksummed records to segment files, and keeps an
// in-memory index of each register's newest record. It knows nothing about quorums; package quorum is its caller.
//
//	Put ──▶ queue ──▶ writer ── one write, one fdatasync ──▶ index ──▶ done, done, done
//	        bounded    │  puts that arrive meanwhile form the next group
//	PutBlob, … ────────┤                                    Get ──▶ index ──▶ cache, or one verified pread
//	compactor ─────────┘
//
//	MANIFEST     lists the segments, with the exact length of the sealed ones and a minimum length of the newest
//	00000001.reg header │ group │ group │ group          sealed: must match the manifest exactly
//	00000002.reg header │ group │ group │ mark           newest: the writer appends here
//
// # Terms
//
//   - A tag is the version of a register's value. The record with the highest tag is live, and the other records are garbage.
//   - A group is the unit of group commit: a header and one record per register, made durable by one fdatasync.
//   - A mark is the header of an empty group. The writer appends one, without a sync, when it becomes idle, and overwrites it
//     with the next group. A mark proves that the preceding group was synced, so damage to that group cannot be mistaken for a
//     torn write.
//   - A torn write is a group that a crash has left incomplete. Any other invalid data is damage.
//   - A seal describes where a segment's groups end. A sealed segment is one to which the writer no longer appends.
//   - A blob is a small named value, such as the configuration, which is stored in the manifest.
//   - A shard is a set of registers that can be deleted together. Options.Shard assigns the registers to shards.
//
// # Invariants
//
//	DISK1  The store calls done(nil) for a value, or returns the value, only after a sync made it or a newer value durable.
//	DISK2  A record whose checksum, register or tag is wrong is never served. The read fails with a *DamageError.
//	DISK3  A group is atomic. Invalid data at the very end of the newest segment, with nothing valid after it, is a torn write
//	    that was never acknowledged, and Open truncates it. Any other invalid data is damage: Open fails and changes no file.
//	DISK4  Each group refers to the previous group and to the current manifest, each segment refers to the previous segment, and
//	    the manifest lists all segments. A missing, swapped or outdated file is therefore detected as damage.
//	DISK5  A segment is deleted only when all of its live records are durable elsewhere. A register's live record is the one with
//	    the highest tag, regardless of its position, so moving a record has no visible effect.
//	DISK6  After a failed write or sync, the store accepts no writes and serves no values, because the state of the disk is unknown.
//	    Running out of space before the sync is not such a failure: the store truncates the partial write, rejects the puts
//	    with OutOfMemory, and continues.
//
// The store cannot detect two cases. One is damage to the last group, if the process was killed before it wrote the mark or
// the mark was lost in a power failure. The other is an older copy of all the files, which the node's boot number reveals
// (docs/design/durability.md).
//
// A store has two goroutines: the writer, which alone writes files and changes the index, and the compactor. Close waits for
// both. In the code, r is a register, t a tag, g a group and seg a segment.
package disk
