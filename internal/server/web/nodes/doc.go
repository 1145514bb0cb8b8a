// Package nodes has the HTTP routes for adding, removing, stopping and restarting nodes, and for injecting faults.
// They need a launcher.
//
// The routes use the framework of package web. A handler made by web.Handle has two functions: the first validates the request
// with a web.Decoder, which keeps the first error, and the second calls the node's client, a Heap. Vars has the values of the
// path's placeholders, in order.
package nodes
