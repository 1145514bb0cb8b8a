// Package message says what clients and the nodes of a dmalloc cluster say to each other. It holds the nouns (Addr,
// NodeID, CompanyID, Block, Directory, …), the operations, the codes of errors and the one codec, and imports
// nothing of the project.
//
// This comment is the protocol's specification. A client in another language can be written from it alone: sections
// 1, 2, 4, 8, 12 and 13 are what it needs for the heap, section 6 adds registers. A program for which HTTP is fast
// enough finds the same operations there, at /openapi.json of each node. Sections from 14 on, one for each further
// feature, are in doc_features.go and doc_names.go; go doc shows all three files as one text.
//
// # 1. One typed message
//
// A request, its answer and each operation of a Raft entry are a Message. Fields that an operation does not use are
// zero and cost nothing on the wire.
//
//	client ── request ──▶ node ── batch of messages ──▶ Raft ──▶ company (on each owner)
//	client ◀── ALIVE ──── node       (only if the request had NeedCallback; before the work starts)
//	client ◀── OK ─────── node ◀────────── result ─────────────┘
//
// The heap is cut into companies. Each has a window of addresses, some nodes that own it, and one of these leads.
// The leader answers what concerns the company. A client begins like this:
//
//  1. It connects to any node (section 12) and draws a client id of 128 random bits.
//  2. It asks for DIRECTORY. The answer's data is the JSON of a Directory: nodes with their addresses, companies
//     with their owners.
//  3. It finds the company by the address: (address - 0x500000000000) / 64 GiB + 1. For MALLOC it chooses one.
//  4. It sends the request to one of the company's owners. An owner that does not lead answers NotLeader and names
//     the leader; the client remembers it for the next request.
//
// The answer has the op OK, the client and seq of the request, and a status. Status 0 is success, any other is a
// code of section 8, with words for a person in text. An answer from a leader has its Raft term in term, and one
// from the log has the index of the entry in index.
//
// # 2. Wire format of a message
//
//	byte   version, 1
//	byte   op
//	4      bitmap of the fields present, little endian, one bit a field in the order of the table below
//	…      the fields present, in that order
//
// Integers are unsigned varints (7 bits a byte, the low ones first, as in encoding/binary). A byte string is a
// varint with its length, and the bytes. A client id is its 16 bytes.
//
//	bit  field     type     meaning
//	0    flags     varint   see below
//	1    client    16 bytes the client's id: 128 random bits, new for each instance
//	2    seq       varint   the client's request number, which makes a retry harmless: section 4
//	3    low       varint   the client has the answers of all its requests below low
//	4    source    varint   node that sends on this hop, +1 (0 means a client)
//	5    target    varint   node that receives on this hop, +1
//	6    final     varint   node that the message is for in the end, +1; or what the op says
//	7    address   varint   heap address
//	8    size      varint   bytes, or what the op says
//	9    value     varint   operand of ADD and CAS, their result, or what the op says
//	10   data      string   up to 1 MiB (MaxData)
//	11   company   varint   to which the sender believes the address belongs, up to 64 (MaxCompany)
//	12   epoch     varint   of the directory that the sender has: in DIRECTORY, FREE, and in answers
//	13   term      varint   Raft term of the sender, in TERM and in answers; or what the op says
//	14   index     varint   log index, in answers; or what the op says
//	15   txn       client id and varint: the MALLOC that spans companies
//	16   blocks    a varint with their number, up to 256 (MaxBlocks); of each address, size, company, behind as varints
//	17   status    varint   code of an answer
//	18   text      string   words for a person, in answers: UTF-8, up to 4096 bytes (MaxText)
//	19   path      a varint with their number, up to 256 (MaxPath), and the nodes that a traced message passed as varints
//	20   token     varint   of the lease under which the request is made, or of a run
//	21   length    varint   of a lease, milliseconds; or what the op says
//	22   key       varint   from format 7 on: hash of the request's idempotency key; section 4
//	23   attempt   varint   from format 7 on: identifies one attempt under that key, up to 32 bits
//	24   age       varint   from format 7 on: milliseconds since the request was first sent, up to 32 bits
//
//	flag  name          meaning
//	1     NeedCallback  answer ALIVE before the work starts
//	2     Traced        the answer's path names the nodes that the request passed
//	4     PartOf        address lies behind a block of txn, and is no address of a user: section 5
//	8     Exclusive     a lease to write; without it one to read
//	16    WriteBack     the holder of the lease may keep writes to itself: section 10
//	32    Confirm       a READ that a majority confirms, whatever lease the leader has: section 10
//	64    AskFirst      a JOB stops before its first write and asks
//	128   Receipt       a change that is to be proved later: section 18
//
// A field is present if and only if it is not zero, varints are of minimal length and nothing follows the last
// field, so each message has exactly one encoding:
//
//	MESSAGE1  encode(decode(b)) == b
//	MESSAGE2  decode(encode(m)) == m
//
// A receiver compares every length with its bound before it allocates anything. It refuses what it does not
// understand: another version, an unknown op, flag, field or code. (In Go that is a *FormatError. A node answers
// such a request with InvalidArgument.) A node sets source and target of a request by the connection on which it
// came, whatever the client wrote there.
//
// # 3. Wire format of a batch, which is what one Raft entry carries
//
//	byte version, 1; varints origin, number, term, node+1, elapsed (ms), count; then each message as a byte string
//	byte version, 2; varint cluster format, 6 or newer; then the same
//
// The cluster format selects the rules by which the entry is applied. Version 1 selects the rules of formats 3 to 5.
// Origin and number let the proposer recognise its own batch. Node and term say who proposed it, and as leader of
// which term. Elapsed is the time since the same leader's previous batch. It drives the company's clock, which moves
// by the log alone. A batch has up to 4 MiB (MaxBatch) and 8192 messages (MaxMessages). Clients never see one.
//
// # 4. Exactly once
//
// (client, seq) names a request for ever. A client numbers its changing requests from 1 and sends with each one, as
// low, the smallest number of which it still waits for the answer. Changing are MALLOC, FREE, WRITE, CAS, ADD,
// LEASE, RELEASE, all of section 5, and REGCHANGE, REGKEY, JOBADD, JOBDROP, TABLEADD, TABLEDROP, RECOVER and NAME. The others need no number.
//
// A client repeats a request with everything as it was, to the same company, at whichever owner.
//
// A company keeps the answer of each request that it applied, refusals too, until the client's low has passed the
// number, and answers a repetition from there. It keeps no answer Retry, Leased, Fenced or Busy: nothing was done
// then, and the same request may be done later.
//
//	what the client sees                  what it does
//	no answer, or the connection breaks   sends the same number again, to this owner or another one
//	Retry                                 the same: the node does not know how the request ended
//	TooOld                                nothing: seq is below low, or the answer may have been evicted (see below)
//	Busy, and seq is 65536 or more        waits for the answers of older requests first
//	above low
//
// How long the Go client waits for an owner before it asks another one is in docs/design/latency.md.
//
// A company forgets a client that its clock has not seen for 15 minutes (ClientExpiry). It remembers 65536 clients
// and about a million answers, and beyond them forgets the client first that was silent for longest. A request without a
// client id is done as often as it comes.
//
// From format 7 on, a company and the directory answer TooOld to a request whose answer they may have evicted, if it has one of
// these fields (see Attempt). Otherwise they apply it again.
//
//   - Age, in every copy that follows one which may have been applied. The request is refused if it is at least as old as the
//     newest evicted answer, less one second for its time in transit.
//   - Key and attempt, in a request with an idempotency key. An evicted answer leaves a tombstone of both for 15 minutes, which
//     refuses other attempts with that key. Beyond 262144 tombstones, those of requests that say their age go first, and then
//     the oldest of the caller with the most. A node supplies both fields if a client sends neither, and low is 1.
//
// A request that is not logged may carry a client and seq too, if Message.Repeatable is true for it. Copies that arrive
// while the node is still executing it share that execution and its answer.
//
// From format 6 on, the directory also deduplicates requests. It stores every answer except Busy and Stale for 15 minutes
// of its clock, regardless of low, up to the newest 65536 answers and 32 MiB. If a request has a token, the answer repeats
// the token and the data of the request that was applied.
//
// RECORD changes only these stored answers. If one is stored under its client and seq, RECORD returns it. Otherwise value
// selects a step:
//
//	0  store nothing, and answer with length 1
//	1  store data as a success
//	2  store a refusal, with the code in size and the text in data
//	3  store the current definition of the table named in data, as JSON (no data if the table does not exist)
//	4  store data as a success that describes the company in size, at the generation in length
//
// Answers of steps 3 and 4 turn into TooOld once a company that they describe has been restored or recovered.
//
// A request about keys, or about an address that stems from a name, may say in term for which restore of the heap it was planned
// (Directory.Fence). After a later restore the node answers Stale, and the client checks its plan against the new directory. With or
// without a term, the node answers Missing for a table or a type that a restore has removed.
//
// # 5. Allocation over several companies
//
// An allocation is spread if no single company can hold it, or if it would nearly fill one. The client that asked for it sends:
//
//	RESERVE  to each other company: takes an extent in the name of a transaction, naming its home
//	COMMIT   to the home with the block list: from here on the allocation exists
//	CONFIRM  to the others: the reservation is now a part of the allocation
//	OUTCOME  to the home, from an owner that holds an unconfirmed reservation: committed, or from now on
//	         aborted, so that a late COMMIT is refused
//	ABORT    to the others: gives a reservation back
//	FREE     to the home: the allocation stops to exist; the answer names its parts
//	DROP     to the others: gives a part back
//	FINISH   to the home: every part is released, the addresses may be used again
//
// Txn is the client's id and the number that the MALLOC would have had. Each of these requests has txn, but FREE,
// and besides:
//
//	          request                                             answer
//	RESERVE   size; value: the home's company                     address of the extent
//	COMMIT    size of all; value: size of the home's block;       address of the allocation, and blocks: all of them
//	          blocks: of the others size, company, and as
//	          behind the address that RESERVE answered
//	CONFIRM   address of the allocation                           address, size of the part
//	OUTCOME                                                       value 1 and all of COMMIT's answer if it was committed
//	FREE      address of the allocation                           txn and blocks, of which the first is the home's
//	FINISH    address of the allocation
//
// All blocks but the last are whole pages of 4096 bytes, and no company has two.
//
// A READ or WRITE that the home does not hold is answered Elsewhere: address and size are those of the allocation,
// txn is its transaction, and blocks say where its bytes lie. The client finds the block that holds its address and
// sends the request to that block's company, with the flag PartOf, that txn and, as address, behind + (address - the
// block's address). One request touches one block. The answer NotAllocated then means that the block list is old:
// the home has a newer one.
//
// # 6. Registers
//
// A register is named by its space (company: 0 for users, 1 for the modules of jobs) and its number (address). Its
// tag travels in value (ts) and txn (writer, op). A write is larger than another one by ts, then writer, then op. Ts
// 0 means: never written. In each request term is the epoch of the configuration by which the sender chose its
// replicas, and index the incarnation of the replica that it means.
//
//	REGTAG     the answer has the replica's tag
//	REGGET     the answer has the tag, as size that of the value and, in data, the value, if it has at most as many
//	           bytes as the request's size
//	REGPUT     data under a tag: stored where the tag is larger than the replica's, acknowledged either way
//	REGCONF    data is a configuration (Registers, JSON), or nothing. The answer carries the one that the replica
//	           has. From a node, the replica takes it if it is newer than its own; from a client, it asks the directory
//	REGLIST    the replica's registers from (company, address) on, at most value and at most 4096, as JSON
//	REGDIGEST  one sum of tags a shard, 8 bytes little endian each; for nodes
//
// A write asks a quorum for the tag, and sends REGPUT until a quorum has acknowledged. Its own tag has the largest
// ts that it saw plus 1, as writer 16 random bytes of this client instance, and as op a number that the client uses
// once.
//
// A read asks a quorum with REGGET. If all tags are equal it is done. Otherwise it sends REGPUT with the largest tag
// and its value until that is on a quorum, and only then returns the value.
//
// A quorum is more than half of the replicas, dead ones counted too. While next is set in the configuration, an
// operation needs a quorum of the old replicas and one of the new.
//
// A replica answers REGTAG, REGGET and REGPUT only if term is its own epoch and index its own incarnation. Otherwise
// it answers Stale, with its own configuration in data if that is newer. The client then starts anew by it, under
// the same tag if it had chosen one. Stale without data means that the replica is behind, or has another
// incarnation: the client sends it REGCONF. A replica acknowledges, and shows, only what is on its disk.
//
// The replicas of a register follow from the configuration, in 64-bit arithmetic that wraps around:
//
//	mix(x)      x += 0x9e3779b97f4a7c15
//	            x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
//	            x = (x ^ x>>27) * 0x94d049bb133111eb
//	            x ^ x>>31
//	shard       mix(number ^ space * 0x9e3779b97f4a7c15) >> 54
//	replicas    the members with the greatest mix(mix(shard) ^ mix(node)), as many as replicas says
//
// REGGET with term 0 shows what is there, which no quorum may use. In REGGET and STATS, seq and low carry how many
// reads the client ended in one round and in two since it last said so; the node counts them.
//
// MEMBER asks the leader of company whether replica value belongs to it as Raft has it now; data says true or false
// (JSON). A node deletes a replica only if the directory does not list it and its company says false.
//
// # 7. Sums
//
// VERIFY asks an owner of company for the Merkle sums (Sums, JSON) of its state after the first entry whose index is
// at least index. All owners that had not applied that entry when they were asked answer for the same state. If no
// such entry comes within value milliseconds, the sums are of the state as it is. Size 1 asks for the sum of each
// part too, size 2+k for the pages of part k. Index is then that of an answer before, whose sums the owner keeps
// until the next.
//
// # 8. Codes
//
// A Code is a number that never changes its meaning. docs/reference/errors.md has for each one what it means to a person,
// whether anything was done, and what to do. These are for the client to deal with, under the same request number:
//
//	12  NotLeader    nothing was done; ask node final or, if it names none, another owner
//	13  Stale        nothing was done; the node does not own the company: fetch DIRECTORY again. Registers: section 6
//	14  Retry        the outcome is unknown here; send the request again. With an index it is known: section 16
//	16  Elsewhere    nothing was done; go where blocks says: section 5
//	17  Leased       nothing was done; a lease forbids it, and data has the leases (JSON). Send the request again
//	18  Busy         nothing was done; a queue is full. Send the request again in a moment
//	9   Unavailable  nothing was done; the node cannot do it now. Ask another owner, or again in a moment
//
// All others end the request:
//
//	0  Done             6  NoSuchNode     15  TooOld      23  Forbidden    27  Broken
//	1  InvalidArgument  7  AlreadyDead    19  Internal    24  NotWritten   28  Fenced
//	2  NotAllocated     8  AlreadyAlive   20  Corrupt     25  NoSuchJob    29  Taken
//	3  AlreadyFree     10  Timeout        21  Canceled    26  JobFailed
//	4  OutOfMemory     11  Unsupported    22  Aborted     32  Lost         33  InUse
//	5  OutOfBounds     30  Missing        31  Conflict    34  Rejected     35  PagerUnavailable
//
// # 9. What a node says of itself
//
// STATUS, STATS, ELECTIONS, DIRECTORY, SQL and LOG answer with JSON in data; GOROUTINES, METRICS and JOURNAL with
// text, cut at 1 MiB. Each node answers them for itself, whatever became of the others; GOROUTINES and JOURNAL also
// while it still opens its files. Until its files are open a node answers everything else with Unavailable.
//
// DIRECTORY names in epoch the directory that the client has: if the node's has the same epoch, the answer has no
// data. With value 1 only the leader of company 0 answers it, as a majority has the directory. A client needs these
// members of the JSON; the first company is company 0:
//
//	{"epoch":4,
//	 "nodes":[{"id":0,"address":"10.0.0.2:7000"}, …],                            "gone":true: it has left
//	 "companies":[{"id":0,…}, {"id":1,"owners":[{"node":0}, …]}, …],             the first owner leads, as a rule
//	 "registers":{"epoch":1,"replicas":3,"members":[{"node":0,"incarnation":0}, …]}}
//
// The types of this package have all members of all JSON. An address there is a string, "0x500000001000".
//
// # 10. Leases
//
// A lease is a node's right to keep copies of pages, for a time. docs/design/leases.md explains leases and has the
// rules of time. A client asks a node to become the holder; the holder asks the leader of the company. So LEASE and
// RELEASE have two forms, and only the second names the holder (final) and its session (value).
//
//	from a client to the node that is to hold the lease
//	LEASE    company, address, size (0 means the rest of the block), length, the flag Exclusive. The answer has the
//	         lease as JSON in data; its token names it, and address and size are its whole pages
//	RELEASE  company, address: the lease on that page is given back
//	SYNC     company, address, size: what was absorbed there is written back; size 0 means everything. The answer's
//	         value says how many bytes that were
//
//	from the holder to the leader
//	LEASE    the same, with final, value and, where writes may be absorbed, the flag WriteBack
//	RELEASE  ends the lease with token, or without one all leases of node final in its sessions up to value
//
//	from the leader
//	REVOKE   to the holder: give the lease with token back
//	EXPIRE   into the log: the lease with token is over
//
//	LEASES   to the leader, from anybody: the leases of company by address and token, at most value. If more
//	         follow, value and token of the answer are the address and token to go on from
//
// A lease that has ended already is no error for RELEASE and EXPIRE. LEASE and EXPIRE carry the term of the leader
// that decided, and are refused if it is older than the newest one.
//
// A WRITE, CAS, ADD or FREE with a token is done only while that lease is exclusive, covers all pages that the
// operation touches, and stands; otherwise the answer is Fenced. One without a token that meets a lease is answered
// Leased, and nothing is done. Address and size of that answer are the pages that were asked for, and data has the
// leases (JSON). The leader sends REVOKE to their holders, and the client repeats its request.
//
// A client may send READ, WRITE, CAS and ADD within its lease to the holder, and goes to the leader, with the same
// number, if the holder cannot do it. In a cluster with write-back the holder may absorb a WRITE: keep it to itself
// until it writes back. These rules then hold:
//
//   - A WRITE that may be absorbed has the flag WriteBack and, as value, the session of its holder, which the
//     lease's JSON has. The answer has the flag if the write was absorbed.
//   - Another session of that node refuses it as Fenced. What the same session refuses names it in value: it has
//     noted the write's number and absorbs no copy. Only after such a refusal, or if no copy was sent before, may
//     the client go to the leader. Otherwise only the holder's answer counts, and without one the outcome is
//     unknown.
//   - A READ to the holder has the flag WriteBack. One without it, which comes there because the holder leads, does
//     not see what is not yet in the log. A READ with the token of a write-back lease is its holder's own.
//   - RELEASE and SYNC are answered Fenced if something that was absorbed is lost: blocks names it. The token of
//     such an answer to RELEASE is that of the lease that was given back; without a token, the node had none there.
//
// A READ with the flag Confirm is answered after a majority has confirmed the leader, which then uses no lease of
// its own.
//
// # 11. Runs
//
// A run is a number of small blocks that a company sets aside for a node, which hands them out by itself.
// docs/design/preallocation.md explains runs and has the rules. Two operations are for clients of that node:
//
//	TAKE    size bytes, answered like MALLOC, or Busy if the node has nothing set aside: then use MALLOC
//	TELL    the node tells the companies what it has handed out: of the run of the block at address, or of all if that
//	        is 0
//
// The others go from the node (final, in its session value) to the leader of the company:
//
//	RUN     sets length blocks of size bytes aside. In the answer blocks are where they lie, in pieces of whole blocks, in
//	        the order in which they are handed out; token names the run, size says how many blocks there are, and
//	        length below which index the node may hand out
//	CLAIM   of run token: the blocks below index size are handed out, and the node asks to hand out those below index
//	        length. Index numbers the CLAIMs of a run; one that is overtaken does nothing
//	SETTLE  ends run token, of which size blocks are handed out. Without a token it ends all runs of the node in its
//	        sessions up to value. If length is 1, blocks has a row for each run of session value of which anything is
//	        handed out: the run's number in address, the blocks handed out in size. Of all other runs what may have been
//	        handed out stays. After it nothing is set aside for those sessions
//	FREE    with a value comes from node final in that session, which has handed out size blocks of run length by now
//
// # 12. Connections and frames
//
// A node takes messages and Raft's traffic on one TCP port. Everything travels in frames, little endian:
//
//	u32  length of the rest
//	u8   kind: 1 hello, 2 refuse, 3 request, 4 alive, 5 answer, 6 failed; 7 to 10 are for nodes
//	u8   hops: how many nodes relayed the frame; 0 in what a client sends
//	u32  source node, 0xffffffff for a client
//	u32  destination node, 0xffffffff for a client
//	u64  id, which the client chooses; the answer has the same
//	…    payload
//	u32  for each hop, the node that relayed the frame
//
// A client sends a hello first, within 3 s: id 0, to destination 0xffffffff, with this payload:
//
//	4 bytes "DMAL"; u8 version, 1; u8 class, 0; u64 cluster, 0; u64 incarnation, 0
//
// The node answers with its own hello, whose source is its number and whose cluster is the cluster's, or with a
// refuse frame (u8 code, then the reason as text), after which it closes the connection. In a cluster with
// certificates all of this is inside TLS 1.3, and the client shows a certificate of the cluster's authority.
//
// In a cluster with tokens and no certificates, a node answers so only to its own Unix user on its own machine. To any other
// client it sends a refuse frame whose id is not 0. That id is a challenge, which package internal/transport/auth explains
// how to answer; the binding is the client's hello frame. After a correct answer the node sends its hello. If bit 7 of the
// class in a node's hello is set, a u32 length and that many bytes follow the frame. This happens only for a hello to
// destination 0xffffffff from the node's own Unix user, and a client may skip them.
//
// A client whose hello has incarnation 1 gets the challenge even if it runs as the node's Unix user, so that its token's role
// applies. If its token is refused, that user still receives the node's hello.
//
// A token or certificate may have the role read-only or read-write. A request that needs a higher role ([Message.Needs]) is
// answered Forbidden. A node serves the logged requests of a read-only client under aliases of its client and txn, so such a
// client can end only its own transactions. For its REGPUT, a node stores the value of a replica whose tag is at least the
// request's, and answers Conflict if it finds none; the client then begins the read again.
//
// From format 6 on, the hello of a Raft or bulk connection between nodes has the cluster's format in its version byte.
// Older programs refuse such a hello, so they never receive an entry that they cannot apply.
//
// Then the client sends requests, whose payload is an encoded message. It need not wait for one answer before it
// sends the next request, and answers come in any order. A request with the flag NeedCallback gets an alive frame
// first.
//
// The client may connect to each node that it needs, or send everything over one connection: a node passes on what
// has another destination, up to 4096 requests of a client at a time. If it cannot, it sends a failed frame: u8
// code, u8 1 if the request may have arrived and 0 if it certainly did not, and the reason as text.
//
// When a client first uses keys or snapshots, the node sends it one request, FORMAT. Clients from before format 6 answer
// InvalidArgument, which tells the node that they cannot follow moved keys. Others answer Unsupported. They must answer before they
// can watch documents or read snapshots in which keys have moved.
//
// A node closes a connection on which something else than a frame arrives, or whose client does not read its answers
// for 10 s. It takes 4096 connections. Package transport has the rest: classes of connections, relaying, Raft's
// frames.
//
// # 13. Operations
//
// The number of an operation never changes. What a client may ask, with the fields of request and answer:
//
//	 3  TEST         data, value, size             the same. Size 1: length is 1 if the node is ending
//	 4  MALLOC       company, size, length         address, size, blocks. OutOfMemory: value is the largest size that
//	                                               fits. Length: section 16
//	 5  FREE         company, address              size. If it spans companies: txn and blocks, see section 5
//	 6  WRITE        company, address, size, data  address, size. Size is that of data: 1 byte to 1 MiB
//	 7  READ         company, address, size        address, size, data. 1 byte to 1 MiB
//	30  CAS          company, address, size: what  value: what was there; size: 1 if it was replaced. Both are the 8
//	                 is expected, value: the new   bytes at address, a multiple of 8, as a number, little endian
//	                 number
//	31  ADD          company, address, value       value: what was there. Adds to such a number, which wraps around
//	 8  DUMP         company, address              address, size, blocks, length of the allocation that holds the address
//	 9  TABLE        company, address, value       data: the allocations from address on, at most value and at most
//	                                               1000 (JSON); value: the address to go on from, or 0
//	14  LEADER       company, value                the leader hands over to node value
//	15  WHOISLEADER  company                       op 16 LEADER_OK with final, term, and value: the ms without a leader
//	                                               before, or op 17 LEADER_AGAIN: not known; term: the greatest
//	                                               that the node has heard of, or 0
//	32  DIRECTORY    epoch, value                  epoch, data: section 9
//	33  STATUS, 34 STATS, 37 ELECTIONS             data (JSON)
//	35  SQL          data: a query that only       data (JSON): rows of this node's page table
//	                 reads
//	36  LOG          company, value                data (JSON): the last value operations, at most 10000; size 1: of
//	                                               all companies
//	58  GOROUTINES, 59 METRICS, 60 JOURNAL         data (text)
//	61  VERIFY       company, index, size, value   section 7
//	85  PULSE        value, size                   value, data (JSON): section 14
//	86  SPACE        company                       data (Layout, JSON): how full the company's addresses are. A node looks
//	                                               at most for 1 % of its time, and gives its last answer in between
//	47  REGCHANGE    data, size                    to company 0. Data lists the nodes that shall keep registers
//	                                               (JSON); size is the epoch of the registers that the user has seen,
//	                                               or 0
//	50  JOB          data, value                   data: a JobRequest, answered by a JobResult (JSON); value: for how
//	                                               many milliseconds the client waits. Value 1 in an answer with an
//	                                               error: the job did not begin; 2: the node is
//	                                               stopping or stood still, and the job has written nothing, so another
//	                                               node can do it. With AskFirst the job stops before its
//	                                               first write, and the answer has AskFirst, a token, and in final the
//	                                               node where it waits. JOB with that token, sent there, lets it go on,
//	                                               and gets its result
//	52  JOBADD, 53 JOBDROP       data              to company 0. Data: the module (Job, JSON), or its name
//	73  RECOVER      data                          to company 0. Data: a Move (JSON). A company begins anew:
//	                                               docs/design/recovery.md
//	80  NAME             data, value               to company 0. Data: a name and its address (Name, JSON); value 1:
//	                                               the name goes, if it stands for that address or the address is 0
//	104 TABLEADD, 105 TABLEDROP  data              to company 0. Data: the table (Table, JSON); to drop one, its name and id do
//	128 TABLEMOVE        data, value               to company 0. Data: a move of slots (TableMove, JSON); value 0 begins it,
//	                                               1 ends it, 2 cancels it. A move with "after" begins only if no other
//	                                               move has begun since it was planned
//	94  MASTER           value, size               to company 0. Node value leads all companies that it owns, whenever it is
//	                                               there; size 1: no node does
//	81  UPGRADE          value                     to company 0. The cluster keeps format value from now on. If it has
//	                                               a launcher, ask that with RAISE
//	125 FORMAT           value                     value 0, to any node: the answer's value is the newest format that its
//	                                               program supports. Otherwise, to company 0: Unsupported if a member's
//	                                               program may not support format value. It changes nothing
//	126 PEER             data                      to any node, also one that has no cluster yet: the answer's data is a
//	                                               report (package founding) as JSON. A node sends the addresses that it
//	                                               knows as data, a JSON array of Node; a client's data is ignored
//	127 REAP             data                      from a leader into its company's log: remove expired keys (section 17)
//	129 PIN              company, token, value     open, read or close a point-in-time view of a range of keys: see PinOpen
//	130 OUTBOUND         company, data or txn      plan or read a batch of keys that leaves the company (section 17)
//
// The sections before have the others:
//
//	leases       10 LEASE, 11 RELEASE, 63 SYNC, 64 LEASES: section 10
//	runs         78 TAKE, 79 TELL: section 11
//	registers    41 REGTAG, 42 REGGET, 43 REGPUT, 44 REGCONF, 45 REGLIST: section 6
//	snapshots    13 SNAP, 87 KEPT, 88 FETCH, 89 STORE, 90 KEEP, 91 FORGET, 92 RESTORE, 93 SCHEDULE, 96 CHECK: section 15
//	transactions 98 CHANGE, 99 PLEDGE, 100 FULFIL, 101 LOOK, 102 GET, 103 SCAN, 110 REFRESH: section 17
//	receipts     106 SIGN, 107 PROVE, 108 LEAVES: section 18
//	changes      109 FEED, 112 SEEK: section 19
//	pagers       131 PAGER: section 24
//	batches      132 BATCH, 133 GATHER: section 25
//	signatures   117 REGSHOW, 118 REGPERMIT, 119 REGSTORE, 120 REGKEY, 121 REGLIARS: section 22
//	repetitions  122 RECORD: section 4
//	names        124 TAGS, 134 NAMES, and names in MALLOC, COMMIT and NAME: section 23
//	mappings     113 MAP, 114 MAPS, 115 RENEW, 116 MAPD: section 21
//	transactions 22 RESERVE, 23 COMMIT, 24 CONFIRM, 25 ABORT, 26 OUTCOME, 27 DROP, 28 FINISH: section 5
//
// The launcher does the next ones, because it has the processes of the nodes. Value is the node that is meant, and
// order.go has the JSON in data. A client sends an order to any node, which passes it on. It numbers all orders as
// section 4 says, also those that only ask: the launcher does each number once, by whatever way it arrives. An answer
// with value 1 is the launcher's own. Any other answer comes from a node that could not pass the order on; the client
// then asks the next node. Without a launcher, a node answers in its place, also with value 1: it executes NODEREMOVE and
// RAISE, and with --drills also FAULT, HEAL and FAULTS, and refuses the others. A node that cannot tell whether there is
// a launcher does so only if length is 1, which the client sets after it has tried all nodes. FAULT and HEAL with a size
// are between nodes (order.go). Token is the number of the cluster that is meant, or 0:
//
//	18  DIE, 19 REVIVE, 20 PAUSE, 21 RESUME        REVIVE: size 1 asks for an empty disk; data may say to wait first.
//	                                               DIE: size 1 also ends the node's mapd, 2 is a power failure, 3 both;
//	                                               size 2 with value 1024 takes all nodes, and starts them again
//	54  FAULT, 55 HEAL, 56 FAULTS, 57 CORRUPT      faults that last, and bits flipped in the files of a dead node.
//	                                               FAULTS with size 1 tells what became of all processes
//	71  NODEADD, 72 NODEREMOVE                     another node; a node that is drained and let go
//	82  RAISE                                      UPGRADE to the newest format that the launcher knows
//	83  CHRONICLE, 84 ANNOUNCE                     what has happened to nodes and links, at most 256 things, in the
//	                                               answer's data (Chronicle, JSON); data may say from where on, and how
//	                                               long to wait for news. ANNOUNCE adds the text in data: 1 to 200 bytes
//	97  MONKEY                                     break nodes and links while people work, and heal them, as data
//	                                               (MonkeyRequest, JSON) says. The answer's data says what was done
//	                                               (Monkey, JSON)
//
// Nodes say the others to each other, or into their logs:
//
//	1 OK, 2 ALIVE, 12 REVOKE, 29 TERM, 38 BOOT, 39 REPLACE, 40 RETIRE, 46 REGDIGEST, 48 REGDONE, 49 GOSSIP, 51 JOBRUN,
//	62 EXPIRE, 65 CAPACITY, 66 ADMIT, 67 DISMISS, 68 GONE, 69 MOVE, 70 FOUND, 74 MEMBER, 75 RUN, 76 CLAIM, 77 SETTLE, 95 APPLIED, 111 PAGEOUT,
//	123 TAG
//
// In BOOT and ADMIT, value is the newest format that the sender's program supports. A program that supports at most format 5
// sends 0. The request is refused if the program does not support the cluster's format.
//
// 0 NONE is answered like TEST.
package message
