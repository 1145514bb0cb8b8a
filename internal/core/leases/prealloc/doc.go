// Package prealloc is a node's side of preallocation. A run is a set of small blocks of one size that a company has reserved for the
// node. The node hands them out without a log entry, and reports them to the company later. It may hand out only blocks that the
// company has opened, and so treats as allocated. docs/design/preallocation.md states the rules RUN1 to RUN8, and package company
// is the other side.
//
//	Take ─▶ the next open block, in address order (RUN1)     if none is open, the caller allocates through the log
//	Due  ─▶ Run     reserves blocks, when the size is in demand and at most a quarter of a run is left
//	        Claim   reports how many blocks were handed out, and opens more. It is due when half of the open blocks are used,
//	                or 50 ms after a block was handed out. When the size is idle, a Claim closes the open blocks instead
//	        Settle  returns a run that has been unused for a long time
//	Gave ◀─ the result of a Run
//	Done ◀─ the result of a Claim or Settle
//	End  ─▶ the number of blocks handed out from each run; no more are handed out afterward
//
// The package does no I/O and reads no clock. The caller passes the time, and must record the result of Take in a file before it
// replies to the client (RUN2). A Pool is not safe for concurrent use.
//
// Next: package holder, whose Allocator handles the messages, the file and the locking.
package prealloc
