// Package tanlog checks the integrity of a replica's files before Dragonboat opens them.
//
// When Dragonboat's log store, tan, meets a record that it cannot read, it assumes that a crash tore the last write, and
// truncates the log there. One flipped bit in the middle of a log can therefore silently drop acknowledged writes. Check
// parses the same files and distinguishes a torn write from damage:
//
//	torn by a crash:  ▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▌            the file ends inside its last record, in zeros or in preallocated space,
//	                  ▇▇▇▇▇▇▇▇▇▇▇▇▇▒▇▒▒▒▒▒        or some sectors of its last record were never written
//	damaged:          ▇▇▇▇▇▇▇▇░▇▇▇▇▇▇▇▇▇▇▇▇       every byte is present, and one of them is wrong
//
// The files, where S is a shard ID and R a replica ID:
//
//	NODEHOST.ID, dragonboat.ds                    flag files: a digest, followed by the content
//	HOST/DEPLOYMENT/tandb/bootstrap/BOOTSTRAP-S-R one record: the group's initial members
//	HOST/DEPLOYMENT/tandb/node-S-R/CURRENT        one record: the name of the manifest
//	                              MANIFEST-N      records: which log files are live
//	                              N.log           records: the replica's Raft log
//	                              N.index         records: offsets into N.log; written when N.log is full, on a clean
//	                                              shutdown, or at the first start after a crash
//	HOST/DEPLOYMENT/snapshot-part-P/snapshot-S-R/snapshot-I/  a snapshot in checksummed blocks, and flag files
//
// As in LevelDB's log format, a record is split into chunks that never cross the boundary of a 32 KiB block. A chunk consists
// of a checksum, a length, a type and data. A log file is finished once it has an index.
//
// # Terms
//
//   - torn write, torn tail: a write that a crash has left incomplete, and its remains at the end of a file. It was never
//     acknowledged, so it may be dropped.
//   - damage: any other difference from what was written.
//   - database: tan's name for the directory with one replica's log files, their indexes and their manifest.
//   - live log file: one that the manifest lists as in use.
//   - Raft state: a replica's term, vote and commit index, which tan stores in the log's records.
//   - journal: a file of package logfile that holds recent writes to several logs. It uses the same record format.
//
// # Invariants
//
//	TANLOG1  Check modifies nothing. It reports damage as a *DamageError and leaves the files as they are.
//	TANLOG2  Only the manifest and the last log file, as long as it has no index, may have a torn tail. Every other file was
//	    completely written and synced before it got its name.
//	TANLOG3  A torn tail is what truncation leaves: a chunk that extends past the end of the file, a record without its last
//	    chunks, or zeros up to the end of the file. A complete chunk with a wrong checksum is damage, and so is an invalid
//	    chunk that is followed by a valid one.
//	TANLOG4  Every log file that the manifest lists exists, and all but the last have an index. Every offset in an index is the
//	    start of a record. The manifest lists every log file that contains records.
//	TANLOG5  Memory use is proportional to the indexes. A log file is read once, in blocks of 32 KiB; only the part after its
//	    last complete record is read again.
//	TANLOG6  A log file may have preallocated space after its records, filled with the pattern FillPattern, which appends overwrite
//	    (package logfile). After a power failure during such a write, some of its sectors hold new data and the others still
//	    hold the pattern, whereas all sectors of a damaged record were written. Report.Preallocated says where to truncate such files
//	    before Dragonboat reads them. A finished file may have preallocated space, but no torn write.
//
// Check does not detect:
//   - A last log file that something other than a crash truncated, or whose end was replaced by zeros, because nothing in
//     it shows that it was longer. If the file has an index, the lost write is detected.
//   - Damage to both length bytes of the last complete record, or to its length and something else, if no complete chunk
//     follows. It looks like truncation.
//   - Damage to the remains of a torn write, which was never acknowledged.
//   - An older, consistent copy of all the files. The boot number, which is stored elsewhere, detects that.
//   - A missing snapshot that only the last log file refers to, while that file has no index. Dragonboat then refuses to start.
//   - A block in the middle of a long record that was replaced by another such block of the same log, both intact. Chunks do
//     not record their position.
//   - A replica's directory that is missing entirely, with no other trace of it.
//   - Damage to the last acknowledged record, if a power failure also tore the write after it.
//   - In an unfinished log, a sector of the last record that has reverted to the fill pattern, or a lost write of the 256 bytes
//     before that record.
//   - Damage that preserves the 32-bit checksum: one case in 4 billion by chance, and any deliberate forgery.
//
// Check refuses some files although no acknowledged write was lost:
//   - Damaged preallocated space, except for a few bytes at a sector boundary, which a torn write can also leave.
//   - An unsynced write that a power failure tore so that the disk has a complete record after more than 256 missing bytes, or
//     has zeros followed by data where no space was preallocated. Dragonboat either fails to start from such a file too, or
//     drops the data unchecked.
//   - A torn last record whose user data contains a valid chunk.
//
// A replica whose files are refused recovers by rejoining from the other owners (replicas). If they are lost, List and ReadIntact
// read what is left, and modify nothing either.
//
// Check also reports where the entries are, so that a SequenceReader can read them in order.
//
// The package starts no goroutines. Next: package owner, which calls Check before it opens a Host.
package tanlog
