// Package swap pages the private heaps of a node's programs to other nodes. docs/design/mapped-memory.md explains the design.
//
//	program ──fault──▶ fill.go ◀──get── other nodes
//	   │                                    ▲
//	evictor ──outbox──▶ outbox.go ───put────┘
//
// A program and mapd share a table with one entry for each page. The program's evictor (evict.c in package preload) removes pages
// from the heap, and this package does all the rest.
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
