// Package transfer imports and exports tables and namespaces as CSV and JSON Lines.
//
// Programs use it through package client: a client.Heap has all methods of [TransferClient].
//
// Both directions pass their rows through an external sort, so they need temporary disk space and a fixed amount of memory:
//
//	export   read all companies as of one instant ──▶ sort ──▶ file
//	import   file ──▶ check and encode ──▶ sort ──▶ find duplicates ──▶ batches to all companies
//
// The package keeps these invariants:
//
//	TRANSFER1  An export writes its first byte only when it has all rows. A slow reader therefore holds nothing in the cluster, and a
//	           failure of the cluster never truncates the output.
//	TRANSFER2  An import changes nothing, and creates no table, unless the whole file is valid.
//	TRANSFER3  An import sets each key to what the file says, unconditionally. Repeating it after a failure completes it.
//	TRANSFER4  All attempts with one idempotency key together write each row at most once.
//
// A question is an error for a file that can be read in more than one way. A packed table starts in a single company, and spreads
// over more as it grows. A stored key is the table's ID, one byte for the key space, and the encoded key. Under an idempotency
// key, package idempotency stores an import's plan and result in the directory, and Unkeyed returns a client without that key.
//
// The formats are in internal/core/tables/tablefile. Package internal/client/kv reads the companies (readall.go), and bulk.go sends
// the batches. Package spool has the external sort and the temporary files, whose disk space a spool.Account limits on a node.
package transfer
