// Package rpc is the request layer as the feature packages of the client see it.
//
// A feature (tables, registers, snapshots and so on) never imports package client. It sends its requests through a [Caller],
// which routes them to a company's leader, retries them and numbers them for deduplication. A feature that needs more
// declares an interface of its own that embeds Caller.
//
// The functions here are the request patterns and error texts that several features share.
//
// # Terms
//
//	logged      of an operation: it changes something, and so goes through the company's Raft log
//	refusal     a reply whose status is not Done
//	slack       the extra time that a reply may take because the network or the disks are slow
//	fixed node  the one node to which the user has confined a request, in order to see how that node answers
//	listing     a command that may return a partial result during an outage (dmalloc/internal/command/listing)
//
// Company 0 is the directory. Its epoch grows with each change, so it shows which of two copies is newer.
package rpc
