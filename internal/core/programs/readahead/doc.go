// Package readahead finds strided scans in a program's page faults, and decides which pages to prefetch.
//
// A fault is all that a pager sees of a program, and a successful prefetch prevents it. Each window therefore omits one page,
// the trigger. The fault on the trigger shows that the scan continues, and requests the next window while the program still has
// the rest of this one to read.
//
//	READAHEAD1  Only a fault on a scan's trigger, or just past its last window, continues the scan. Random faults rarely do.
//	READAHEAD2  A plan has at most two windows, and a window at most the caller's limit.
package readahead
