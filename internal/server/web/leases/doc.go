// Package leases has the HTTP routes for leases, which let a node cache a block, and for writing back its cached changes.
//
// The routes use the framework of package web. A handler made by web.Handle has two functions: the first validates the request
// with a web.Decoder, which keeps the first error, and the second calls the node's client, a Heap. Vars has the values of the
// path's placeholders, in order.
package leases
