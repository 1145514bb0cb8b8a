// Package sqlview exposes the companies that this node owns, or has owned, as an in-memory SQLite database for SQL queries. It
// is a materialized view: the companies' replicas hold the authoritative state. The first query creates the database, each query
// refreshes only the tables that it names, and the database is freed when queries stop.
//
//	apply goroutine ── Changed(addresses, log lines) ──▶ pending: dirty ranges, ring of lines   (memory only)
//	                                                          │
//	                                     Query ───▶ refresh   │ reads the records from Source,
//	                                       │                  ▼ writes them in short transactions
//	                                       └── read-only connection ──▶ SQLite
//
// # Terms
//
//   - page table: the name of this database in messages to users. It has nothing to do with virtual memory.
//   - extent, record: a company's record of one allocation or one reserved range of addresses.
//   - plain extent: an ordinary allocation of one block, which its address and size describe completely.
//   - page: the extents that are read from a replica in one call.
//   - round: one reload of all ranges of addresses that were dirty when the round began.
//   - log line: a description of one applied operation, for the table log.
//   - attached, detached: this node has a replica of the company, or no longer has one.
//
// # Invariants
//
//	SQLVIEW1  Replies to clients never wait for the view. Attach, Detach, Changed and SetDirectory only record pending
//	    changes. They use neither SQL nor a Source, and never wait for a call that does.
//	SQLVIEW2  A query sees every change that was recorded before Query was called. It does not wait for all later ones, so
//	    it finishes however fast the writers are.
//	SQLVIEW3  A pending change names a range of addresses, but does not hold its records. A refresh reads the current state,
//	    and later changes mark the range dirty again. So the view converges to the state even if a change is recorded early,
//	    late or twice.
//	SQLVIEW4  Everything is bounded: the dirty set (beyond maxDirty ranges, each range grows), the log (the last maxLog lines
//	    per company; dropped lines are counted), a query's rows and bytes, and SQLite's memory.
//	SQLVIEW5  A query cannot change data or open files, because its connection rejects everything but reads. (A sort that
//	    exceeds SQLite's memory spills to an unnamed temporary file.)
//	SQLVIEW6  A failed or canceled refresh loses no pending change, and the next query continues where a canceled one ended.
//	SQLVIEW7  Until a query names the extents, no record is read and no address is tracked. The exception is a company that
//	    leaves this node, whose records are archived before its replica's memory is released.
//
// schema.go defines the tables, and users can list them with `SELECT name, sql FROM sqlite_master`. Addresses appear in two
// columns: addr is the number, and address is fixed-width text such as '0x500000001000'. The text can also be compared with
// numbers: address = 0x500000001000.
//
// Only one goroutine at a time uses SQLite. Loading extents lets other queries run between its steps, but a slow statement blocks
// them, each until its context ends. The package starts no goroutines, except those that database/sql keeps for the two
// connections of an open database. Run uses its caller's.
//
// Next: package company, which defines the records, and package node, which reports their changes.
package sqlview
