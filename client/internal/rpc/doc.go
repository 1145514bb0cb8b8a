// Package rpc is the request layer as the feature packages of the client see it.
//
// A feature (tables, registers, snapshots and so on) never imports package client. It sends its requests through a [Caller],
// which routes them to a company's leader, retries them and numbers them for deduplication. A feature that needs more
// declares an interface of its own that embeds Caller.
//
// The functions here are the request patterns and error texts that several features share.
package rpc
