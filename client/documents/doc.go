// Package documents implements the client of a JSON document store with merged concurrent edits and a change feed.
//
// Programs use it through package client: a client.Heap has all methods of [DocumentClient].
//
// A document is a list of entries, and its name is NAMESPACE/ID. A namespace is a table whose values are documents. Its pager
// decides how they are stored: in the log, in the leader's memory first (live), read-only, as a mirror of another service
// (remote and sim; mirror.go), or as a cache in front of a user's program (custom; custom.go and package pagers).
//
// PutDocument replaces a document by compare-and-swap. EditDocument sends only the changes, and the document's company (a shard,
// replicated by one Raft group) merges them, so concurrent editors need no retries. In a transaction the client merges, and the
// commit validates the version that it read. IDs that the client generates for a request are derived from the edit or the
// idempotency key where a retry must get the same ones (ids.go).
//
// All watches of a client share one change feed, which long-polls each company that has a watched document (feed.go). Each
// state of a document is read, diffed and encoded once for all watchers (watch.go). A watcher may skip states, but always gets
// the last one, and a slow watcher delays nobody else.
//
// Merging is in package internal/core/documents/document, and the watch state machine in internal/core/documents/watch. Package
// internal/server/documents is the node's side. docs/design/documents.md describes the design.
//
// # Terms
//
//   - A rev is the version of a document.
//   - A sig is a short text that an entry gets anew with each change. To sign is to add the missing IDs and sigs. No
//     cryptography is involved.
//   - The report of an edit is the company's answer to it: the resulting hash, and the conflicts that the edit met.
//   - The broker is the service that passes requests to custom pagers. It runs on the leader of company 1.
//   - A marker is an internal key of a namespace. While it exists, the company refuses ordinary writes (see package kv).
//   - The Board (watch.Board) is the state machine of the watches. It caches a copy of each watched document. To revalidate a
//     copy is to ask whether the document still has that rev.
//   - A request is keyed if it has an idempotency key.
package documents
