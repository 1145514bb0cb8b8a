// Package powerfs simulates a power failure on real files. SIGKILL leaves the page cache intact, so it cannot show a missing
// sync. This package records what a process has changed and not yet synced, and undoes it on request.
//
//	OpenFile, Rename, Write, Sync … ──▶ the operating system, unchanged
//	                │
//	                └─▶ Disk: the unsynced changes of each file and directory ── Fail ──▶ dropped or torn
//
// Its functions replace those of package os. They track the paths below a directory that was given to Watch, and pass all others
// through. The registry of such directories is global, because one untracked sync would make Fail undo durable data. Every store
// of a node must reach the same Disk, and a parameter for it could be forgotten.
//
//	POWERFS1  Fail changes no byte that was synced and not overwritten since, and no name whose directory was synced since.
//	POWERFS2  A file loses either all of its unsynced writes, or a random part: it ends at any block boundary after its synced
//	    size, and each overwritten block of 4 KiB has either its old or its new content.
//	POWERFS3  A directory loses a random number of its latest unsynced creates, mkdirs and renames. Syncing a file does not
//	    make its name durable, and the contents of a lost directory are lost too.
//	POWERFS4  Once Fail has begun, no new sync returns. Writes continue for a moment, so that Fail finds some in progress.
//	POWERFS5  Tracking adds no system call to an append with WriteAt, to a synchronous write or to a sync. An overwrite of
//	    synced bytes reads them first. Memory is bounded for each file and directory.
//	POWERFS6  Every sync below a directory that was given to WatchTemporary goes to platform.SyncTemporary, and no other sync
//	    does. Such data need not survive a real power failure. For Fail, the sync counts like any other.
//
// Some changes count as durable at once, as they may on a real disk:
//
//   - truncations;
//   - removals and renames between directories, together with the earlier changes of those directories;
//   - changes that exceed the memory bounds;
//   - everything that an earlier process wrote.
//
// The package starts no goroutines. Next: package logfile, which writes the logs through this one.
package powerfs
