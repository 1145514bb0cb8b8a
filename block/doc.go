// Package block manages the free space in a window, the address range of one company (shard). It indexes free extents by
// address and by size, allocates by best fit, and coalesces adjacent extents. It does not track contents, owners or budgets.
//
//	base                                                        limit
//	 |###....####......##########..............................|      # taken   . free
//	     A       B               C
//	byAddr   A B C          finds the neighbors to merge with
//	byPages  the whole pages inside B and C: best fit for a page or more
//	byEdges  the rest of B and C, in pages that are partly taken: best fit for less than a page
//	bySize   B C            extents with whole pages: used for less than a page if no edge fits; the lowest address wins a tie
//
// Allocations of a page or more are page-aligned, so only the whole pages inside an extent matter for them, and byPages finds
// the best fit without a scan. Smaller allocations prefer pages that are partly taken. This keeps as many pages as possible
// entirely free, which matters because a company stores whole pages and charges them to its budget.
//
// Take and its variants allocate an extent, and Give frees one.
//
//	BLOCK1  Free extents are inside the window, aligned to 16 bytes, and no two overlap or touch.
//	BLOCK2  All indexes describe the same extents.
//	BLOCK3  Free is the sum of their sizes.
//	BLOCK4  High never decreases: it is the end of the highest extent that was ever taken.
//	BLOCK5  The free extents depend on what is taken, not on the order in which it was taken.
//	BLOCK6  Whole is the number of bytes in pages that are entirely free. Take reduces it by the pages that Opens reports.
//	BLOCK7  No result depends on a flipped bit in an extent or a counter. The method panics instead, with an *integrity.Damage.
//
// Lookups take O(log n) steps. An update also moves up to 128 elements, and occasionally an index's list of segments.
//
// Next: package pagestore, which stores the contents; package company, which uses both.
package block
