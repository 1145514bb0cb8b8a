// Package batches has the HTTP routes for batches of independent memory and table operations, each with its own result.
//
// The routes use the framework of package web, and call the node's client, a Heap. An element is one operation of a batch.
// Reserve charges a large buffer to the node's memory limit, and waits if that is used up.
//
// A keyed request has an Idempotency-Key. web.Bind combines that key with the request's arguments, so that the cluster
// recognizes a retry and applies the request only once.
package batches
