// Package memory has the HTTP routes for allocations, reads, writes and atomic operations on the heap.
package memory
