// Package kv is the client of a hash-sharded key-value store with versioned keys and optimistic concurrency control. Packages
// tables and documents are built on it.
//
// The directory holds each table's definition, which a [Schema] is the parsed form of. A stored key is the table's ID, a key
// space and the encoded key. Its hash selects a slot, and the slot the company (a shard, replicated by one Raft group) that stores
// it. A [Store] sends the requests of one client.
//
// The context of a call selects one of three views, which all offer get, put and scan:
//
//	plain context    the current state    one GET, CHANGE or SCAN to the key's company
//	transaction      Tx                   reads are recorded and changes buffered; package client commits them
//	snapshot         a saved state        read-only
//
// The package keeps these invariants:
//
//   - Every change of a row also checks the table's marker in the same company, in the same log entry. Dropping a table or making
//     a namespace read-only sets the marker first, so a client with a stale directory cannot write.
//   - A stale schema costs a retry, not an error: [Store.WithTable] reads the directory again before it reports a failure that
//     a new definition could explain.
//   - Slots move between companies. A request for one key follows redirects, and work on a whole table is refused unless it covers
//     all of the table's companies (route.go).
//   - A page of a listing shows one instant across all companies (listing.go).
//   - Under an idempotency key, a retry sends the same numbered messages as the first attempt (idempotent.go).
//
// It does not interpret values, and it does not commit transactions.
package kv
