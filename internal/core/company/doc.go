// Package company is one shard of the heap. It knows what is allocated in one window of addresses, the bytes, and the answers
// that clients got. It is a machine: each owner of the company feeds it the same Raft entries and gets the same state and the
// same answers. It does no I/O except to the readers and writers that it is given. It starts no goroutine, reads no clock and
// depends on no map's order.
//
//	request ──▶ Precheck ─▶ refused before it costs an entry, by the same rules as "arguments" below
//	Raft entry ─▶ Apply ─▶ once ─▶ arguments ─▶ operation ─▶ Result, the changed addresses, log lines
//	                        │                        │
//	                     clients            records ties space pages leases
//	                  (what was answered)   (who)  (txn) (free) (bytes) (copies)
//
//	READ, GET, … ─────▶ Read         changes nothing; Reads may run beside each other
//	Snapshot ─▶ WriteTo … Load        the state at one moment; WriteTo may run beside Apply
//
// # States of an extent
//
//	         MALLOC, COMMIT              FREE of one that spans        FINISH
//	free ───────────────────▶ allocated ─────────────────────▶ freeing ──────▶ free
//	  ▲                           │ FREE of one that does not
//	  └───────────────────────────┘
//	        RESERVE            CONFIRM          DROP
//	free ───────────▶ reserved ────────▶ part ───────▶ free     (ABORT or DROP frees a reserved one, too)
//
// The home of an allocation is the company that has all of its addresses, but only the bytes of its first block. So an extent
// takes one amount of the window and another one of the budget. They differ only for a home.
//
// # What holds between two calls
//
//	COMPANY1  Records and free extents fill the window but for its first page, and do not overlap.
//	COMPANY2  The footprints of the extents whose bytes are here sum to at most the capacity. The pages that they touch sum to
//	    at most the capacity rounded up to pages. So a write never lacks room. Only the values of tables may exceed both (KEYS3, KEYS4).
//	COMPANY3  A byte outside all live blocks is zero: freed memory is zeroed, and new memory reads as zero.
//	COMPANY4  Each reserved, part and home extent has one tie to its transaction, and a transaction has one tie.
//	COMPANY5  A transaction that has a tie has not ended. One that has ended gets no tie: a late RESERVE or COMMIT is refused.
//	RUN1  A block that is set aside for a node is allocated, and belongs to nobody until it is open: docs/design/preallocation.md has
//	    RUN1 to RUN8.
//	COMPANY6  A client's kept answers lie in [low, low+MaxWindow). A request with a kept answer changes nothing.
//
// tag.go has the rules for the tags of named allocations, and keyspace.go those for the memory of keys and for a full company.
// expiry.go has those for keys with a deadline. Package keytree is the index of the keys.
//
// placement.go redirects requests for keys that have moved to other companies, and outbound.go hands keys over.
//
// Verify checks them all. Apply and Snapshot need the company for themselves. Read, Status, Extent, Extents, Pending, Lead and
// String may run beside each other.
//
// The documentation of package message says what "once" means (section 4), how allocations span companies (5), what leases are
// (10) and what runs are (11). Package lease has the table of leases, and docs/design/leases.md their rules, LEASE1 to LEASE7.
//
// Next: package owner, which replicates a company.
package company
