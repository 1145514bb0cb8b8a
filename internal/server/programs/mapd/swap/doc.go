// Package swap pages the private heaps of a node's programs to other nodes. docs/design/mapped-memory.md explains the design.
//
//	program ──fault──▶ fill.go ◀──get── other nodes
//	   │                                    ▲
//	evictor ──outbox──▶ outbox.go ───put────┘
//
// A program and mapd share a table with one entry for each page. The program's evictor (evict.c in package preload) removes pages
// from the heap, and this package does all the rest.
//
// # Terms
//
//   - A page is resident if it is in the program's memory. The evictor is a thread of the program that keeps their number within
//     a limit. It picks its victims with the clock algorithm.
//   - The table is the memory file that a program shares with mapd. Its first page, the head, has counters and flags (table.go).
//   - The outbox is a ring buffer in the table. It holds evicted pages until mapd has stored them on other nodes.
//   - A slot is the number under which other nodes store one evicted page (package stash). All heaps of a node share the slots.
//   - A job, in this package, is a batch of pages to fetch and install (fill.go).
//   - To recall a heap is to bring all its pages back to the program, because mapd is about to stop.
//   - A line is a program's long-lived, one-way connection to mapd. A Nudge on it asks mapd to look at the table.
//   - A node is silent if it has not answered the latest requests. To release a stopping node is to tell it that it may stop.
//
// # Invariants
//
//	SWAP1  A page that is missing from the program's memory has the contents that its entry names: those of a slot, those of a
//	       position in the outbox, or zeros. A page that is present is never overwritten.
//	SWAP2  A process that adds or removes a page first sets a flag in its entry, with a compare-and-swap. There is no other lock
//	       between the processes, so a fault never waits for a thread of the program.
//	SWAP3  All state is in memory files, and each change is one store. After a crash of the worker, a page may be present although
//	       its entry says otherwise. It then stays on this machine, with the right contents.
//	SWAP4  A slot never changes, so a parent and its children share slots. A sweep frees those that no table names.
//	SWAP5  A slot is stored on two other nodes if there are two, and is used only if its checksum matches.
//	SWAP6  A fault waits while the heap is at its limit, unless eviction is paused or has stalled.
//	SWAP7  A node that stops is released only when each of its slots has a copy on a node that stays. If no other node accepts a
//	       slot, this node stores it until one does.
package swap
