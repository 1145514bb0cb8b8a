// Package logfile has the files of logs: only appended to, synced every few appends, and hardly ever read. A file system
// that it wraps behaves as before, and makes such files fast.
//
//	Dragonboat ── Create, Write, Sync ──▶ Wrap ─┬─ a log ──▶ gathered ──▶ whole sectors, around the page cache
//	                                            └─ others ─▶ as they are; the logs beside them are synced first
//
//	LOGFILE1  Whichever way a log is written, a reader finds all that was appended, and nothing else. A sync has it on
//	    the disk.
//	LOGFILE2  A power failure takes nothing that was synced. Of what follows it leaves any sectors, and room in the
//	    place of the others. A kill takes only what was not synced.
//	LOGFILE3  A log that failed once takes and syncs nothing more: a later sync would vouch for what is missing.
//	LOGFILE4  With a Journal, a log's sync is complete with the next Commit of that log. Short appends to several logs then
//	    share one write, and a Replay brings them back into their logs after a crash.
//	LOGFILE5  CheckLength finds a journal that was truncated to any length.
//
// No goroutine outlives a call. log.go says how a log is written, and why that is fast. Next: package owner, which gives the
// file system to Dragonboat.
package logfile
