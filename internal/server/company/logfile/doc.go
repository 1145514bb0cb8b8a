// Package logfile speeds up write-ahead logs: files that are only appended to, synced every few appends, and rarely read. It
// wraps a file system without changing its behavior.
//
//	Dragonboat ── Create, Write, Sync ──▶ Wrap ─┬─ a log ──▶ buffered ──▶ whole sectors, with direct I/O
//	                                            └─ others ─▶ unchanged, but their directory's logs are synced first
//
// # Terms
//
//   - direct I/O: writes that bypass the kernel's page cache (O_DIRECT). They must cover whole sectors.
//   - preallocated space: bytes after a log's end that are already part of the file, and hold a fill pattern.
//   - reserved space: disk blocks that are allocated for a file but lie beyond its size.
//   - journal: one file that takes the appends of several logs, so that they share a sync (journal.go).
//   - bulk file: a large file that is not a log, such as a snapshot.
//   - powerfs: the package through which files are accessed, so that tests and drills can simulate a power failure.
//
// # Invariants
//
//	LOGFILE1  However a log is written, a reader sees exactly the bytes that were appended. A sync makes them durable.
//	LOGFILE2  A power failure loses nothing that was synced. Each later sector holds either its data or the fill pattern of
//	    preallocated space. Killing the process also loses only unsynced data.
//	LOGFILE3  After one failure, a log rejects all writes and syncs, because a later sync would claim that the lost data is
//	    durable.
//	LOGFILE4  With a Journal, a log's Sync completes only with the next Commit of that log. Short appends to several logs then
//	    share one write, and after a crash, Replay copies them back into their logs.
//	LOGFILE5  CheckLength detects a journal that was truncated to any length.
//
// No goroutine outlives a call, except those with which RemoveAll closes large files. log.go explains how a log is written, and
// why that is fast. Next: package owner, which gives the file system to Dragonboat.
package logfile
