// Package block knows the free space in a company's window. It keeps free extents by address and by size, finds the best
// fit, and merges neighbours. It knows no bytes, no owners and no budget.
//
//	base                                                        limit
//	 |###....####......##########..............................|      # taken   . free
//	     A       B               C
//	byAddr   A B C          finds the neighbours to merge with
//	byPages  the whole pages inside B and C: best fit for a page and more
//	byEdges  the rest of B and C, in pages that are partly taken: best fit for less than a page
//	bySize   B C            those with whole pages, for less than a page where no edge fits; the lowest address on a tie
//
// An allocation of a page or more starts on a page. So what counts of an extent is not its size but the whole pages inside
// it, and byPages finds the best fit by that measure without a search. Small allocations go into pages that are partly taken.
// That breaks into as few free pages as possible: a company stores whole pages, and its budget counts them.
//
//	BLOCK1  Free extents are inside the window, aligned to 16 bytes, and no two overlap or touch.
//	BLOCK2  All indexes describe the same extents.
//	BLOCK3  Free is the sum of their sizes.
//	BLOCK4  High never falls: it is the end of the highest extent that was ever taken.
//	BLOCK5  The free extents depend on what is taken, not on the order in which it was taken.
//	BLOCK6  Whole is the number of bytes in pages that are entirely free. Take lowers it by what Opens says.
//
// Look-ups take O(log n) steps. A change also moves up to 128 elements, and now and then the list of an index's segments.
//
// Next: package page, the bytes; package company, which uses both.
package block
