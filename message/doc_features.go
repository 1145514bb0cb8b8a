// # 14. Watching a cluster
//
// A viewer keeps a PULSE open with each node. A node keeps no list of viewers: it answers when it has news that is newer
// than value, and otherwise after size milliseconds, 10000 at most. News is that a company has another leader or none, that
// a node asks for votes or gives one, that a node is believed dead or alive again, and that the directory has changed.
//
// The answer's value is the number of the node's last news, which the next question has as its value. A question with value 0
// is answered at once. The data is a Pulse: what STATUS says, the operations of the last second, and the votes since the
// news of the question. While nobody asks, nodes note neither votes nor operations for it, so the first answer has none.
//
// A viewer waits 50 ms between two questions to a node. A node that is busy with 256 open questions answers Busy, and an
// older one, which does not know the operation, answers InvalidArgument: then ask for STATUS, once a second.
//
// # 15. Snapshots
//
// A snapshot is the heap at one instant. Who takes one has all companies hold still, and when all do, has each keep what it
// is. Token is the same random number in all of it:
//
//	SNAP  company, token, value 1, length   nothing in the company changes any more, for at most length milliseconds; 0: until it
//	                                        is let go. Requests that would change it are answered Busy. The answer is Leased while
//	                                        somebody may have newer bytes than the company
//	      value 2                           each owner keeps the company as it is, and it goes on. Stale: the hold had ended, so
//	                                        the attempt is void. Value 3: it is held on
//	      value 4                           the company goes on
//	KEPT  company, token, size              to an owner: waits up to size milliseconds until it has on its disk what was cut. The
//	                                        answer's data (Kept, JSON) has the name of that image
//
// An image is a tree of pieces, each named by the SHA-256 of what is in it: package image has their encoding. The snapshot's
// own piece is a list of the images of its companies, with a SnapshotRecord as text (JSON). Its name is the snapshot's.
// If the snapshot has registers, the record has version 2, and the list ends with their root, as company 0.
//
//	STORE  token, data                      to a node: data is the body of a snapshot's own piece. From now on the node keeps the
//	                                        snapshot, with those of its companies that it has. An owner of company 0 first
//	                                        fetches the registers, from node length-1 if length is not 0
//	       value 1, size                    data are pieces of a snapshot that comes from a file, in the file's order, size of them
//	                                        have come before. The answer's value is how many bytes were new so far. Without data more
//	                                        will come: when nothing has come for two minutes, the node forgets them
//	       value 2                          it forgets them now
//	KEEP   data                             to company 0: the snapshot (Snapshot, JSON) is on the list
//	FORGET data                             to company 0: the snapshot with that id is not, and nodes delete it
//	FETCH  data: names, 32 bytes each       to a node: the pieces with these names, as many as it can read quickly and fit into the
//	                                        answer's data; value says how many. Missing: the node does not have the next one
//	KEPT   without a token                  what the node has of all snapshots (JSON), or of the one whose id is in data
//	CHECK  data                             to a node: reads all that it has of the snapshot with that id, and mends from others what is
//	                                        damaged. The answer is a Checked (JSON)
//	RESTORE   data                          to company 0: the companies begin anew as data (Restore, JSON) says, if the epoch is still
//	                                        the one that it names. Value 1: nothing but a new epoch, so that no restore which
//	                                        was planned before is done any more
//	SCHEDULE  data                          to company 0: who leads it takes snapshots as data (Schedule, JSON) says. If that
//	                                        names a directory, every node writes them there as files
//
// # 16. Who must have a change
//
// A change is acknowledged when a majority of its company's owners has it on disk and the leader has applied it. In a
// cluster whose setting acks is "all", and for allocations that were made with length 2, the answer waits until every owner
// that votes has applied it. Length 1 makes an allocation for which a majority is always enough, and 0 one that goes by the
// setting. RESERVE and COMMIT have the length of their allocation.
//
// If an owner lacks the change for long, the leader answers Retry. Index is then that of the change, and data lists the
// nodes that lack it (JSON). The change is made and stays. The client sends the request again, with its number, for as long
// as it wants to wait. Owners that leave the company are not waited for.
//
// APPLIED asks an owner, replica value of company, to answer when it has applied entry index. The answer's index is that of
// the last entry that it has applied. Length 1 in a WRITE or OUTCOME asks for an answer as soon as a majority has it.
//
// # 17. Transactions
//
// A transaction is a list of items for each company that it touches: checks of what its client has read, and changes. Either
// all checks hold and all changes are made, in all companies at one instant, or nothing happens. Item has their encoding.
//
//	CHANGE  company, data             one company: done in one entry. Conflict names the check that failed: value is its number
//
// Over several companies one of them is the home. A transaction is named by the client's CHANGE request:
//
//	PLEDGE  company, txn, value, data to all but the home, which value names: checked here and now, and kept. What is checked stays
//	                                  as it is until the home has decided, and what is changed is neither read nor changed.
//	                                  length 2 in the answer: every owner must have it before it is acknowledged
//	CHANGE  company, txn, blocks, data, index  to the home: checks, changes and decides in one entry. blocks names the other
//	                                  companies. index is any of the home's from when the transaction began: Aborted means that
//	                                  the heap was restored since, or that others gave the transaction up
//	FULFIL  company, txn              to the others: what was pledged is done. From format 6 on, length is the last key's version
//	FINISH  company, txn              to the home: all have done it
//
// A PLEDGE whose only item is a CheckKeys of size 0 locks that range of keys against new changes. From format 6 on, it is
// granted even while earlier pledges change keys in the range.
//
// From format 6 on, each entry has a work budget. A CHANGE or PLEDGE that exceeds what is left of it is answered Busy.
//
// ABORT gives a pledge up, and OUTCOME asks the home, as in section 5. A READ that meets changes which are pledged is answered
// Retry. Its data has the bytes as they are without those, and behind them each transaction (Doubt). The bytes are the answer if
// a LOOK at the home of each then finds it undecided: value 0. If one has committed, value 1, FULFIL it here, and read again. Value 2:
// it is over. Read again; if it is still in the way, it was given up, and the bytes are right.
//
//	LOOK    company, data             checks alone, without an entry. The answer's index is that of the last change to what was
//	                                  checked, or a later one
//	LOOK    company                   the transactions that have pledges there, as a READ names them
//
// A company also has keys with values. A key is up to 1024 bytes, and begins with the id of its table. Only transactions change keys:
// length in the answer to a CHANGE is the version of the key that it set last; those that it set before have the versions just below.
//
//	GET     company, data             the value of the key in data; value: its type; length: its version. Where there
//	                                  is none that is 0, and value is the newest version of all keys
//	SCAN    company, data             a CheckKeys item: rows of the keys from one on and before another, size of them at most;
//	                                  bit 0 of length: more follow. value is a ScanMode, which the other bits of length repeat: rows
//	                                  with deadlines; rows with values of at most size bytes together; or only a count (Tally)
//
// Both are answered Retry, with transactions behind the value or rows, as a READ is. size says where those begin.
//
//	REFRESH company, data, size       CheckKey items: a row for each key that has another version (RefreshRow), with its value. size:
//	                                  bytes that the rows may have, unless it is one; 0: versions are enough. The answer's value says
//	                                  how many items were looked at, and length is the newest version of all keys
//
// A key that a transaction is about to change has a row that says so. Ask for it with GET.
//
// From format 6 on, a key may have a deadline in Unix milliseconds. A SetKey sets it with a TTL or a deadline, and clears it
// otherwise. An ExtendKey gives a key that exists a new TTL and keeps its version. A TTL counts from the time that the leader
// stamps on the entry of the CHANGE or PLEDGE (Batch). A SetKey or DropKey with a version moves a key between companies.
//
//	REAP    company, data             from a leader into its log: up to 512 DropKey items. Each removes its key if the key still
//	                                  has the item's version and deadline, and no prepared transaction needs it
//
// From format 6 on, the slots of a table can move (package slots). A company answers Elsewhere to a GET, LOOK, CHANGE or PLEDGE about
// a key that it does not own: value is the company to ask, and blocks say which items belong where. With value 0, Elsewhere refuses a
// SCAN, a range lock or a change of the table's marker whose Item.Route leaves out some of the table's companies. Other checks of
// such a range are a Conflict. The value of a GET is its Item.Route. MoveKeys items end the PLEDGE of a batch. They lock their
// ranges, and FULFIL removes the keys in them that the placement record before them gives away. A CHANGE that sets a placement
// record is Aborted if it has an index of another generation of the company.
//
//	OUTBOUND company, data, value, size  data is such a PLEDGE's. The answer's data is the key that follows a batch of at most value
//	                                  keys and size bytes; it is empty if the batch can have all keys
//	OUTBOUND company, txn             the keys that txn will remove, as SetKey items; value counts them, size is their size, and length
//	                                  is the company's newest version or index. Conflict while other transactions lock some of them
//
// A read that meets an overdue key waits for its removal; a CHANGE or PLEDGE removes it first. If the key of a GET has a
// deadline, token in the reply is one more than the milliseconds left. In the reply to a SCAN, token is the leader's time if any
// key of the company has a deadline.
//
// An EditKey merges an edit into the document that a key has: package document has the rules, and the bytes of edits and reports. It is the
// one change of its CHANGE, which has no txn; checks of keys may stand beside it. The answer's data is the report, and length the version
// that the document has now. An edit that the document remembers changes nothing, whatever the checks say: the answer has the report of
// then, or no data if the document has forgotten it. Documents are changed in larger transactions, too: the client merges there, and
// sets the key. From format 6 on, the answer to an edit with low 1, or from a leader's memory, has the document's hash in the
// low 32 bits of size, and bit 32 set.
//
// A lock is a key with a TTL in the table LockTable, in company 1, and its token is the key's version. A CHANGE acquires it with a
// CheckKey for version 0 and a SetKey. With a CheckKey for the token, an ExtendKey renews it and a DropKey releases it.
//
// # 18. Receipts
//
// A change with the flag Receipt becomes a leaf of its company's tree if it succeeds. The tree is that of RFC 6962, and
// docs/reference/receipts.md has a leaf's text. low of the answer is the leaf's number, and one more; the numbers begin with 0. Index
// divided by 2^40 is the generation of the company, and each generation has a tree of its own. In the requests, token is the
// generation:
//
//	SIGN    company, token, size, index      to an owner, who signs the root of the first size leaves, as soon as it has applied entry
//	                                         index. Size 0 asks for the newest tree, of whatever generation. The answer's data is the checkpoint with
//	                                         the owner's signature, size how many leaves it is of, and index that of the last entry
//	PROVE   company, token, size, value      the answer's data: the hashes, 32 bytes each, which prove that leaf value is among the
//	                                         first size leaves; and behind them the leaf. The answer's size says where that begins
//	        length                           with length instead of value: that the first size leaves begin with the first length
//	LEAVES  company, token, value, size      the leaves from number value on and before size, as many as fit into the answer's data. Each
//	                                         is a varint with its length, and its text
//
// # 19. Changes of keys
//
// FEED asks any owner of a company what has become of its keys. What an owner has applied is committed, so nothing that is told is
// ever taken back.
//
//	FEED    company, value, size, data       value is a cursor: all that was told up to now. 0: from now on. The answer comes as soon as
//	                                         there is something, and otherwise after size milliseconds, 10000 at most. data: ids of tables,
//	                                         8 bytes each; the answer leaves out the keys of others. Without data it has all
//
// The answer's value is the next cursor, and its data has a row for each change, in the order of the log: FeedRow. epoch is that of the
// directory that the owner knows. Cursors are indexes of the log, so that of one owner is good at another one. If length is 1, the owner does
// not know any more what has changed since the cursor: read again what you watch, and go on from value. An answer without rows is
// only given after a majority has confirmed that there is nothing. An owner that nobody has asked for 15 seconds notes no changes.
//
// A FEED with length 2 is for watches on keys. The owner then also records the type, the deadline and, up to 16 KiB, the value of
// each key that is set in the tables of data. A row has them in place of an edit (FeedValue), or has nothing there if they were not
// recorded. The answer's token is the owner's clock in Unix milliseconds. An older release answers with plain rows and token 0.
//
// A namespace that mirrors one of another cluster fetches only the documents that are asked for:
//
//	SEEK    company, data                    the CheckKey items are documents that somebody watches. The leader answers, and
//	                                         asks the other cluster for them
//
// # 20. Live namespaces
//
// The leader of a company answers what is about documents of a live namespace from its memory: GET, LOOK, REFRESH, and each CHANGE of one of
// them. It does so while it holds the leader's lease, so there are never two. For all else it writes them into the log first.
//
// Changes in memory have versions, too, and those of a company's live documents are one after another. So versions are the cursors and the
// indexes of what is live: in answers to GET and REFRESH, whose token is 1 then, and in FEED with length 1, which only the leader answers. NotLeader names the one to ask.
//
//	PAGEOUT company, term, size, data        from a leader, into the log: what is in its memory, and versions for it
//
// Each row of data (FeedRow) has a document instead of an edit, and as version before the one that the log has. A row whose key is the id of a table gives all its keys new versions: a new leader begins with this, for nobody knows which ones the last one has told. The leader gets size
// versions, those behind value, up to length of the answer. The answer's data has a byte for each row: 0 it is in the log; 1 the log has
// another version, or a transaction needs the key; 2 there is no room. Then comes a row for each key with a new version, up to 512 KiB.
//
// From format 6 on, a row's index may be the length of a batch of answers that precedes the document in its data. These are the
// replies that the leader gave from memory (client, seq, low, status, text, value, length, size). If the row is written, the
// company stores them for deduplication (section 4).
//
// What a leader had not written back when it died is lost. The next one's first answer to FEED has length 1, and these last rows: whoever was
// told a later version than the one before has seen what is lost. Whoever has that very version has what there is.
//
// From format 7 on, the token of a PAGEOUT is a version up to which the log then has all changes. The company so knows which versions
// each of its last 64 leaders may have lost. An answer to FEED that starts a new cursor ends with a row without a key for each such
// range: the versions between the row's version before and its version. A document's own row takes precedence.
//
// # 21. Mapped allocations
//
// The log of a company knows who has an allocation mapped, and which parts of it are lent to programs: Mapping. A request
// that touches such a part is answered Leased, with one lease that says mapped. The leader lets it wait, and recalls the
// part from the home. docs/design/mapped-memory.md has the rules, and mapping.go the JSON.
//
//	MAP     company, address, value, data    value is the step, and data a MapStep. token, if not 0, must be the mapping's.
//	        token, length, size              length is the epoch in which the step was decided. MapSave has bytes in data,
//	                                         and their offset in size. The answer has the mapping's address, size, token,
//	                                         epoch (length) and home (value)
//	MAPS    company, value, address, size    MapsList answers with JSON, and its value is the address to go on from, or 0
//	RENEW   company, address, token, length  to the leader, with a Renewal. The answer, a Renewed, comes as soon as the epoch
//	                                         or the recalls change, and otherwise after 500 ms. Fenced: the member has to
//	                                         join again. Missing: the mapping has ended
//	MAPD    value, address                   to any node. The answer is a MapdReport, with the page at address or with the
//	                                         busiest pages
//
// From format 6 on, a mapping can have a File: the exact size, mode and owner of a POSIX shared memory object. MapCreate
// allocates an empty one, and MapChange changes it and starts a new epoch. Both have a FileChange in their MapStep.
//
// Steps from MapJoin on, and RENEW, need a node's certificate where there are certificates.
//
// # 22. Signed registers
//
// Where the setting signed_registers is true, REGTAG, REGPUT and REGGET with a term are Unsupported. Registers have their
// replicas as in section 6, 4 or 7 of them, and a quorum is 3 or 5. A client takes configurations from the directory alone.
// It has the keys of members (signers) and of writers. docs/design/signed.md explains the rules.
//
// Numbers in the following have 8 bytes, little endian. Keys and signatures are those of Ed25519, digests SHA-256.
//
//	tag          ts, 16 bytes of writer, op. Writer is the beginning of the digest of its key. Op is the epoch of the permits
//	statement    key, a byte of claim, a byte of space, the register's number, epoch, tag, 32 bytes of seal, 32 of nonce,
//	             signature. Signed is the digest of "dmalloc signed register 1\n", the cluster's id, and all before the signature
//	certificate  tag, digest of the value, the writer's key and signature, a byte that counts the permits, and of each a key
//	             and a signature. The signatures are those of statements whose epoch is the tag's op, and whose nonce is zero
//
//	claim 1  the writer gives this tag to the value whose digest is the seal
//	claim 2  a replica permits that
//	claim 3  a replica has this tag. The seal is the digest of its certificate with the value's digest behind it; zero without a value
//	claim 4  a replica has this tag or a greater one. The seal is zero
//
// Each request has the register in company and address, its epoch in term, that of the client's directory in epoch, and a
// nonce of 32 unguessable bytes at the beginning of data. The answer's data begins with a statement.
//
//	REGSHOW    size                         claim 3, then the certificate, and then a byte 1 and the value if it has at most size bytes
//	REGPERMIT  data: claim 1, and the base  claim 2. The base is claims 3 or 4 of a quorum for one tag, in this epoch; none for ts 1
//	REGSTORE   data: certificate, value     claim 4. A value has up to 1023 KiB (MaxSigned)
//
// A read asks a quorum with REGSHOW, and sends the newest value with REGSTORE until a quorum has signed its tag. A write does
// the same, asks the members (not those of next) to permit the next ts, and stores its value with exactly a quorum of permits.
// A writer has one write of a register under way, and finishes it before the next. In a new epoch a write without a certificate
// begins again under the ts that it had. Refusals are not signed: Busy asks to repeat, Stale and Missing to fetch the directory.
//
//	REGKEY     value, data                  to company 0. Data is a Writer (JSON), and value 0 lists its key, 1 takes it off the
//	                                        list, 2 shuts it out, which begins an epoch, and 3 admits it again
//	REGLIARS   value, data, size            to any node. Value 0: the answer's data lists the evidence that it keeps (JSON). 1: it
//	                                        checks and keeps the evidence in data. 2: it drops that against node size
package message
