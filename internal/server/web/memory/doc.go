// Package memory has the HTTP routes for allocations, reads, writes and atomic operations on the heap.
//
// Bytes are transferred in pieces of 1 MiB. Each piece is linearizable, but the whole transfer is not. A write is checked against its
// allocation before the first piece, so one that does not fit changes nothing (WEB1). A partial write reports how much was written.
//
// The routes use the framework of package web. A handler made by web.Handle has two functions: the first validates the request
// with a web.Decoder, which keeps the first error, and the second calls the node's client, a Heap. Vars has the values of the
// path's placeholders, in order. Reserve charges a large buffer to the node's memory limit, and waits if that is used up.
//
// A keyed request has an Idempotency-Key. BindKey and web.Bind combine that key with the request's arguments, so that the
// cluster recognizes a retry and applies the request only once.
package memory
