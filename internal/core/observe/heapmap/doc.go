// Package heapmap describes what occupies a company's addresses: blocks, the holes between them, and the space of tables. A
// replica builds a Map in one pass over its extents, and the allocations graph draws it. NewBar turns the ranges into
// the bar that the graph and the dashboard draw to scale.
//
//	|100 B|hole|100 B|100 B|tables|4 KiB|     merged into three:     |3 blocks, 1 hole|tables|4 KiB|
//
// An extent is a range of addresses that the company's allocator has handed out. An arena, here, is an extent that holds the
// values of tables, documents and locks.
//
//	HEAPMAP1  A Map has at most MaxRanges ranges, however many extents the company has.
//	HEAPMAP2  Merging preserves the order of the ranges, the addresses that they cover, and the sum of their Contents.
//	HEAPMAP3  A bar is exact: each segment is as long as the addresses that it stands for, and no free byte is lost in a run.
//	    A segment that is too narrow to see is never widened.
//
// Next: package company, which supplies the ranges; package dotgen, which draws them.
package heapmap
