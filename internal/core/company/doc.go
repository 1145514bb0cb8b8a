// Package company is the replicated state machine of a company, which is one shard of the heap. Its state is the allocations in one
// address range (the window), their bytes, the keys of tables, and the replies stored for deduplication. Each owner (replica) applies
// the same Raft entries and gets the same state and results. To stay deterministic, the package starts no goroutine, reads no clock,
// never depends on map order, and does I/O only on the readers and writers that it is given.
//
//	request ──▶ Precheck ─▶ rejects invalid arguments before they cost an entry, by the same rules as checkArguments
//	Raft entry ─▶ Apply ─▶ once ─▶ checkArguments ─▶ operation ─▶ Result, the changed addresses, log lines
//	                        │                            │
//	                     clients             records   links  space   pages   leases
//	                 (stored replies)       (extents)  (txn)  (free) (bytes) (caches)
//
//	READ, GET, … ─────▶ Read         changes nothing; reads may run concurrently
//	Snapshot ─▶ WriteTo … Load        the state at one instant; WriteTo may run concurrently with Apply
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
// An allocation can span companies. Its home company has all of its addresses, but backs (stores) only its first block; other
// companies back the rest as parts. A home extent is thus the only kind that takes more of the window than of the capacity.
//
// # Invariants between calls
//
//	COMPANY1  Records and free extents do not overlap, and together cover the window except for its first page.
//	COMPANY2  The footprints of the extents backed here add up to at most the capacity, and the pages that they touch to at most
//	    the capacity rounded up to pages. So a write never runs out of space. Only table values may exceed both (KEYS3, KEYS4).
//	COMPANY3  Every byte outside the live blocks is zero: freed memory is zeroed, and new memory reads as zero.
//	COMPANY4  Each reserved, part and home extent has exactly one link to its transaction, and no transaction has two links.
//	COMPANY5  A transaction with a link has not ended. One that has ended gets no link: a late RESERVE or COMMIT is refused.
//	RUN1  A block preallocated for a node is allocated, but has no owner until it is open (docs/design/preallocation.md has RUN1 to
//	    RUN8).
//	COMPANY6  A client's stored replies are numbered within [low, low+MaxWindow). A request with a stored reply changes nothing.
//
// Other files state the invariants of transactions (change.go), named allocations (tag.go), the memory of keys and full companies
// (keyspace.go), and keys with a deadline (expiry.go). Verify checks them all. Package keytree is the index of the keys. placement.go
// redirects requests for keys that have moved to other companies, and outbound.go hands keys over.
//
// Apply and Snapshot need exclusive access. Read, Status, Extent, Extents, Pending, Leader and String may run concurrently.
//
// The documentation of package message specifies deduplication (section 4), allocations that span companies (5), leases (10) and runs
// (11). Package leases has the lease table, and docs/design/leases.md has the rules LEASE1 to LEASE7.
//
// Next: package owner, which replicates a company.
package company
