// Package company is the replicated state machine of a company, which is one shard of the heap. Its state is the allocations in one
// address range (the window), their bytes, the keys of tables, and the replies stored for deduplication. Each owner (replica) applies
// the same Raft entries and gets the same state and results. To stay deterministic, the package starts no goroutine, reads no clock,
// never depends on map order, and does I/O only on the readers and writers that it is given.
//
// This package has no networking and no Raft. The other directory named company, internal/server/company, has the packages that
// replicate this state machine and serve its requests.
//
// # Terms
//
//   - An extent is a range of the window, and a record describes an extent that is not free. An extent's footprint is its size with
//     padding: rounded up to 16 bytes or, from 4 KiB on, to whole pages. A company backs the bytes that it stores itself.
//   - The home of an allocation or of a transaction is the company that coordinates it. If an allocation spans companies, the blocks
//     in the other companies are its parts. A link (txnLink) ties each of these extents to the transaction that made the allocation.
//   - An item (message.Item) is one check or one change of a transaction. It refers either to bytes or to keys.
//   - An arena is an extent in which the company stores the values of keys. The glossary's arena and Config.Arena are unrelated.
//   - A table's marker is an internal key that is set when the table refuses changes, because it is dropped or read-only.
//   - A tag is one use of a name by one allocation.
//   - A serial tells an allocation from all others that have ever had its address.
//   - A session is the lifetime of one process of a node. Its number increases with every start. Leases and runs belong to sessions.
//   - A run is a set of small blocks that the company preallocates for a node, which then hands them out to clients by itself.
//   - The company's clock is the sum of the elapsed times that leaders record in the entries, so all owners agree on it.
//   - A mapping is an allocation that programs have mapped into their memory. Pages that they may hold are lent to them (a loan).
//   - A prepared transaction has passed its checks here, and holds locks until its home decides whether it commits.
//   - A table's slots can move to another company. The table's placement record, which is a key too, says where each slot is.
//   - Format N is the cluster's data format. Each entry is applied by the rules of the format that it records,
//     so that a replay gives the same results. rules.go lists all the ways in which the formats differ.
//
// # Conventions
//
// All operations share the generic fields of message.Message and Result, such as Value, Size, Token and Length, and each gives them
// its own meaning. A view, such as message.GetReply, names these operands for one operation; WithView stores a view in a Result.
//
// A check that returns a *Result returns nil if the request may proceed, and otherwise the refusal. An address inside the window has
// two shorter forms: off is its distance from the window's base in bytes, and a uint32 named at is that distance in units of 16 bytes.
// The counter Company.tables.newest is the highest version that the company has issued for any key. A label such as KEYS2 names
// an invariant, which a comment cites at the code that upholds it. Company.log feeds the operation log that users see, not the
// Raft log. A read puts the index of the last applied entry into its reply (Result.Index), also into most refusals. Constants
// whose names begin with "planted" are false, except in builds that inject bugs (plant.go).
//
// # Entry points
//
// Raft snapshots, reads and log entries have one entry point each:
//
//	request ────▶ Precheck            rejects invalid arguments before they cost a log entry
//	Raft entry ─▶ Apply, ApplyTo      changes the state; returns a Result for each message, changed addresses and keys, log lines
//	READ, GET, … ▶ Read               changes nothing; reads may run concurrently
//	Snapshot ───▶ WriteTo … Load      the state at one instant; WriteTo may run concurrently with Apply
//
// # From a log entry to its result
//
// A log entry is a batch of messages. Every message takes the same first steps, all in apply.go:
//
//  1. ApplyTo advances the company's clock by the entry's elapsed time, and calls applyOnce for each message.
//  2. applyOnce looks for a stored reply (clients.go, replies.go). If the message is a retry, that reply is its result.
//  3. execute checks the arguments (arguments.go), the caller's access (access.go), whether the company is frozen for a snapshot
//     (freeze.go), and the names that the request relies on (namecheck.go). It then calls the function in the table operations.
//  4. applyOnce stores the Result for retries, unless it is a transient refusal. The owner makes the reply with Result.AnswerTo.
//
// For a MALLOC, step 3 calls malloc (memory.go):
//
//  1. fits (capacity.go) checks the capacity. If it is exhausted, outOfMemory (memory.go) tells the client to try another company.
//  2. takeAddresses (record.go) takes a range from the free addresses, Company.space.
//  3. insertRecord (record.go) adds the allocation to Company.records. No page is written, because free memory is already zero.
//  4. logChange (apply.go) reports the address in Applied, and the Result returns it to the client.
//
// A put into a table is a CHANGE, a transaction within one company. Its items are a SetKey and any checks. Step 3 calls change
// (change.go):
//
//  1. redirect (placement.go) refuses keys that have moved to another company.
//  2. applyTime (expiry.go) turns TTLs into deadlines, and removes the expired keys that the items refer to.
//  3. admitUpdates (update.go) charges the entry's work budget (budget.go), and calls validateItems (items.go). That checks locks
//     and versions, with validateKeyItem (table.go) for each key.
//  4. placeNow (table.go) finds an address for the value. Unless it can overwrite the old one, place (keyspace.go) checks the
//     capacity and allocates.
//  5. applyItems (items.go) calls setKey (table.go), which issues the next version. setKeyAs writes the value to Company.pages,
//     updates the index of keys, and reports a KeyChange in Applied. The Result returns the version to the client.
//
// A refusal is a Result too. Its text is stored for retries; internal/core/refusal says which texts must never change.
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
//	COMPANY7  From the first entry of format 10 on, the texts of stored refusals are local: owners may word them differently.
//	    Raft snapshots keep them for retries. Checksums and heap snapshots omit them, and no result depends on them.
//
// Other files state the invariants of transactions (change.go) and their allocations (reservation.go), named allocations (tag.go),
// the memory of keys and full companies (keyspace.go), and keys with a deadline (expiry.go). Verify (verify.go) checks them
// all.
//
// # Other files
//
//	spanning.go                       allocations that span companies
//	reservation.go                    the allocations of a transaction
//	serial.go                         serials, by which handles recognize their allocations
//	run.go                            blocks that are preallocated for a node
//	lease.go, pagefill.go             leases, under which nodes cache pages
//	mapping.go, maptable.go, file.go  memory that programs have mapped
//	bytelock.go, rangelock.go         locks of prepared transactions (those on keys are in table.go)
//	batch.go                          many small requests in one message
//	read.go, keyread.go, refresh.go   reads
//	edit.go, live.go, liveanswer.go   documents
//	outbound.go, movebatch.go         handing keys over to another company
//	compact.go                        compaction of the space for values
//	guard.go, scrub.go, flip.go       checksums that notice damage to the memory, the search for it, and its injection
//	receipt.go                        the Merkle tree that proves changes
//	snapshot.go, load.go, codec.go    Raft snapshots (heapsnapshot.go has snapshots of the whole heap)
//
// In subdirectories, package keytree is the index of the keys, and package pagestore holds the bytes. The top-level package block is
// the allocator that tracks free addresses (block.Space). internal/core/tables/slots decides which company a key belongs to.
//
// # Damage
//
// Any method that meets a flipped bit in the state calls integrity.Fail, so its caller must defer integrity.Catch.
//
// # Concurrency
//
// Apply and Snapshot need exclusive access. Read, Scrub, Status, Extent, Extents, Pending, Leader and String may run concurrently.
//
// # Further reading
//
// The files refer to numbered sections of the documentation of package message, in message/doc.go and message/doc_features.go. It
// specifies deduplication (section 4), allocations that span companies (5), leases (10) and runs (11). internal/core/leases has the
// lease table, and docs/design/leases.md has the rules LEASE1 to LEASE7.
//
// Next: package owner (internal/server/company/owner), which replicates a company.
package company
