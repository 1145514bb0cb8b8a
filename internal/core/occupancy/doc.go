// Package occupancy summarizes which parts of a company's address range are in use, for the views that draw the heap.
//
// It only computes: package company captures the extents, and package owner decides when to scan them.
package occupancy
