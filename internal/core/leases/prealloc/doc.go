// Package prealloc is a node's side of preallocation, which lets the node allocate small blocks without a log entry for each.
// docs/design/preallocation.md states the rules RUN1 to RUN8, and package company is the other side.
//
// Terms:
//
//   - A run is a set of blocks of one size that a company has reserved for the node.
//   - To hand out a block is to return it to a client as a new allocation.
//   - A block is open if the company allows the node to hand it out, and therefore already treats it as allocated. Only the next
//     few blocks of a run are open. To close a run is to give up its open blocks; they stay reserved, and can be opened again.
//   - To claim blocks is to tell the company that they have been handed out.
//   - To settle a run is to end it, which frees the blocks that were not handed out.
//
// The methods of a Pool are used as follows:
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
