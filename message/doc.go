// Package message defines the wire protocol between the clients and nodes of a dmalloc cluster. It has the shared types (Addr,
// NodeID, CompanyID, Block, Directory, …), the operations, the error codes and the codec, and imports no other package of the
// project.
//
// This comment is the protocol's specification, and is sufficient to write a client in another language. The heap needs sections
// 1, 2, 4, 8, 12 and 13, and registers also need section 6. If HTTP is fast enough, a program can use the same operations through
// the API that each node describes at /openapi.json. Sections 14 and later cover one feature each. They are in doc_features.go,
// doc_names.go, doc_pagers.go and doc_requests.go, which go doc shows together with this file.
//
// docs/glossary.md defines the product's terms. The specification also uses these:
//
//   - A request is logged if it goes through a Raft log, as every change of a company or of the directory does.
//   - "Format N" is the cluster's data format: the version of its files and of the rules by which it applies log entries. An
//     upgrade raises it.
//   - A session is the life of one process of a node, from its start to its end. Its number increases with every start.
//   - A step is a variant of an operation, which the field value selects.
//
// Lowercase words such as size, value, token and length are the fields of a message (section 2). Many operations give them a
// meaning of their own, and the tables of operations list the fields that each uses. Go code names those meanings with a [View].
//
// # 1. One typed message
//
// Every request, every reply and every operation in a Raft entry is a Message. Fields that an operation does not use are zero and
// take no space on the wire.
//
//	client ── request ──▶ node ── batch of messages ──▶ Raft ──▶ company (on each owner)
//	client ◀── ALIVE ──── node       (only if the request had NeedCallback; before the work starts)
//	client ◀── OK ─────── node ◀────────── result ─────────────┘
//
// The heap is divided into companies (shards, each replicated by one Raft group). A company has a window of addresses and several
// owners (replicas). One owner is the leader, which serves the company's requests. A client starts as follows:
//
//  1. It connects to any node (section 12) and generates a client ID of 128 random bits.
//  2. It sends DIRECTORY. The reply's data is a Directory in JSON: the nodes with their addresses, and the companies with their
//     owners.
//  3. It computes the company from the address: (address - 0x500000000000) / 64 GiB + 1. For MALLOC, it chooses a company.
//  4. It sends the request to one of the company's owners. A follower replies NotLeader and names the leader, which the client
//     remembers for the next request.
//
// A reply has the op OK, the request's client and seq, and a status. Status 0 means success. Any other status is a code from
// section 8, and text then has a human-readable message. A reply from a leader has the Raft term in term, and the reply to a
// logged request has the index of its entry in index.
//
// # 2. Wire format of a message
//
//	byte   version, 1
//	byte   op
//	4      bitmap of the fields present, little endian, one bit per field in the order of the table below
//	…      the fields present, in that order
//
// Integers are unsigned varints (7 bits per byte, least significant first, as in encoding/binary). A byte string is its length as
// a varint, followed by the bytes. A client ID is encoded as its 16 bytes.
//
//	bit  field     type     meaning
//	0    flags     varint   see below
//	1    client    16 bytes the client's ID: 128 random bits, new for each instance
//	2    seq       varint   the client's request number, by which retries are deduplicated: section 4
//	3    low       varint   the client has received the replies to all its requests below low
//	4    source    varint   the sending node on this hop, +1 (0 means a client)
//	5    target    varint   the receiving node on this hop, +1
//	6    final     varint   the final destination node, +1; or as the op defines
//	7    address   varint   heap address
//	8    size      varint   bytes, or as the op defines
//	9    value     varint   the operand or result of ADD and CAS, or as the op defines
//	10   data      string   up to 1 MiB (MaxData); in CHANGE, PREPARE and LOOK, 32 MiB (MaxPartBytes)
//	11   company   varint   the company to which the sender believes the address belongs, up to 64 (MaxCompany)
//	12   epoch     varint   the epoch of the sender's directory: in DIRECTORY, FREE and replies
//	13   term      varint   the sender's Raft term, in TERM and in replies; or as the op defines
//	14   index     varint   log index, in replies; or as the op defines
//	15   txn       client ID and varint: the MALLOC that spans companies
//	16   blocks    a varint count, up to 256 (MaxBlocks); then address, size, company, behind of each block as varints
//	17   status    varint   the code of a reply
//	18   text      string   a human-readable message, in replies: UTF-8, up to 4096 bytes (MaxText)
//	19   path      a varint count, up to 256 (MaxPath); then the nodes that a traced message passed through as varints
//	20   token     varint   identifies the lease under which the request is made, or a run
//	21   length    varint   the duration of a lease in milliseconds, or as the op defines
//	22   key       varint   hash of the request's idempotency key; section 4
//	23   attempt   varint   identifies one attempt under that key, up to 32 bits
//	24   age       varint   milliseconds since the request was first sent, up to 32 bits
//	25   caller    varint   for whom a node sends or logs the request; section 21
//	26   checks    a varint count, up to 131072 (MaxNameChecks); then address, tag and seen of each name
//	               check as varints, and its name as a byte string: section 23
//
//	flag  name          meaning
//	1     NeedCallback  send ALIVE before starting the work
//	2     Traced        the reply's path lists the nodes that the request passed through
//	4     PartOf        address is a backing address in a block of txn, not a user's address: section 5
//	8     Exclusive     a write lease; without the flag, a read lease. In CHANGE and PREPARE it means
//	                    Deferrable: a company that lacks the space replies Busy. The leader sets it
//	16    WriteBack     the lease holder may buffer writes: section 10
//	32    Confirm       a READ must be confirmed by a majority, even if the leader has a leader lease: section 10
//	64    AskFirst      a JOB pauses before its first write and asks for permission. In GET, SCAN and GATHER it means
//	                    Brief: if the reply's data would exceed 64 KiB, the node may omit it. Such a reply has this flag too,
//	                    and in size the data's approximate or greatest length; its other fields mean nothing
//	128   Receipt       the change must be provable later: section 18
//
// A field is present if and only if it is not zero, varints have minimal length, and nothing follows the last field. Each message
// therefore has exactly one encoding:
//
//	MESSAGE1  encode(decode(b)) == b
//	MESSAGE2  decode(encode(m)) == m
//
// A receiver checks every length against its limit before it allocates memory. It rejects another version and any unknown op,
// flag, field or code. (In Go, the error is a *FormatError. A node replies to such a request with InvalidArgument.) A node sets a
// request's source and target from the connection on which it arrived, and ignores the client's values.
//
// # 3. Wire format of a batch, the payload of one Raft entry
//
//	byte version, 1; varints origin, number, term, node+1, elapsed (ms), count; then each message as a byte string
//	byte version, 2; varint cluster format, 6 or newer; then the same
//	byte version, 3; varint cluster format, 6 or newer; varint time, not 0; then the same
//	byte version, 4; varint cluster format, 9 or newer; varint time, or 0; varint weight, 2 to 8 (MaxWeight); then the same
//
// A leader collects the requests that arrive together into a batch, and proposes it as one entry. Clients never see batches. A
// batch has one message, or up to 4 MiB (MaxBatch) and 8192 messages (MaxMessages).
//
//   - The cluster format selects the rules by which the entry is applied. Version 1 selects the rules of formats 3 to 5.
//   - The weight multiplies the limits of a company that takes the data of others on its hosts. It is 1 in versions 1 to 3.
//   - Origin and number let the proposer recognize its own batch.
//   - Node is the proposer, and term is the term in which it was the leader.
//   - Elapsed is the time since the same leader's previous batch. It drives the company's clock, which advances only through the
//     log, and is therefore the same on all owners.
//
// In a batch, the epoch of a message is 0, except that a CHANGE, PREPARE, BATCH or PAGEOUT has the proposer's
// Directory.VersionFloor there.
//
// Time is the proposer's wall clock in Unix milliseconds, by which keys expire (section 17). A leader records it only if a
// message has a TTL or a key may be overdue.
//
// # 4. Exactly once
//
// The pair (client, seq) identifies a request permanently. A client numbers its mutating requests from 1. In each, it sets low to
// the smallest number whose reply is still outstanding. The mutating requests are MALLOC, FREE, WRITE, CAS, ADD, LEASE, RELEASE,
// all of section 5, and REGCHANGE, REGKEY, JOBADD, JOBDROP, TABLEADD, TABLEDROP, RECOVER and NAME. The others need no number.
//
// To retry a request, a client sends it unchanged to any owner of the same company.
//
// A company stores the reply to each request that it has applied, including refusals, until the client's low has passed the
// request's number. It answers a duplicate with the stored reply. It does not store Retry, Leased, Fenced or Busy, because the
// request then had no effect and may succeed later.
//
//	what the client sees                  what it does
//	no reply, or a broken connection      resends the same number, to this owner or another
//	Retry                                 the same, because the node does not know the outcome
//	TooOld                                gives up: seq is below low, or the reply may have been evicted (see below)
//	Busy, and seq is 65536 or more        first waits for the replies to older requests
//	above low
//
// docs/design/latency.md says how long the Go client waits for one owner before it tries another.
//
// A company forgets a client that has been inactive for 15 minutes of the company's clock (ClientExpiry). It retains 65536
// clients and about a million replies. Beyond that, it evicts the least recently active client first. A request without a client
// ID is applied every time it arrives.
//
// A company or the directory replies TooOld to a request whose reply it may have evicted, provided that the
// request has one of the following fields (see Attempt). Without them, a retry looks like a new request, and is applied again.
//
//   - Age: the time since the request was first sent. A client sets it in every copy that follows one which may have been applied.
//     The request is refused if it is at least as old as the newest evicted reply, less one second for its time in transit. A
//     request that changes keys other than locks, or decides a transaction, is also refused if it is at least as old as the
//     company's last recovery.
//   - Key and attempt, in a request with an idempotency key. An evicted reply leaves a tombstone, a small record of both fields, for
//     15 minutes. The tombstone refuses other attempts with that key. Beyond 262144 tombstones, those of requests that state their
//     age are dropped first, and then the oldest of the caller that has the most. A node supplies both fields if a client sends
//     neither, and low is 1.
//
// A request that is not logged may also carry a client and seq, if Message.Repeatable is true for it. Copies that arrive while
// the node is still executing it share that execution and its reply.
//
// The directory also deduplicates requests. It stores every reply except Busy and Stale for 15 minutes of its
// clock, regardless of low, up to the newest 65536 replies and 32 MiB. If a request has a token, the reply repeats the token and
// the data of the request that was applied.
//
// RECORD lets a client store a reply of its own choice in the directory, so that a retry finds it. It changes nothing else. If a
// reply is already stored under its client and seq, RECORD returns that one. Otherwise value selects a step:
//
//	0  RecordQuery    store nothing, and reply with length 1
//	1  RecordResult   store data as a success
//	2  RecordRefusal  store a refusal, with the code in size and the text in data
//	3  RecordTable    store the current definition of the table named in data, as JSON (no data if the table does not exist)
//	4  RecordLookup   store data as a success that describes the company in size, at the generation in length
//
// The replies of steps 3 and 4 turn into TooOld once a company that they describe has been restored or recovered.
//
// Restoring a snapshot can invalidate what a client has looked up. A request about keys or addresses, a DROP, a MALLOC or a RESERVE
// may therefore have a fence in term (Directory.Fence): a number that identifies the last restore that the client knew of when
// it planned the request. After a later restore, the node replies Stale, and the client checks its plan against the new
// directory. With or without a fence, the node replies Missing for a table or a type that a restore has removed.
//
// # 5. Allocation over several companies
//
// An allocation spans companies if no single company can hold it, or if it would nearly fill one. The client creates it with
// two-phase commit. The company of the first block, called the home, records the decision, and the other companies are
// participants. The block that a participant stores is called a part. To allocate, the client sends RESERVE, COMMIT and CONFIRM,
// and to free, it sends FREE, DROP and FINISH. OUTCOME and ABORT clean up after an allocation that was not completed.
//
//	RESERVE  to each participant: prepare; reserves an extent for the transaction, and names its home
//	COMMIT   to the home, with the block list: the commit point, from which the allocation exists
//	CONFIRM  to each participant: the reservation becomes a part of the allocation
//	OUTCOME  to the home, from an owner with an unconfirmed reservation: reports a commit, or else aborts the
//	         transaction, so that a late COMMIT is refused
//	ABORT    to each participant: releases a reservation
//	FREE     to the home: the allocation ceases to exist; the reply lists its parts
//	DROP     to each participant: releases a part
//	FINISH   to the home: all parts are released, so the addresses may be reused
//
// Txn is the client's ID and the number that the MALLOC would have had. All of these requests except FREE have txn. Their other
// fields are:
//
//	          request                                             reply
//	RESERVE   size; value: the home company                       address of the extent
//	COMMIT    total size; value: size of the home's block;        address of the allocation; blocks: all its blocks
//	          blocks: each participant's size and company, and
//	          in behind the address that RESERVE returned
//	CONFIRM   address of the allocation                           address, size of the part
//	OUTCOME                                                       if it was committed, value 1 and COMMIT's whole reply
//	FREE      address of the allocation                           txn and blocks, of which the first is the home's
//	FINISH    address of the allocation
//
// All blocks except the last consist of whole pages of 4096 bytes, and no company has two blocks.
//
// The user sees one contiguous range of addresses, but a participant stores its part in its own window. Each block therefore has
// two addresses: address, which the user sees, and behind, the backing address at which its company stores it.
//
// The home replies Elsewhere to a READ or WRITE of bytes that it does not store. In that reply, address and size describe the
// allocation, txn is its transaction, and blocks say where its bytes are stored. The client finds the block that contains its
// address, and sends the request to that block's company with the flag PartOf, that txn, and the address behind + (address - the
// block's address). A request may touch only one block. If the reply is NotAllocated, the block list is outdated, and the home
// has a newer one.
//
// # 6. Registers
//
// A register is replicated by quorums, without a leader. It is identified by its space (in company: 0 for users, 1 for job
// modules) and its number (in address).
//
// Each written value has a tag, which orders the writes: by ts (a counter), then by writer, then by op (the writer's number for
// the operation). Ts 0 means that the register was never written. A message carries ts in value, and writer and op in txn.
//
// The configuration (Registers) lists the members, the nodes that store registers, and has an epoch. In each request, term is the
// epoch of the configuration from which the sender chose the replicas, and index is the incarnation of the intended replica.
//
//	REGTAG     returns the replica's tag
//	REGGET     returns the tag, the value's size in size and, if that does not exceed the request's size, the value in data
//	REGPUT     data with a tag: stored if the tag is greater than the replica's, and acknowledged in either case
//	REGCONF    data is a configuration (Registers, JSON), or empty. The reply has the replica's configuration. The replica
//	           adopts a newer one from a node; if it comes from a client, the replica asks the directory
//	REGLIST    returns the replica's registers from (company, address) on, at most value and at most 4096, as JSON
//	REGDIGEST  returns one checksum of tags per shard, each 8 bytes little endian; for nodes only
//
// A write asks a quorum for the tag, and then sends REGPUT until a quorum has acknowledged it. In the new tag, ts is the largest
// ts seen plus 1, writer is 16 random bytes that identify the client instance, and op is a number that the client never reuses.
//
// A read sends REGGET to a quorum. If all tags are equal, it returns the value. Otherwise it first writes back the largest tag
// and its value with REGPUT, until a quorum has them.
//
// From format 10 on, a restore erases a user's register by writing the value registers.Tombstone. A client reports that value as
// NotWritten, and REGLIST marks its row with "erased":true.
//
// From format 10 on, writes of users' plain registers also yield to a restore:
//
//   - A REGGET or REGLIST with a directory epoch in token pauses writes on its replica, until the replica's directory has a later
//     epoch. The replica still stores a REGPUT, but sets token in its reply. A writer does not count that reply, and asks again.
//   - The replies to REGTAG, REGGET and REGPUT have the directory's register_floor in length. A writer chooses a greater ts. If a
//     reply to its REGPUT has a floor of at least its ts, a restore has overtaken the write, which starts again or fails.
//
// A quorum is more than half of all replicas, including dead ones. While the registers move to other members, the configuration
// lists those in its field next. An operation then needs a quorum of the old replicas and a quorum of the new ones.
//
// A replica serves REGTAG, REGGET and REGPUT only if term is its own epoch and index is its own incarnation. Otherwise it replies
// Stale, with its own configuration in data if that is newer. The client then restarts the operation with that configuration, and
// keeps its tag if it has already chosen one. Stale without data means that the replica is behind or has another incarnation, and
// the client sends it REGCONF. A replica acknowledges and returns only what is on its disk.
//
// The registers are hashed into 1024 shards, and those of one shard have the same replicas. The replicas of a register are
// computed from the configuration, in wrapping 64-bit arithmetic:
//
//	mix(x)      x += 0x9e3779b97f4a7c15
//	            x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
//	            x = (x ^ x>>27) * 0x94d049bb133111eb
//	            x ^ x>>31
//	shard       mix(number ^ space * 0x9e3779b97f4a7c15) >> 54
//	replicas    the members with the greatest mix(mix(shard) ^ mix(node)), as many as the configuration's replicas
//
// If the configuration has sites (the zone and host of each node), the replicas are spread over them. They are picked one by one:
// each is the first member in the order above that shares a zone, and then a host, with the fewest of those already picked. Unless
// two members both have a zone, their hosts count as their zones. For the members in next, next_layout overrides replicas and sites.
//
// A client that follows sites and next_layout sets length to 1 in its requests. If a client that does not would choose the wrong
// replicas, the node runs the operation on the right ones, or refuses it.
//
// REGGET with term 0 returns whatever the replica has, and must not count toward a quorum. In REGGET and STATS, seq and low
// report how many reads the client has completed in one round and in two rounds since its last report. The node adds them to its
// counters.
//
// MEMBER asks the leader of company whether replica value is in its current Raft configuration. The reply's data is true or false
// (JSON). A node deletes a replica only if the directory does not list it and its company replies false.
//
// # 7. Sums
//
// VERIFY lets a client compare the replicas of a company. It asks an owner of company for the Merkle hashes (Sums, JSON) of its
// state after the first entry whose index is at least index. All owners that had not yet applied that entry when they were asked
// therefore hash the same state. If no such entry arrives within value milliseconds, the owner hashes its current state.
//
// To locate a difference, the client asks for more detail. Size 1 also requests the hash of each part, a group of pages. Size 2+k
// requests the hashes of the pages of part k. Index must then be that of an earlier reply, whose hashes the owner retains until
// the next one.
//
// From format 10 on, the owners also compare themselves, by fingerprints of 64 bits that are never 0. FINGERPRINT with size 0
// asks replica value of company for its fingerprint at entry index. Token is the sender's own, or 0 if that is not ready. The
// reply has the fingerprint in token, or 0 if the sender should ask again, and the replica's applied index in index. Its size
// is 1 if the replica has reloaded its files since it last agreed. Its length is 1 if the replica has loaded a Raft snapshot
// from node value since then. A replica that has passed the entry without taking a fingerprint replies Stale.
//
// FINGERPRINT with size 1 asks the leader to log a COMPARE, unless its log has one after entry index. That entry changes
// nothing, and every owner takes a fingerprint after it.
//
// # 8. Codes
//
// A Code is a number whose meaning never changes. docs/reference/errors.md says for each code what it means, whether anything was
// changed, and what to do. The client handles the following codes itself, and retries with the same request number:
//
//	12  NotLeader    nothing was done; ask node final or, if that is not set, another owner
//	13  Stale        nothing was done; the node does not own the company, so fetch DIRECTORY again. Registers: section 6
//	14  Retry        the node does not know the outcome; resend the request. With an index, the outcome is known: section 16
//	16  Elsewhere    nothing was done; follow the redirect in blocks: section 5
//	17  Leased       nothing was done; the request conflicts with the leases in data (JSON). Resend it
//	18  Busy         nothing was done; a queue is full. Resend the request after a short delay. Size 1: the node is
//	                 overloaded, so have fewer requests in flight
//	9   Unavailable  nothing was done; the node cannot serve it now. Ask another owner, or retry after a short delay
//
// All other codes are final:
//
//	0  Done             6  NoSuchNode     15  TooOld      23  Forbidden    27  Broken
//	1  InvalidArgument  7  AlreadyDead    19  Internal    24  NotWritten   28  Fenced
//	2  NotAllocated     8  AlreadyAlive   20  Corrupt     25  NoSuchJob    29  Taken
//	3  AlreadyFree     10  Timeout        21  Canceled    26  JobFailed
//	4  OutOfMemory     11  Unsupported    22  Aborted     32  Lost         33  InUse
//	5  OutOfBounds     30  Missing        31  Conflict    34  Rejected     35  PagerUnavailable
//
// # 9. Node status
//
// STATUS, STATS, ELECTIONS, DIRECTORY, SQL and LOG return JSON in data. GOROUTINES, METRICS and JOURNAL return text, truncated at
// 1 MiB. Each node serves these from its own state, even if all other nodes are down. While a node is still opening its files, it
// serves GOROUTINES, JOURNAL and TRACE, and replies Unavailable to everything else. A node that is founding a new cluster also
// serves PEER.
//
// In the reply to TEST, index is the number of milliseconds by which slow disks or round trips may delay a write. If a company
// is under the injected fault `raft hold`, token is its ID plus 1.
//
// SQL and VERIFY with a token other than 0 have no time limit. Until the result is ready, the node replies within 250 ms without
// data, and the client sends the same request again. In such a reply, value changes while the work advances, text describes it,
// and index is that of the state that VERIFY has captured, or 0. Length 1 cancels the work, and so do 10 s without a request.
//
// In DIRECTORY, epoch is the epoch of the client's copy. If the node's copy has the same epoch, the reply has no data. Value 1
// requests a linearizable read, which only the leader of company 0 serves. In other replies, token is the sum of the companies'
// generations, and length says for how many nanoseconds, at least, they have been in force; both may be 0. A client needs the
// following fields of the JSON, in which the first company is company 0:
//
//	{"epoch":4,
//	 "nodes":[{"id":0,"address":"10.0.0.2:7000"}, …],                            "gone":true: it has left
//	 "companies":[{"id":0,…}, {"id":1,"owners":[{"node":0}, …]}, …],             the first owner is usually the leader
//	 "registers":{"epoch":1,"replicas":3,"members":[{"node":0,"incarnation":0}, …]}}
//
// The types of this package define all fields of all JSON replies. An address in JSON is a string, such as "0x500000001000".
//
// # 10. Leases
//
// A lease is a node's right to cache pages for a limited time. docs/design/leases.md explains leases and their timing rules. A
// client asks a node to become the holder, and that node asks the company's leader. LEASE and RELEASE therefore have two forms,
// and only the second names the holder (final) and its session (value).
//
//	from a client to the node that is to hold the lease
//	LEASE    company, address, size (0 means the rest of the block), length, the flag Exclusive. The reply's data is the
//	         lease as JSON; its token identifies the lease, and its address and size are extended to whole pages
//	RELEASE  company, address: releases the lease on that page
//	SYNC     company, address, size: writes back the buffered writes in that range, or all of them if size is 0. The
//	         reply's value is the number of bytes written back
//
//	from the holder to the leader
//	LEASE    as above, with final, value and, if writes may be buffered, the flag WriteBack
//	RELEASE  ends the lease with token or, without a token, all leases of node final in its sessions up to value
//
//	from the leader
//	REVOKE   to the holder: release the lease with token
//	EXPIRE   to the log: the lease with token has expired
//
//	LEASES   to the leader, from anyone: at most value leases of company, ordered by address and token. If more
//	         follow, the reply's value and token are the address and token from which to continue
//
// RELEASE and EXPIRE succeed for a lease that has already ended. LEASE and EXPIRE carry the term of the leader that made the
// decision, and are refused if a newer term has begun.
//
// A WRITE, CAS, ADD or FREE with a token is applied only if that lease is still valid, is exclusive, and covers all pages that
// the operation touches. Otherwise the reply is Fenced. One without a token that conflicts with a lease has no effect, and the
// reply is Leased. That reply's address and size are the requested pages, and its data lists the leases (JSON). The leader sends
// REVOKE to their holders, and the client retries.
//
// A client may send READ, WRITE, CAS and ADD within its lease to the holder. If the holder cannot serve the request, the client
// sends it to the leader with the same number. In a cluster with write-back, the holder may buffer (absorb) a WRITE and write it
// back later. The company does not know of a buffered write, so the following rules keep a retry from applying it twice:
//
//   - A WRITE that may be buffered has the flag WriteBack, and its value is the holder's session, from the lease's JSON. The
//     reply has the flag if the write was buffered.
//   - Another session of that node refuses the write as Fenced. A refusal by the same session has the session in value, which
//     means that it has recorded the write's number and will not buffer any copy of it. The client may turn to the leader only
//     after such a refusal, or if it has not sent any copy yet. Otherwise only the holder's reply counts, and without one the
//     outcome is unknown.
//   - A READ that is meant for the holder has the flag WriteBack. A READ without it, which reaches that node because it is also
//     the leader, sees only what is in the log. A READ with the token of a write-back lease is the holder's own.
//   - The reply to RELEASE or SYNC is Fenced if buffered writes were lost, and its blocks list them. In such a reply to RELEASE,
//     token identifies the released lease. If there is no token, the node had no lease there.
//
// The leader serves a READ with the flag Confirm only after a majority has confirmed its leadership. It does not rely on its
// leader lease for such a read.
//
// # 11. Runs
//
// A run is a set of small blocks of equal size that a company preallocates for a node. The node then hands them out in order,
// without a Raft entry for each, and reports later how many it has allocated. The blocks are numbered from 0, so one number says
// which are allocated. docs/design/preallocation.md explains runs and their rules. Two operations are for the clients of that node:
//
//	TAKE    allocates size bytes. The reply is like MALLOC's, or Busy if the node has no preallocated block: then use MALLOC
//	TELL    makes the node report its allocations to the companies: those from the run that contains address, or from all
//	        runs if address is 0
//
// The node (final, in its session value) sends the other operations to the company's leader:
//
//	RUN     preallocates length blocks of size bytes. The reply's blocks are their location, as extents of whole blocks in
//	        allocation order. Its token identifies the run, size is the number of blocks, and length is the index below
//	        which the node may allocate
//	CLAIM   reports that the blocks of run token below index size are allocated, and asks to allocate those below index
//	        length. Index numbers the CLAIMs of a run; one that arrives after a later one has no effect
//	SETTLE  ends run token, of which size blocks are allocated. Without a token, it ends all runs of the node in its
//	        sessions up to value. If length is 1, blocks has a row for each run of session value that has allocations, with
//	        the run's number in address and the number of allocated blocks in size. In all other runs, every block that
//	        may have been allocated stays allocated. Afterward, nothing is preallocated for those sessions
//	FREE    with a value, comes from node final in that session, which has so far allocated size blocks of run length
//
// # 12. Connections and frames
//
// A node accepts messages and Raft traffic on one TCP port. Everything is sent in frames, whose integers are little endian:
//
//	u32  length of the rest
//	u8   kind: 1 hello, 2 refuse, 3 request, 4 alive, 5 answer, 6 failed; 7 to 10 are for nodes
//	u8   hops: how many nodes relayed the frame; 0 in what a client sends
//	u32  source node, 0xffffffff for a client
//	u32  destination node, 0xffffffff for a client
//	u64  id, which the client chooses and the reply repeats
//	…    payload
//	u32  for each hop, the node that relayed the frame
//
// A client must first send a hello, within 3 s. It has id 0, the destination 0xffffffff, and this payload:
//
//	4 bytes "DMAL"; u8 version, 1; u8 class, 0; u64 cluster, 0; u64 incarnation, 0
//
// The node replies with its own hello, whose source is the node's ID and whose cluster is the cluster's ID. Alternatively, it
// sends a refuse frame (u8 code, then the reason as text) and closes the connection. In a cluster with certificates, the whole
// connection uses TLS 1.3, and the client presents a certificate from the cluster's certificate authority.
//
// In a cluster with tokens and no certificates, a node replies in this way only to its own Unix user on its own machine. To any
// other client, it sends a refuse frame whose id is not 0. That id is a challenge, and package internal/transport/auth explains
// how to answer it. What that package calls the binding is the client's hello frame. After a correct answer, the node sends its
// hello.
//
// If bit 7 of the class in a node's hello is set, a u32 length and that many bytes follow the frame. This happens only for a hello
// to destination 0xffffffff from the node's own Unix user, and a client may skip those bytes.
//
// A client whose hello has incarnation 1 gets the challenge even if it runs as the node's Unix user, so that its token's role
// applies. If its token is refused, that user still receives the node's hello.
//
// A token or certificate may have the role read-only or read-write. The reply to a request that needs a higher role
// ([Message.Needs]) is Forbidden. Some reads need requests that normally change data, so a node restricts those for a read-only
// client:
//
//   - It serves the client's logged requests under aliases of its client and txn, so the client can end only its own transactions.
//   - It does not trust the value in the client's REGPUT. It stores the value of a replica whose tag is at least the request's,
//     and replies Conflict if it finds none. The client then restarts the read.
//
// The hello of a Raft or bulk connection between nodes has the cluster's format in its version byte.
// A program that lacks that format refuses the hello, so it never receives an entry that it cannot apply.
//
// After the hello, the client sends request frames, whose payload is an encoded message. It may pipeline requests, and replies
// arrive in any order. For a request with the flag NeedCallback, the node first sends an alive frame. While a frame from the
// client takes more than 30 ms to arrive, the node also sends alive frames with ID 0, which belong to no request.
//
// The client may connect to each node that it needs, or send everything over one connection. A node forwards frames that have
// another destination, up to 4096 requests per client at a time. If it cannot forward one, it sends a failed frame: u8 code, u8 1
// if the request may have arrived or 0 if it certainly did not, and the reason as text.
//
// A client that needs no challenge states the newest data format that it supports as the incarnation of its hello. To any other,
// the node sends one request, FORMAT with the field caller, and until the reply serves only a TEST with ID 0. A client from before
// format 9 cannot decode that field, and replies InvalidArgument. The node then refuses all its requests as Unsupported.
//
// The protocol grows only by additions, so that the clients of the previous release need no code of their own on a node. A number
// never changes its meaning, and a node sends a new field or code only in reply to a request that shows that the client knows it.
//
// A node closes a connection if it receives anything other than a frame, or if the client reads nothing of its replies for 10 s.
// It accepts 4096 connections. Package transport describes the rest: connection classes, relaying and Raft's frames.
//
// # 13. Operations
//
// The number of an operation never changes. A client may send the following operations. The columns are the number, the name, the
// request's fields and the reply's fields.
//
//	 3  TEST         data, value, size             the same. With size 1, length is 1 if the node is shutting down
//	 4  MALLOC       company, size, length         address, size, blocks. OutOfMemory: value is the largest size that
//	                                               fits. Length: section 16. With the setting "packed", a successful
//	                                               reply has hints, as do those to RESERVE and to a BATCH of MALLOC: length
//	                                               is the free space, and epoch that of the last WIDEN or a later one.
//	                                               These three requests may have one block. The company
//	                                               then only stores the reply Elsewhere, with that block's address
//	 5  FREE         company, address              size. If it spans companies: txn and blocks, see section 5.
//	                                               Data: the name that the allocation must have
//	 6  WRITE        company, address, size, data  address, size. Size is the length of data: 1 byte to 1 MiB
//	 7  READ         company, address, size        address, size, data. 1 byte to 1 MiB. With value, it is a catch-up read
//	                                               (CatchUpRequest, format 10), whose reply has up to 5 MiB of data
//	30  CAS          company, address, size: the   value: the old number; size: 1 if it was replaced. The number is the 8
//	                 expected number, value: the   bytes at address, little endian. Address must be a multiple of 8
//	                 new number
//	31  ADD          company, address, value       value: the old number. Adds to such a number, with wraparound
//	 8  DUMP         company, address              address, size, blocks, length of the allocation that contains the address
//	 9  TABLE        company, address, value       data: the allocations from address on, at most value and at most
//	                                               1000 (JSON); value: the address from which to continue, or 0.
//	                                               A block in the request is returned with size: the number of extents here
//	                                               whose home is the block's company.
//	                                               With size 1, a row also has its name and the sizes of the holes next to
//	                                               it
//	14  LEADER       company, value                transfers the leadership to node value
//	15  WHOISLEADER  company                       op 16 LEADER_OK with final, term, and value: the ms without a leader
//	                                               before this one; or op 17 LEADER_AGAIN if the leader is unknown, with
//	                                               term: the highest that the node has seen, or 0
//	32  DIRECTORY    epoch, value                  epoch, token, length, data: section 9
//	33  STATUS, 34 STATS                           data (JSON)
//	37  ELECTIONS    value                         data (JSON): the leaders that the node saw; value 1: also the campaigns
//	35  SQL          data: a read-only query       data (JSON): rows of this node's page table
//	36  LOG          company, value                data (JSON): the last value operations, at most 10000; size 1: of
//	                                               all companies; length 1: with tables, keys and times; length 2: the
//	                                               replica's Raft state and the log entries that data selects instead
//	58  GOROUTINES, 59 METRICS, 60 JOURNAL         data (text)
//	137 TRACE        data: a cursor (JSON)         data (JSON): the next cursor, and the events that the node has recorded.
//	                                               It records for 5 s after each request. The JSON may change between releases
//	144 STEP         company, data (JSON)          data (JSON): the state of a replica under the fault `raft hold`, after the
//	                                               step that data describes. The JSON may change between releases
//	61  VERIFY       company, index, size, value   section 7
//	85  PULSE        value, size                   value, data (JSON): section 14
//	86  SPACE        company, value                data (Layout, JSON): how full the company's window is. A node spends at
//	                                               most 1% of its time on this, and repeats its last reply in between.
//	                                               With value 1, data (JSON) has the replica's blocks and free ranges
//	                                               instead, in a form that may change between releases.
//	                                               With value 2, address and size, the replica replies as to a TABLE with
//	                                               size 1 for at most size rows, from its own copy, which may be out of date
//	47  REGCHANGE    data, size                    to company 0. Data lists the nodes that are to store registers (JSON);
//	                                               size is the register epoch that the user has seen, or 0
//	136 REGRECOVER   data, value                   to company 0. Like REGCHANGE, but the move does not wait for the members
//	                                               that data omits; value is the register epoch: docs/design/recovery.md
//	50  JOB          data, value                   data is a JobRequest, and the reply's data a JobResult (JSON); value is
//	                                               how many milliseconds the client waits. In an error reply, value 1 means
//	                                               that the job did not start. Value 2 means that the node is stopping or
//	                                               has stalled, and the job has written nothing, so another node can run
//	                                               it. With AskFirst, the job pauses before its first write, and the reply
//	                                               has AskFirst, a token, and the job's node in final. A JOB with that
//	                                               token, sent to that node, resumes the job and returns its result
//	52  JOBADD, 53 JOBDROP       data              to company 0. Data: the module (Job, JSON), or its name
//	73  RECOVER      data                          to company 0. Data: a Move (JSON). Restarts a company from a survivor:
//	                                               docs/design/recovery.md
//	80  NAME             data, value               to company 0. Data: a name and its address (Name, JSON); value 1:
//	                                               remove the name, if it has that address or the address is 0
//	104 TABLEADD, 105 TABLEDROP  data              to company 0. Data: the table (Table, JSON); a drop needs only name and id.
//	                                               "companies": 1 asks for a packed table (PackTable).
//	                                               -1 asks for one that is packed by hosts (PackTableByHosts).
//	                                               The node sets the length of a drop to its version floor
//	128 TABLEMOVE        data, value               to company 0. Data: a move of slots (TableMove, JSON); value 0 begins it,
//	                                               1 ends it, 2 cancels it. A move with "after" begins only if no other
//	                                               move has begun since it was planned
//	141 REPLICAS         value, size, data         to company 0. Companies get value replicas, and registers size
//	94  MASTER           value, size               to company 0. Node value becomes the preferred leader of all companies that
//	                                               it owns; size 1 clears the preference
//	81  UPGRADE          value                     to company 0. Raises the cluster format to value. If the cluster has a
//	                                               launcher, send RAISE instead
//	125 FORMAT           value                     value 0, to any node: the reply's value is the newest format that its
//	                                               program supports. Otherwise, to company 0: Unsupported if a member's
//	                                               program may not support format value. It changes nothing. A success
//	                                               counts only if the reply's value is at least that format
//	126 PEER             data                      to any node, even one that has no cluster yet: the reply's data is a
//	                                               report (package founding) as JSON. A node sends the addresses that it
//	                                               knows as data, a JSON array of Node; a client's data is ignored
//	127 REAP             data                      from a leader into its company's log: remove expired keys (section 17)
//	140 COMPACT          data                      from a leader into its company's log: close the gaps between values (section 17)
//	129 PIN              company, token, value     open, read or close a point-in-time view of a range of keys: see PinOpen
//	130 OUTBOUND         company, data or txn      plan or read a batch of keys that leaves the company (section 17)
//
// Other sections describe these operations:
//
//	leases       10 LEASE, 11 RELEASE, 63 SYNC, 64 LEASES: section 10
//	runs         78 TAKE, 79 TELL: section 11
//	registers    41 REGTAG, 42 REGGET, 43 REGPUT, 44 REGCONF, 45 REGLIST: section 6
//	snapshots    13 SNAP, 87 KEPT, 88 FETCH, 89 STORE, 90 KEEP, 91 FORGET, 92 RESTORE, 93 SCHEDULE, 96 CHECK: section 15
//	transactions 98 CHANGE, 99 PREPARE, 100 COMMITPREPARED, 101 LOOK, 102 GET, 103 SCAN, 110 REFRESH: section 17
//	receipts     106 SIGN, 107 PROVE, 108 LEAVES: section 18
//	changes      109 FEED, 112 SEEK: section 19
//	pagers       131 PAGER: section 24
//	batches      132 BATCH, 133 GATHER: section 25
//	signatures   117 REGSHOW, 118 REGPERMIT, 119 REGSTORE, 120 REGKEY, 121 REGLIARS: section 22
//	retries      122 RECORD: section 4
//	names        124 TAGS, 134 NAMES, and names in MALLOC, COMMIT and NAME: section 23
//	mappings     113 MAP, 114 MAPS, 115 RENEW, 116 MAPD, 145 SPARSE: section 21
//	transactions 22 RESERVE, 23 COMMIT, 24 CONFIRM, 25 ABORT, 26 OUTCOME, 27 DROP, 28 FINISH: section 5
//
// The launcher executes the following operations, called orders, because it controls the nodes' processes. Value is the target
// node, and launcher.go defines the JSON in data. Token is the number of the intended cluster, or 0. A client sends an order to any
// node, which forwards it. The client numbers all orders as in section 4, including queries, and the launcher executes each
// number once, by whichever route it arrives. A reply with value 1 comes from the launcher. Any other reply comes from a node
// that could not forward the order, and the client then tries the next node.
//
// Without a launcher, a node replies in its place, also with value 1. It executes NODEREMOVE and RAISE, and with --drills also
// FAULT, HEAL and FAULTS, and refuses the other orders. A node that cannot tell whether there is a launcher does so only if
// length is 1, which the client sets after it has tried all nodes. Only nodes send FAULT and HEAL with a size (launcher.go).
//
//	18  DIE, 19 REVIVE, 20 PAUSE, 21 RESUME        REVIVE: size 1 requests an empty disk; data may request a delay.
//	                                               DIE: size 1 also kills the node's mapd, 2 is a power failure, 3 both;
//	                                               size 2 with value 1024 applies to all nodes, and restarts them.
//	                                               PAUSE: size 1 also pauses the node's mapd
//	54  FAULT, 55 HEAL, 56 FAULTS, 57 CORRUPT      inject, heal and list lasting faults; flip a bit in a running node's
//	                                               memory, or bits in a dead node's files (the reply is Damage, JSON).
//	                                               FAULTS with size 1 returns the state of all processes
//	71  NODEADD, 72 NODEREMOVE                     add a node; drain and remove a node. NODEREMOVE replies with its progress
//	                                               (Removal, JSON). Size 1 polls a removal that has begun, and also
//	                                               succeeds if the node has left meanwhile
//	82  RAISE                                      UPGRADE to the newest format that the launcher supports
//	83  CHRONICLE, 84 ANNOUNCE                     the reply's data (Chronicle, JSON) has at most 256 events about nodes and
//	                                               links; data may say where to start, and how long to wait for a new
//	                                               event. ANNOUNCE appends the text in data: 1 to 200 bytes
//	97  MONKEY                                     inject and heal random node and link faults, as data (MonkeyRequest,
//	                                               JSON) says. The reply's data (Monkey, JSON) reports what was done
//
// Only nodes send the remaining operations, to each other or to their logs:
//
//	1 OK, 2 ALIVE, 12 REVOKE, 29 TERM, 38 BOOT, 39 REPLACE, 40 RETIRE, 46 REGDIGEST, 48 REGDONE, 49 GOSSIP, 51 JOBRUN,
//	62 EXPIRE, 65 CAPACITY, 66 ADMIT, 67 DISMISS, 68 GONE, 69 MOVE, 70 FOUND, 74 MEMBER, 75 RUN, 76 CLAIM, 77 SETTLE, 95 APPLIED, 111 PAGEOUT,
//	123 TAG, 135 RESOURCES, 138 WIDEN, 139 NEEDS, 142 REGLAYOUT, 143 REGUSE, 146 COMPARE, 147 FINGERPRINT
//
// In BOOT and ADMIT, value is the newest format that the sender's program supports. A program that supports at most format 5
// sends 0. The request is refused if the program does not support the cluster's format.
//
// Statistics and error texts show PREPARE and COMMITPREPARED under their former names, 99 PLEDGE and 100 FULFIL.
//
// A node treats 0 NONE like TEST.
package message
