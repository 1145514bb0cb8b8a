// Package memory has the HTTP routes for allocations, reads, writes and atomic operations on the heap.
//
// A read returns one state of its bytes, or is cut off. A write of up to 4 MiB is atomic. A write that does not fit, or whose body is
// damaged or incomplete, changes nothing (WEB1). A longer write that fails halfway reports how much was written.
//
// The routes use the framework of package web. A handler made by web.Handle has two functions: the first validates the request
// with a web.Decoder, which keeps the first error, and the second calls the node's client, a Heap. Vars has the values of the
// path's placeholders, in order. Reserve charges a large buffer to the node's memory limit, and waits if that is used up.
//
// A keyed request has an Idempotency-Key. BindKey and web.Bind combine that key with the request's arguments, so that the
// cluster recognizes a retry and applies the request only once.
package memory
