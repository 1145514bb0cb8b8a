// Package spill is a page allocator backed by a memory-mapped scratch file, for heaps that are larger than memory. The kernel
// writes cold pages to the file, and reads them back when they are accessed.
//
//	mapping  [ 2 MiB | 2 MiB | 2 MiB | 2 MiB | not yet part of the file … ]
//	             \        \        a hole: free, and uses no disk space
//	              \        preallocated: some pages are in use, others are free
//	               the block from which a company allocates its next pages
//
// The file is unlinked, so nothing remains of it however the process ends. Durability comes from the log and the snapshots.
// Each company allocates from its own block, so pages that were written in sequence are also adjacent in the file.
//
//	SPILL1  Disk space is preallocated before it is accessed. Otherwise an access would raise SIGBUS once the disk is full. On
//	    btrfs, copy-on-write is turned off for the file, so that the preallocation also covers overwrites.
//	SPILL2  A page is never handed out again before it is freed.
//	SPILL3  If the disk is full, pages come from the Go heap, and the node is notified.
//	SPILL4  Free pages are reused. Entirely free blocks become holes, except for a few spare ones.
//
// Next: package pagestore, which decides when a page is freed.
package spill
