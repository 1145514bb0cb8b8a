// Package readahead finds strided scans in a program's page faults, and decides which pages to prefetch.
//
// A scan is a sequence of accesses at a constant distance, the stride. A window is a batch of the scan's next pages that are
// prefetched together. A stray fault is one that belongs to no scan.
//
// The caller sees a program only through its page faults, and a successful prefetch prevents those. Each window therefore omits
// one page, the trigger. The fault on the trigger shows that the scan continues, and requests the next window while the program
// still has the rest of this one to read.
//
//	READAHEAD1  Only a fault on a scan's trigger, or just past its last window, continues the scan. Random faults rarely do.
//	READAHEAD2  A plan has at most two windows, and a window at most the caller's limit.
package readahead
