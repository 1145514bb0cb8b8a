// Package faultfs injects disk faults. A Switch makes a disk full or slow. Wrap returns a file system that consults the Switch
// and reports every failure, whether injected or real.
//
//	fault.View ─ Set ─▶ Switch ◀─ BeforeWrite, BeforeSync ─┬─ quorum/disk, which keeps registers
//	                                                       │
//	          Dragonboat ── Create, Write, Sync … ──▶ Wrap ┴──▶ logfile ──▶ real files, or files in memory
//	                                                    └─ Failed ─▶ package owner, before Dragonboat sees the error
//
//	FAULTFS1  While a disk is full, writes and the creation of files and directories fail with ENOSPC and have no effect.
//	    Reads, syncs, renames and removals still work.
//	FAULTFS2  While a disk is slow, every sync is delayed before it starts. Set ends the delay.
//	FAULTFS3  Failed is called before the caller gets the error, and can withhold the error by not returning. "Not found",
//	    "already exists", "already closed" and end of file do not count as failures.
//	FAULTFS4  A healthy Switch costs one atomic load per write or sync.
//
// The package starts no goroutines. Next: package owner, which gives the file system to Dragonboat.
package faultfs
