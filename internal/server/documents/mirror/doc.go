// Package mirror implements the pager "remote": asynchronous two-way replication between a local namespace and one in another
// cluster, or in any service with the same protocol. Users edit the local namespace like any other, even while the remote side
// is unreachable.
//
//	a user ──▶ the document ◀──┐  one transaction  ┌──▶ its note: the remote state, and the pending edits
//	                           └── keeper.Do ──────┘
//	                                  ▲
//	                       client/copy ──▶ HTTP, to the hosts in --pager-hosts ──▶ the remote side
//
// A note is the replication state of one document (an offline.Copy), which is stored next to the document. A step is one change
// of that state, such as a local edit or an event from the remote side. The upstream is the remote side.
//
//	MIRROR1  A local edit is durable once it is acknowledged, whatever happens to the remote side, and is applied there once.
//	MIRROR2  Both sides converge when the link works and nobody edits.
//	MIRROR3  A node connects only to the hosts that it was started with. It follows no redirect, uses no proxy, and rejects a
//	    host name that resolves to a loopback or link-local address.
//	MIRROR4  Remote entries that local edits have overwritten, and local edits that could not be applied, are recorded with
//	    their original contents.
//	MIRROR5  A token is sent only to the host for which it was given.
//
// Each company's leader mirrors the documents that the company stores. A deposed leader that still does so is harmless, because
// a note changes only in a transaction, and edits are deduplicated by their IDs.
//
// Next: package client/copy, which runs the protocol; internal/server/documents, which starts and stops mirrors.
package mirror
