// # 14. Watching a cluster
//
// A viewer, such as `top`, long-polls each node with PULSE. A node numbers its events, and keeps no list of viewers: it replies
// when it has an event newer than value, and otherwise after size milliseconds, at most 10000. An event occurs when a company
// changes or loses its leader, when a node requests or casts a vote, when a node is declared dead or alive again, and when the
// directory changes.
//
// The reply's value is the number of the node's latest event, which the viewer sends as the value of its next request. A node
// replies to value 0 immediately. The reply's data is a Pulse: the result of STATUS, the operations of the last second, and the
// votes since the event in the request. A node records votes and operations only while it has viewers, so the first reply has
// none.
//
// A viewer waits 50 ms between two requests to a node. A node with 256 pending requests replies Busy.
//
// # 15. Snapshots
//
// A snapshot is a point-in-time copy of the heap. The client that takes one first freezes all companies, so that they accept no
// changes. When all are frozen, it makes each capture its state. Each owner writes its capture to disk as an image. The client
// then joins the images under one root (STORE), and adds the snapshot to the directory's list (KEEP). Token is the same random
// number in all these requests:
//
//	SNAP  company, token, value 1, length   freezes the company for at most length milliseconds or, with 0, until it is
//	                                        unfrozen. The reply to a request that would change it is Busy. The reply to this
//	                                        step is Leased while a lease holder may have newer data than the company
//	      value 2                           each owner captures the company's state, and the company is unfrozen. Stale: the
//	                                        freeze had ended, so the attempt is void. Value 3: the same, but it stays frozen
//	      value 4                           unfreezes the company
//	KEPT  company, token                    to an owner: waits until the capture is on its disk. The reply's data (Kept, JSON)
//	                                        has the hash of that image
//
// An image is a tree of content-addressed chunks, each identified by the SHA-256 of its content. Package image defines their
// encoding. A snapshot's root chunk lists the images of its companies, and its text is a SnapshotRecord (JSON). Its hash is the
// snapshot's ID. If the snapshot has registers, the record has version 2, and the list ends with their root, as company 0.
//
//	STORE  token, data                      to a node: data is the body of a snapshot's root chunk. From now on, the node retains
//	                                        the snapshot, with those of its companies that the node has. An owner of company 0
//	                                        first fetches the registers, from node length-1 if length is not 0
//	       value 1, size                    uploads a snapshot file: data has its chunks in file order, and size chunks were sent
//	                                        before. The reply's value is the number of new bytes so far. Empty data is a
//	                                        keepalive: the node discards an upload after two minutes without a request
//	       value 2                          discards the upload now
//	KEEP   data                             to company 0: adds the snapshot (Snapshot, JSON) to the list
//	FORGET data                             to company 0: removes the snapshot with that ID from the list, and nodes delete it
//	FETCH  data: hashes, 32 bytes each      to a node: returns these chunks, as many as it can read quickly and fit into the
//	                                        reply's data; value is their number. Missing: the node does not have the next one
//	KEPT   without a token                  returns what the node stores of all snapshots (JSON), or of the one whose ID is in data.
//	                                        In that case a value other than 0 is the token of a snapshot that the client is
//	                                        still waiting for: the node keeps its captures, and does not end its freeze as
//	                                        abandoned (SnapIrregular). The value directory.PauseToken pauses changes to tables,
//	                                        slots, names and jobs for a restore
//	CHECK  data                             to a node: scrubs its chunks of the snapshot with that ID, and repairs damaged ones
//	                                        from other nodes. The reply is a Checked (JSON)
//	RESTORE   data                          to company 0: restarts the companies as data (Restore, JSON) describes, if the
//	                                        directory still has the epoch given there. Value 1 only starts a new epoch, which
//	                                        cancels all restores that were planned before, and raises min_generation to length.
//	                                        If its data is the ID of the undo snapshot in Directory.Restoring, it clears that
//	SCHEDULE  data                          to company 0: its leader takes snapshots as data (Schedule, JSON) says. If that
//	                                        names a file system directory, every node writes them there as files
//
// # 16. Acknowledgments
//
// A change is acknowledged when a majority of its company's owners has it on disk and the leader has applied it. If the cluster's
// setting acks is "all", or the allocation was created with length 2, the reply waits until every voting owner has applied it.
// Length 1 creates an allocation for which a majority is always enough, and length 0 one that follows the setting. RESERVE and
// COMMIT carry the length of their allocation.
//
// If an owner lags for too long, the leader replies Retry, with the change's index in index and the lagging nodes in data (JSON).
// The change is committed and will not be undone. The client resends the request with the same number for as long as it is
// willing to wait. The leader does not wait for owners that are leaving the company.
//
// APPLIED asks an owner, replica value of company, to reply when it has applied entry index. The reply's index is that of its
// last applied entry. Length 1 in a WRITE or OUTCOME requests a reply as soon as a majority has the change.
//
// # 17. Transactions
//
// Transactions are optimistic. A transaction has a list of items for each company that it touches: checks that validate what the
// client has read, and changes. If all checks pass, all changes are applied atomically across the companies. Otherwise nothing
// changes. AppendItem defines the encoding of an Item.
//
//	CHANGE  company, data             commits a single-company transaction in one entry. Conflict: value is the number of the
//	                                  check that failed
//
// A transaction over several companies uses two-phase commit. One company, the home, is the coordinator, and the others are
// participants. The client's CHANGE request identifies the transaction:
//
//	PREPARE company, txn, value, data to each participant; value is the home. Validates and stores the items. Until
//	                                  the home decides, checked data cannot change, and data to be changed can be neither read
//	                                  nor changed. Length 2 in the reply: every owner must have it before it is acknowledged
//	CHANGE  company, txn, blocks, data, index  to the home: validates, applies and decides in one entry. Blocks lists the
//	                                  participants. Index is any log index of the home from when the transaction began. Aborted
//	                                  means that the heap was restored since, or that others aborted the transaction
//	COMMITPREPARED company, txn       to each participant: applies the prepared items. Length is the
//	                                  last key's version
//	FINISH  company, txn              to the home: all participants have committed
//
// To allocate, a transaction first sends a RESERVE (section 5) whose home is the company itself. Token is the number of spare
// blocks of the same size that it would like, and size in the reply is the number of bytes that it got. Its TakeBlock items then
// allocate any blocks in that extent, aligned as those of MALLOC, and the rest becomes free. Before format 10, token is ignored,
// and a TakeBlock must cover the whole extent.
//
// A PREPARE whose only item is a CheckKeys of size 0 locks that key range against new changes. It is granted
// even while transactions that were prepared earlier change keys in the range.
//
// Each entry has a work budget. The reply to a CHANGE or PREPARE that exceeds the remaining budget is Busy.
//
// ABORT aborts a prepared transaction, and OUTCOME asks the home for its decision, as in section 5.
//
// A participant does not know whether a prepared transaction has already committed at its home: the transaction is in doubt. The
// reply to a READ that overlaps prepared changes is therefore Retry. Its data has the bytes without those changes, followed by
// each in-doubt transaction (Doubt). The client then sends a LOOK to the home of each, and acts on the reply's value:
//
//   - 0 (TxnUndecided): the home has not decided. If that is so for all of them, the bytes are the result of the read.
//   - 1 (TxnCommitted): it has committed. Send COMMITPREPARED to the company that was read, and read again.
//   - 2 (TxnEnded): it has ended. Read again. If it is still in the way, it was aborted, and the bytes are correct.
//
// LOOK also has these forms:
//
//	LOOK    company, data             validates checks without a log entry. The reply's index is that of the last change to the
//	                                  checked data, or a later one
//	LOOK    company                   lists the company's prepared transactions, encoded as in the reply to a READ
//	LOOK    company, renewable txn    renews the reservations of that transaction's client: see RenewableSeq
//
// A company also stores keys with values. A key has up to 1024 bytes, and starts with the ID of its table. Only transactions
// change keys, and each change gives the key a new version. In the reply to a CHANGE, length is the version of the last key that
// it set. The keys that it set before have the immediately preceding versions.
//
// Besides the users' keys, a table has up to two internal keys in each company. The marker says whether the table is dropped or
// read-only, and every write checks it. The placement record says which company owns each of the table's slots.
//
//	GET     company, data             returns the value of the key in data, its type in value, and its version in length. If the
//	                                  key does not exist, length is 0, and value is the newest version of all keys
//	SCAN    company, data             data is a CheckKeys item. Returns at most the item's size rows of its half-open key range.
//	                                  Bit 0 of length: more follow. Value is a ScanMode, which the other bits of length repeat: rows
//	                                  with deadlines; rows with values of at most size bytes in total; a count with a digest
//	                                  (Tally); or, in value, the number of keys in the whole range (ScanTotal)
//
// Like a READ, both can get the reply Retry. The in-doubt transactions then follow the value or the rows, at the offset in size.
//
//	REFRESH company, data, size       data has CheckKey items. Returns a row (RefreshRow) with the value for each key that has another
//	                                  version. Size limits the bytes of the rows, unless there is only one; 0 requests only versions.
//	                                  The reply's value is the number of items examined, and length is the newest version of all keys
//
// If a prepared transaction changes a key, its row says so, and the client must read the key with GET.
//
// A key may have a deadline in Unix milliseconds. A SetKey sets it with a TTL or a deadline, and clears it
// otherwise. An ExtendKey gives an existing key a new TTL and keeps its version. A TTL counts from the time that the leader
// stamps on the entry of the CHANGE or PREPARE (Batch). A SetKey or DropKey with a version moves a key between companies.
//
//	REAP    company, data             from a leader into its log: up to 512 DropKey items. Each removes its key if the key still
//	                                  has the item's version and deadline, and no prepared transaction needs it
//	COMPACT company, data             from a leader into its log, CheckKey items, whose values move into a new
//	                                  arena (a range of addresses that stores values) if that frees pages. Without data, it
//	                                  releases free pages of arenas. Versions do not change
//
// An ExtendKey without a TTL clears the deadline, and a SetKey can keep the key's deadline (Item.KeepDeadline)
// or add to its value (Item.Counter). Such a SetKey sees the earlier items of its request. If it is the last item of a CHANGE, the
// reply to an increment has the sum in size, and the milliseconds until the key expires in token. InvalidArgument: the value is not
// an integer. OutOfBounds: the sum overflows. Missing: there is no key whose deadline a plain SetKey could keep.
//
// A CHANGE without a txn may have checks and then one DropKeys. It deletes the first keys of a range within one
// table, as many as one bounded step allows, and at least one if there is any. The reply has their number in value, and the number of
// keys that remain in the range in size.
//
// The slots of a table can move between companies (package slots), so a client may ask the wrong one:
//
//   - A company replies Elsewhere to a GET, LOOK, CHANGE or PREPARE about a key that it does not own. Value is the company to ask,
//     and blocks say which items belong where. A GET has no item, so it carries its Item.Route in value.
//   - A range of keys, or the marker, concerns all of the table's companies, and Item.Route says how many the client is asking. If
//     that leaves some out, the reply to a SCAN, a range lock or a change of the marker is Elsewhere with value 0. Other checks of
//     such a range are a Conflict.
//
// Keys move in batches, each of which is a transaction. Its PREPARE at the company that the keys leave ends with MoveKeys items,
// which lock their ranges. COMMITPREPARED then removes those keys in the ranges that the placement record, which an earlier item
// sets, assigns to another company. A CHANGE that sets a placement record is Aborted if its index is from another generation of
// the company.
//
//	OUTBOUND company, data, value, size  data is that of such a PREPARE. The reply's data is the key that follows a batch of at most
//	                                  value keys and size bytes; it is empty if all keys fit into the batch
//	OUTBOUND company, txn             the keys that txn will remove, as SetKey items; value counts them, size is their size, and length
//	                                  is the company's newest version or index. Conflict while other transactions lock some of them
//
// A read that finds an expired key waits for its removal; a CHANGE or PREPARE removes it first. If the key of a GET has a
// deadline, the reply's token is the remaining milliseconds plus 1. In the reply to a SCAN, token is the leader's time if any key
// of the company has a deadline.
//
// An EditKey merges an edit into the document at a key. Package document defines the rules, and the encoding of edits and
// reports. An EditKey must be the only change in its CHANGE, which has no txn but may have checks of keys. The reply's data is
// the report, and length is the document's new version. An edit that the document has already applied changes nothing, regardless
// of the checks: the reply has the original report, or no data if the document no longer has that report. To change a document in
// a larger transaction, the client merges the edit itself and sets the key.
//
// The reply to an edit with low 1, or from a leader's memory (section 20), has the document's hash in the low
// 32 bits of size. Bit 32 is then set, to say that the hash is present.
//
// A lock is a key with a TTL in the table LockTable, in company 1, and its fencing token is the key's version. A CHANGE acquires
// it with a CheckKey for version 0 (the key must not exist) and a SetKey. With a CheckKey for the token, an ExtendKey renews the
// lock and a DropKey releases it. The leader times the TTL on its monotonic clock. In the reply to a SCAN of locks, only the
// difference between a row's deadline and the reply's time has a meaning.
//
// While the lock is held, the leader may delay another client's acquisition by up to length milliseconds, so that it can log it
// together with the release. A CHANGE that only checks the lock ends these delays, and is logged after the acquisitions.
//
// # 18. Receipts
//
// A successful change with the flag Receipt becomes a leaf of its company's Merkle tree, as defined in RFC 6962.
// docs/reference/receipts.md specifies the text of a leaf. Leaves are numbered from 0, and the reply's low is the leaf's number
// plus 1. Index divided by 2^40 is the company's generation, and each generation has its own tree. In the following requests,
// token is the generation:
//
//	SIGN    company, token, size, index      to an owner, which signs the root of the first size leaves once it has applied entry
//	                                         index. Size 0 requests the newest tree, of any generation. The reply's data is the signed
//	                                         checkpoint, size is its number of leaves, and index is that of the last entry
//	PROVE   company, token, size, value      inclusion proof that leaf value is among the first size leaves. The reply's data has the
//	                                         hashes, 32 bytes each, followed by the leaf at the offset in size
//	        length                           with length instead of value: consistency proof that the first length leaves are a
//	                                         prefix of the first size leaves
//	LEAVES  company, token, value, size      the leaves in [value, size), as many as fit into the reply's data. Each is its length as
//	                                         a varint, followed by its text
//
// # 19. Change feeds
//
// FEED asks any owner of a company for the changes to its keys. An owner applies only committed entries, so a reported change is
// never rolled back.
//
//	FEED    company, value, size, data       value is a cursor: the position up to which the client has the changes, or 0 to start now.
//	                                         The owner replies as soon as there is a change, and otherwise after size milliseconds, at
//	                                         most 10000. Data has table IDs, 8 bytes each, and limits the reply to those tables.
//	                                         Without data, the reply covers all tables
//
// The reply's value is the next cursor, and its data has a FeedRow for each change, in log order. Epoch is that of the owner's
// directory. Cursors are log indexes, so one owner's cursor is valid at another. If length is 1, the owner no longer has the
// changes since the cursor, and the client must reread the keys that it watches and continue from value. An owner sends a reply
// without rows only after a majority has confirmed that there are no changes. It stops recording changes after 15 seconds without
// a request.
//
// A FEED with length 2 is for watches on keys. The owner then also records the type, the deadline and, up to 16 KiB, the value of
// each key that is set in the tables of data. A row has them in place of an edit (FeedValue), or has nothing there if they were
// not recorded. The reply's token is the owner's clock in Unix milliseconds.
//
// A namespace that mirrors a namespace of another cluster fetches documents only on demand:
//
//	SEEK    company, data                    the CheckKey items are documents that a client watches. The leader replies, and
//	                                         requests them from the other cluster
//
// # 20. Live namespaces
//
// A live namespace trades durability for speed: a company's leader keeps its documents in a write-back cache. The leader serves
// GET, LOOK, REFRESH and each CHANGE of one such document from memory. It does so only while it holds the leader lease, so two
// nodes never do so at once. Before any other operation on the documents, it writes them to the log.
//
// A change in memory has no log index, but it gets a version, and these versions are sequential across a company's live documents.
// For live documents, versions therefore take the place of log indexes and cursors. This applies to replies to GET and REFRESH,
// whose token is then 1, and to FEED with length 1, which only the leader serves. NotLeader names the node to ask.
//
//	PAGEOUT company, term, size, data        from a leader into its log: writes back its documents, and reserves versions
//
// Each row of data (FeedRow) has a document in place of an edit, and its Before is the version that the log has. A row whose key
// is the ID of a table gives all keys of that table new versions. A new leader starts with such rows, because it cannot know
// which versions its predecessor issued. The leader is granted size versions: those after value, up to the reply's length.
//
// The reply's data has one byte for each row: 0 if it was written to the log; 1 if the log has another version, or a transaction
// needs the key; 2 if there is not enough space. A row for each key with a new version follows, up to 512 KiB.
//
// A row's index may be the length of a batch of replies that precedes the document in its data. These are the
// replies that the leader gave from memory (client, seq, low, status, text, value, length, size). If the row is written, the
// company stores them for deduplication (section 4).
//
// If a leader dies, the changes that it has not written back are lost. The next leader's first reply to FEED has length 1, and
// the rows for the keys with new versions. A client that has seen a version later than a row's Before has seen lost changes. A
// client that has exactly that version has the current content.
//
// The token of a PAGEOUT is a version up to which the log then has all changes. The company therefore knows
// which versions each of its last 64 leaders may have lost. A reply to FEED that starts a new cursor ends with one row without a
// key for each such range: the versions between the row's Before and its Version. A document's own row takes precedence.
//
// # 21. Mapped allocations
//
// Programs can map an allocation into their memory. Each node whose programs have done so is a member of the mapping, through its
// mapd. The company lends groups of pages, called units, to one member, the mapping's home, which grants pages to the others. The
// company's replicated state (Mapping) records the members and the lent units.
//
// The reply to a request that touches a lent unit is Leased, with one lease that is marked as mapped. The leader holds the request,
// and recalls the unit: it asks the home to give it back. docs/design/mapped-memory.md has the rules, and mapping.go defines the
// steps and the JSON.
//
//	MAP     company, address, value, data    value is the step, and data is a MapStep. Token, if not 0, must be the mapping's.
//	        token, length, size              Length is the epoch in which the step was decided. MapSave has bytes in data,
//	                                         and their offset in size. The reply has the mapping's address, size, token,
//	                                         epoch (length) and home (value)
//	MAPS    company, value, address, size    for MapsList, the reply has JSON, and its value is the address from which to
//	                                         continue, or 0
//	RENEW   company, address, token, length  to the leader, with a Renewal. It replies with a Renewed as soon as the epoch or
//	                                         the recalls change, and otherwise after 500 ms. Fenced: the member must
//	                                         rejoin. Missing: the mapping has ended
//	MAPD    value, address                   to any node. The reply is a MapdReport, with the page at address or with the
//	                                         busiest pages
//	SPARSE  value, address, size, data       to the home of a sparse mapping, whose own address is in length. Value is the
//	        token, length                    step. The reply has a count in size, or the bytes in data. NotAllocated: the
//	                                         page is not touched. Nodes do not deduplicate it, so a write is sent once
//
// A mapping can have a File: the exact size, mode and owner of a POSIX shared memory object. MapCreate
// allocates an empty one, and MapChange changes it and starts a new epoch. Both have a FileChange in their MapStep.
//
// MapCreate with a Reserve creates a scratch mapping: the heap of a parallel program (`dmalloc run -n`). Heap
// snapshots omit it, and MapClose with Scratch discards it unsaved. A MapJoin without Scratch is Unsupported.
//
// A scratch mapping whose File has an owner is protected: it is the memory of a program that runs with --threads. A request that
// would read, change, map or free it is Forbidden unless its caller is 1 (an admin), or 2 plus the owner's uid. LEASE is always
// Forbidden. The node that accepts a request sets the caller. Messages between nodes and log entries carry it.
//
// In a cluster with certificates, RENEW and the steps from MapJoin on need a node's certificate.
//
// # 22. Signed registers
//
// Signed registers tolerate Byzantine replicas. If the setting signed_registers is true, REGTAG, REGPUT and REGGET with a term
// are Unsupported. A register has 4 or 7 replicas, placed as in section 6, and a quorum is 3 or 5. A client accepts
// configurations only from the directory, which also has the keys of members (signers) and writers. docs/design/signed.md
// explains the rules.
//
// Writers and replicas sign statements, each of which makes one of four claims about a tag (section 6). A value is valid only with a
// certificate, which proves that its writer chose the tag and that a quorum of replicas signed a permit for it. A statement's seal
// is a digest of what it is about, and a reply's nonce repeats the request's, so that an old reply cannot be replayed.
//
// In the following, numbers have 8 bytes and are little endian. Keys and signatures are Ed25519, and digests are SHA-256.
//
//	tag          ts, 16 bytes of writer, op. Writer is a prefix of the digest of the writer's key. Op is the epoch of the permits
//	statement    key, a byte of claim, a byte of space, the register's number, epoch, tag, 32 bytes of seal, 32 of nonce,
//	             signature. The signature covers the digest of "dmalloc signed register 1\n", the cluster's ID, and all the
//	             preceding fields
//	certificate  tag, digest of the value, the writer's key and signature, a byte that counts the permits, and a key and a
//	             signature for each. The signatures are those of statements whose epoch is the tag's op, and whose nonce is zero
//
//	claim 1  the writer assigns this tag to the value whose digest is the seal
//	claim 2  a replica permits that assignment
//	claim 3  a replica has this tag. The seal is the digest of its certificate followed by the value's digest, or zero if it
//	         has no value
//	claim 4  a replica has this tag or a greater one. The seal is zero
//
// Each request has the register in company and address, the register epoch in term, and the epoch of the client's directory in
// epoch. Its data starts with a nonce of 32 unpredictable bytes. The reply's data starts with a statement.
//
//	REGSHOW    size                         claim 3, then the certificate, and then a byte 1 and the value if it has at most size bytes
//	REGPERMIT  data: claim 1, and the base  claim 2. The base is claims 3 or 4 of a quorum for one tag, in this epoch; none for ts 1
//	REGSTORE   data: certificate, value     claim 4. A value has up to 1023 KiB (MaxSigned)
//
// A read sends REGSHOW to a quorum, and then writes back the newest value with REGSTORE until a quorum has signed its tag. A
// write does the same, asks the members (excluding those of next) to permit the next ts, and stores its value with exactly a
// quorum of permits. A writer must finish one write to a register before it starts the next. In a new epoch, a write that has no
// certificate yet restarts with the same ts. Refusals are not signed. After Busy the client retries, and after Stale or Missing
// it fetches the directory.
//
//	REGKEY     value, data                  to company 0. Data is a Writer (JSON). Value 0 registers its key, 1 unregisters it,
//	                                        2 bans it, which starts a new epoch, and 3 lifts the ban
//	REGLIARS   value, data, size            to any node. Value 0 returns the node's evidence of Byzantine behavior in data (JSON).
//	                                        1 verifies and stores the evidence in data. 2 drops the evidence against node size
package message
