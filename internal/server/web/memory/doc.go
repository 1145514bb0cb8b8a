// Package memory has the HTTP routes for allocations, reads, writes and atomic operations on the heap.
//
// Bytes are transferred in pieces of 1 MiB. Each piece is linearizable, but the whole transfer is not. A write is checked against its
// allocation before the first piece, so one that does not fit changes nothing (WEB1). A partial write reports how much was written.
package memory
