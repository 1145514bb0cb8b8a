// Package pagetable exposes the companies that this node owns, or has owned, as an in-memory SQLite database for SQL queries. It
// is a materialized view: the companies' replicas hold the authoritative state, and the view can be rebuilt from them at any
// time.
//
//	apply goroutine ── Changed(addresses, log lines) ──▶ pending: dirty sets, ring of lines   (memory only)
//	                                                          │
//	              Query, or Run once changes stop ────▶ flush │ reads the records from Source,
//	                                                          ▼ writes them in one transaction
//	            Query ── read-only connection ◀────────── SQLite
//
//	PAGETABLE1  Replies to clients never wait for the view. Attach, Detach, Changed and SetDirectory only record pending
//	    changes. They use neither SQL nor a Source, and never wait for a call that does.
//	PAGETABLE2  A query sees every change that was recorded before Query was called.
//	PAGETABLE3  A pending change names a record, but does not hold its value. A flush reads the current state, and later
//	    changes mark the record dirty again. So the view converges to the state even if a change is recorded early, late or
//	    twice.
//	PAGETABLE4  Everything is bounded: the dirty set (beyond maxDirty addresses, the company is rebuilt instead), the log (the
//	    last maxLog lines per company; dropped lines are counted), a query's rows and bytes, and SQLite's memory.
//	PAGETABLE5  A query cannot change data or open files, because its connection rejects everything but reads. (A sort that
//	    exceeds SQLite's memory spills to an unnamed temporary file.)
//	PAGETABLE6  A failed flush loses no pending change.
//
// Extents are tracked by address, and leases in the same way by token.
//
// schema.go defines the tables, and users can list them with `SELECT name, sql FROM sqlite_master`. Addresses appear in two
// columns: addr is the number, and address is fixed-width text such as '0x500000001000'. The text can also be compared with
// numbers: address = 0x500000001000.
//
// Only one goroutine at a time uses SQLite. A slow query blocks the others, each until its context ends. The package starts no
// goroutines, except those that database/sql keeps for the two connections until Close. Run uses its caller's.
//
// Next: package company, which defines the records, and package node, which reports their changes.
package pagetable
