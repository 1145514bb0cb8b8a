// Package kv is the client of a hash-sharded key-value store with versioned keys and optimistic concurrency control. Packages
// tables and documents are built on it.
//
// The directory holds each table's definition, and a [Schema] is its parsed form. A stored key consists of the table's ID, a key
// space and the encoded key. The key's hash selects a slot, and each slot belongs to a company (a shard, replicated by one Raft
// group). A [Store] sends the requests of one client.
//
// Each table has a marker: a special key that is normally absent. Dropping the table, or making a namespace read-only, sets the
// marker in each of the table's companies. The marker's type number (Value.Kind) says which of the two has happened.
//
// # Terms
//
//   - An item (message.Item) is one check or change of a key or a range. A CHANGE applies its items atomically if all checks
//     hold.
//   - A namespace is a table of documents. Its Schema has a Pager, and that of an ordinary table has none.
//   - A request is keyed if it has an idempotency key. That has nothing to do with the keys of tables.
//   - A prepared transaction has passed the first phase of two-phase commit, and locks its keys until its home company decides
//     it.
//   - A digest is a hash of keys and their versions. A CheckKeys item holds while a range still has a given digest.
//   - A redirect is the reply Elsewhere of a company that no longer owns a key.
//   - The base company of a key is the one that had its slot when the table was created. The reach of a table is the number of
//     companies that may have its keys, counting the directory too. Item.Route tells a company which base or reach the client
//     assumes.
//   - The placement record is an internal key that says which company owns each slot of a table.
//   - A step of a context is one period of waiting with its own timeout (wait.Step).
//   - To pin a value is to store it under a request's idempotency key, so that every retry uses the first attempt's value.
//   - The fence is a number in the directory that each restore of a snapshot increases.
//   - A scope is the transaction or snapshot that a context carries (package scope).
//
// # Names in the code
//
// m is a request, a is its reply, c is a company, d is a directory, and s is a Schema. Store.Directory returns the cached
// directory, whereas Store.Decided reads the current one. wait.Each calls a function for all elements in parallel, and
// wait.Report tells the user of progress. The meaning of Item.Value depends on the item's kind: in a CheckKey it is the expected
// version, where 0 means that the key must be absent, and in a SetKey it is the number of the value's type.
//
// # Following a put
//
// TablePut, in package client/tables, encodes the key and the value. It then takes this path:
//
//	store.go      Store.WithTable   finds the table's Schema in the cached directory, and runs the steps below with it
//	keychange.go  Key.Set           builds a SetKey item, and adds its TTL
//	view.go       Store.PutItem     picks the view; heapView.put asks Schema.CompanyOf for the key's company
//	change.go     Store.ChangeKey   adds the checks of the marker and of the key's version, and explains a refusal
//	keys.go       Store.ChangeKeys  encodes the items in a CHANGE message, and follows redirects if the key has moved
//
// Package rpc then finds the company's leader, sends the message and retries it. Continue at "The path of a request" in
// rpc/doc.go. A get takes a shorter path: Store.Get and heapView.get in view.go, then Store.LocateKey in keys.go and
// Store.DoKey in route.go.
//
// # Views
//
// The context of a call selects one of three views, which all offer get, put and scan:
//
//	plain context    the current state    one GET, CHANGE or SCAN to the key's company
//	transaction      Tx                   reads are recorded and changes buffered; package client commits them
//	snapshot         a saved state        read-only
//
// # Invariants
//
//   - Every change of a row also checks the table's marker in the same company, in the same log entry. A client with a stale
//     directory therefore cannot write to a dropped table or a read-only namespace.
//   - A stale schema costs a retry, not an error: [Store.WithTable] reads the directory again before it reports a failure that
//     a new definition could explain.
//   - Slots move between companies. A request for one key follows redirects, and work on a whole table is refused unless it covers
//     all of the table's companies (route.go).
//   - A page of a listing shows one instant across all companies (listing.go).
//   - Under an idempotency key, a retry sends the same numbered messages as the first attempt (idempotent.go).
//
// # Other files
//
//	schema.go, range.go                  stored keys and ranges of them
//	scan.go, listing.go                  scans of companies; pages as of one instant
//	count.go, readall.go                 counting keys; reading a whole table
//	removerange.go, remove.go            removing a range outside a transaction, and inside one
//	tx.go, txscan.go, reroute.go         the transaction view; redirects during a commit
//	ddl.go, readonly.go, guarded.go      creating and dropping tables; read-only markers
//	relocate.go, move.go                 moving slots between companies
//
// This package does not interpret values, and it does not commit transactions.
package kv
