// Package run is a node's side of runs. A run is a set of small blocks that a company has set aside for the node. The node
// hands them out without a log entry and tells the company later. docs/design/preallocation.md has the rules, RUN1 to RUN8; package
// company is the other side.
//
//	Take ─▶ the next open block, in the order of addresses (RUN1)     nothing open: allocate the usual way
//	Due  ─▶ Run     asks for blocks: a quarter of those set aside is left, and the size is in demand
//	        Claim   says how many blocks are handed out, and asks to open more. It is due when half of the open ones are gone,
//	                after 50 ms, or when nothing was handed out for a while; then it opens no more
//	        Settle  gives back a run that was not used for long
//	Done ◀─ the outcome of such a message
//	End  ─▶ what was handed out of each run, by company; nothing is handed out afterwards
//
// The package sends nothing, writes no file and has no clock. Its caller gives the time, and writes down what Take says before
// it answers a user (RUN2). One goroutine at a time may use it.
//
// Next: package holder, whose Allocator has the messages, the file and the lock.
package run
