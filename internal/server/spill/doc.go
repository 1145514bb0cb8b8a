// Package spill keeps the pages of a node's companies in a mapped file, for a heap that is larger than memory: the system
// writes out what nobody has touched for long, and reads it again when somebody does.
//
//	mapping  [ 2 MiB | 2 MiB | 2 MiB | 2 MiB | not yet part of the file … ]
//	             \        \        a hole: free, and no room of the disk is taken
//	              \        reserved: some pages are out, others are free
//	               the block that a company's next pages come from
//
// The file is scratch. It has no name, so nothing of it is left, however the process ends; log and snapshots are what is
// durable. Each company takes its pages from a block of its own, so pages that were written one after the other lie so, too.
//
//	SPILL1  Room of the disk is reserved before it is touched. Touching what is not would end the process by a signal once the
//	    disk is full. On btrfs, copy-on-write is turned off for the file, so that the reservation also covers overwrites.
//	SPILL2  A page is out once at most.
//	SPILL3  If there is no room on the disk, pages come from Go's memory, and the node hears of it.
//	SPILL4  What is free is used again. All but a few blocks that are free as a whole become holes.
//
// Next: package page, which says when a page is not needed any more.
package spill
