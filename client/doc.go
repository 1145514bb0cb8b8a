// Package client is the Go API of a dmalloc heap: memory that a whole cluster shares.
//
//	c, err := client.Dial(ctx, "127.0.0.1:7000") // any node; DialWith where nodes have certificates
//	a, err := c.Malloc(ctx, 100)                 // 100 bytes, all zero
//	_, err = c.WriteAt(ctx, []byte("hello"), a.Address)
//	err = c.ReadAt(ctx, buf, a.Address)
//	err = c.Free(ctx, a.Address)
//
// Dial returns a [Conn], which embeds a [Heap]. A Heap is safe for concurrent use.
//
// # The core and the feature packages
//
// This package implements memory, transactions, and the routing and retrying of requests:
//
//	memory        Malloc MallocWith MallocNamed MakeBlock Free ReadAt WriteAt Write CompareAndSwap FetchAdd Lookup Table
//	transactions  Atomically Begin Transact
//	the shell     DetailedTable StatusForListing
//	this client   Idempotent IdempotentAttempt Again InDoubt Home SetNotice SetTrace
//
// Every other method of Heap comes from an embedded type in a package below client. Programs import only this package, which
// has aliases for the types of the others. The documentation of a method is in its own package; for example, run
// `go doc dmalloc/client/tables TableClient.TablePut`.
//
// [batches.BatchClient] has vectored memory operations, which are much faster than as many single calls.
//
//	MallocBatch MallocHandles FreeBatch WriteBatch ReadBatch
//
// [tables.TableClient] has sharded key-value tables. [TableOf], [ContentOf] and [Ref] give them Go types.
//
//	MakeTable DropTable Tables TableGet TablePut TableRemove TableList TableLoad TableSave TableSend TablePlace TableTidy MoveSlots
//	TablePutTTL TableLoadTTL TableScan TableRows TableCount TableRemovePrefix WatchTable OpenTableWatch
//	TablePutBatch TableGetBatch TableGetBatchUpTo TableIncrement TableExpire TablePersist
//
// [transfer.TransferClient] moves tables and namespaces to and from files in CSV and JSON Lines.
//
//	ExportTable ImportTable
//
// [documents.DocumentClient] has collaboratively edited documents and their change feed.
//
//	MakeNamespace DropNamespace Namespaces Document PutDocument EditDocument DropDocument Documents Unsent
//	SameDocuments WatchDocuments OpenDocuments Watched ListWatchers
//
// [pagers.PagerClient] lets a program serve a namespace of documents.
//
//	NewPager PollPager AnswerPager PushDocument PagerInstances
//
// [registers.RegisterClient] has leaderless quorum registers. The second line is for signed registers.
//
//	ReadRegister WriteRegister RegisterAt ListRegisters RegisterPlace RegisterMembers SpreadRegisters
//	Writer Writers BanWriter AdmitWriter Liars Forgive
//
// [snapshots.SnapshotClient] has consistent snapshots, backup and restore.
//
//	Snap SnapWithout Snapshots KeptSnapshots FindSnapshot CheckSnapshot DropSnapshot Past Restore Schedule SaveSnapshot LoadSnapshot
//
// [names.NameClient] gives allocations names.
//
//	Name Unname Named Names NamesFrom NamesOf
//
// [leases.LeaseClient] lets the user's node cache pages.
//
//	Lease Sync Release Leases
//
// [locks.LockClient] has named locks with fencing tokens. [Heap.Lock] returns one that renews itself.
//
//	Lock AcquireLock RenewLock ReleaseLock RequireLock GetLock Locks
//
// [mapped.MapClient] manages distributed shared memory, which programs open with package mem.
//
//	Map MapAt Unmap AcceptLoss Maps Page Hot
//
// [jobs.JobClient] runs WebAssembly functions on the nodes.
//
//	RunJob AddJob DropJob Jobs
//
// [proofs.ProofClient] fetches Merkle proofs of changes (receipts).
//
//	Receipt Keys Checkpoint Leaf Continues
//
// [admin.AdminClient] inspects and repairs the cluster.
//
//	Status Picture WatchPicture Nodes Companies Directory Elections ExplainElections RaftLogs StepRaft FindProposal
//	Chronicle Stats Verify Graph WatchGraph SQL Log
//	Lead LeadAll ClearMaster SetReplicas Recover Failover TookOver
//
// The field Conn.Control starts and stops the nodes' processes and injects faults ([Control]). The methods of [ForNodes] serve
// the cluster's own processes; programs need none of them.
//
// # Time
//
// A call returns when it is done, when it is permanently refused, or when its context ends. Until then it retries, so a node that
// dies, hangs or loses its leadership causes a delay, not an error. Give each call a deadline; the shell uses 5 s.
//
// Retries are safe. Each Heap has a random client ID and numbers its requests, and the cluster applies a request once, however
// often it arrives. When a call fails with an unknown outcome, [Heap.Again] retries the same request. For retries that must survive
// a restart of the program, see [Heap.Idempotent] and [Heap.IdempotentAttempt].
//
// # Errors
//
// An error has a code, which message.CodeOf returns, and a text that explains what failed, why, and what to do next.
// Any call that needs the cluster can fail with these:
//
//	Unavailable  too few nodes answer: a company has no majority or no leader, or no node answers at all
//	Timeout      ctx ended before the answer came, and nothing suggests that a leader or a majority is missing
//	Leased       another node holds a lease that forbids the request, and did not release it in time; nothing was changed
//	Canceled     the caller has canceled ctx
//
// After Unavailable, Timeout and Canceled the text says whether a change may still have been applied. The comment of
// each method names its other codes. Methods that only inspect the cluster return the plain error of ctx when it ends.
//
// # What a read sees
//
// Reads of any size are linearizable: a read returns one state of its range, with every write that was acknowledged before it began.
// A read of more than 4 MiB (message.MaxAtomic) fails with Conflict if writers keep changing more than that much of its range.
//
// Writes of up to 4 MiB are atomic and linearizable, also across companies. A longer write is split into pieces, several of which
// are in flight at once. Each piece is atomic, but the whole is not.
//
// # Transactions and snapshots as contexts
//
// A [Tx] is a context, and [WithPast] makes a context for a snapshot. A method that receives such a context, or one derived from
// it, either takes part or fails with InvalidArgument and does nothing. These take part:
//
//	in both        ReadAt, and reads of table keys and documents
//	transaction    Write WriteAt CompareAndSwap FetchAdd Malloc Free RequireLock, and changes of table keys and documents
//	batches        whatever their single operations do
//	snapshot       Lookup Table Named Names NamesFrom NamesOf Tables Namespaces ExportTable
//
// All others refuse, including Atomically, Begin, leases, registers, Control and the packages mem and copy. To call one of them
// while a transaction runs, pass the context that Atomically received. In a transaction a read or write has at most 1 MiB, a write
// to an invalid address fails at the commit, and an allocation has no name. Only one goroutine may use such a context at a time.
//
// # Leases
//
// A lease lets the user's node, its holder, cache pages for a limited time. While the lease lasts, by this client's clock,
// requests inside its pages go to the holder first. A request that the holder cannot serve goes to the company's leader,
// under the same sequence number, so that it is applied once:
//
//	LEASE RELEASE SYNC ──▶ holder ──Forward──▶ leader      never to another node
//	READ WRITE CAS ADD FREE inside a lease ──▶ holder ─ ─▶ leader
//
// In a cluster with write-back the holder may only cache a write, and then sets WriteBack in [Written]. Such a write is
// lost if the node dies before Sync or Release has written it back. A write of an Idempotent heap always goes to the log.
// If the holder may have cached a write and does not answer, no other node can tell: the call fails with Timeout, and the
// outcome is unknown.
//
// # Reading the source
//
// The heap is divided into companies. A company is a shard, replicated by one Raft group, and its owners are its replicas. The
// directory lists the companies, their owners and the tables; each Heap caches a copy. A public method chooses a company, builds a
// message.Message, and passes both to Heap.do, which numbers the message and calls Heap.run. A MALLOC is numbered by
// Heap.sendAllocation instead. From Heap.run on, both take the same path. "Terms", below, defines the words that the source
// uses.
//
// The shell's `m 100` calls [Heap.MallocWith], as [Heap.Malloc] does. That leads to Heap.allocateWith:
//
//  1. Heap.allocateWith (alloc.go) calls Heap.chooseCompany (freespace.go), which picks a company that seems to have the space.
//     Preallocation is off by default. Only in a cluster that was started with --runs does Heap.takePreallocated (prealloc.go)
//     first ask the user's node for a preallocated block. If the node has one, the call ends there, without the steps below.
//  2. Heap.mallocAt builds a MALLOC. Heap.sendReferable (referral.go) only passes it on, unless it has an idempotency key.
//  3. Heap.sendAllocation takes the place of Heap.do. It numbers the MALLOC, and calls Heap.run with a shorter deadline, so that
//     time remains for another company. See "The path of a request", from step 2.
//  4. Heap.mallocAt updates the estimate of free space, and returns the address from the reply. After OutOfMemory, Heap.allocateWith
//     tries the next company. If none has the space, Heap.mallocSpanning divides the allocation among several.
//
// A table put begins in package tables, and continues in internal/kv, the key-value layer below tables and documents:
//
//  1. TableClient.TablePut (tables/json.go) gets the table's schema from Store.WithTable (internal/kv/store.go), which reads the
//     cached directory. It encodes the value, and putValue encodes the key.
//  2. Key.Set (internal/kv/keychange.go) makes a SetKey item for Store.PutItem (internal/kv/view.go). A transaction would
//     only buffer it. Otherwise Schema.CompanyOf hashes the key to a slot, and looks up the slot's company.
//  3. Store.ChangeKey (internal/kv/change.go) puts checks before the item: that the table still exists and, if the caller asks for
//     it, that the key has a certain version.
//  4. Store.ChangeKeys (internal/kv/keys.go) encodes the items as one CHANGE, and sends it with Host.Do. The type caller
//     implements kv.Host, so that method is caller.Do (caller.go), which calls Heap.do. See "The path of a request". If the reply
//     says that the slot has moved, Store.ChangeKeys sends a new CHANGE to the slot's new company.
//  5. Store.ChangeKey takes the key's new version from the reply, and TablePut returns it in a [TableRow].
//
// # The path of a request
//
//  1. Heap.do (request.go) gives a change the client's ID and a sequence number (sequence.go), by which the company deduplicates it.
//  2. Heap.run makes a request, which has the state of all attempts at the message. If a lease covers the bytes, it asks the lease
//     holder first (request.runAtHolder, holder.go).
//  3. request.run works in rounds. In each, request.askOwners tries the cached leader and then the other owners, and request.try
//     follows their redirects. request.backoff waits between the rounds.
//  4. request.ask (attempt.go) makes one attempt at one node, and waits for as long as that node shows signs of life. request.send
//     hands the message to the [Carrier].
//  5. The Carrier of a Conn is connCarrier (dial.go). It calls Transport.Ask (dmalloc/internal/transport), which encodes the message
//     and queues it for the node's TCP connection. The node's part of the path is described in node/doc.go.
//  6. The connection's reader passes the reply to eventQueue.Done (attempt.go), which wakes request.ask.
//  7. request.handleEvent and request.handleReply (reply.go) apply the rules in retry.go. Unless the reply is final, the
//     round continues. If time runs out, request.giveUp (giveup.go) builds the error.
//  8. Heap.do returns the final reply, and releases the sequence number. After an unknown outcome it may keep it for [Heap.Again].
//
// A request has these parts:
//
//	intent.go     what the caller asked for: the values of its context
//	route.go      where the next attempt goes
//	attempt.go    the attempts in flight
//	transit.go    whether an attempt or its reply may still be queued on a slow link
//	findleader.go the short reads that find the leader for a large request
//	outcome.go    what is known about the outcome, and above all whether the request may have been applied
//	hold.go       whether it waits because of the injected fault `raft hold`
//	retry.go      the rules: for each kind of reply or failure, whether, where and when the request is sent again
//
// # Terms
//
// Requests:
//
//	logged        of an operation: it changes something, and so goes through the company's Raft log
//	attempt       one transmission of a request to one node. Under an idempotency key, also one whole try at the caller's request.
//	round         one pass over the owners of a company
//	refusal       a reply whose status is not Done. A final reply, which may be a refusal, is one that the request does not retry.
//	sign of life  any bytes from a node. A node confirms with ALIVE that it has a request, if the request asks for that.
//	silent        of a node: it gave no sign of life in time, or its link failed
//	slack         the extra time that a reply may take because the network or the disks are slow
//	in doubt      of a change: it may or may not have been applied
//	age           the time since a request was first sent. It reveals a retry whose stored reply may have been evicted.
//	home node     the user's node (Config.Home)
//	listing       a command that may return a partial result during an outage (dmalloc/internal/command/listing)
//	scope         the transaction or snapshot that a context carries (internal/scope)
//	session       one run of a lease holder, until it restarts. The type Session is unrelated: it is an interactive transaction.
//
// Idempotency keys:
//
//	keyed       of a request or a Heap: it has an idempotency key, which serves as its client ID
//	repetition  another call with the same key, possibly by another process. It must send the same messages under the same
//	            sequence numbers as the first call, so that the companies answer with the replies that they have stored.
//	derived     of a Heap: it has its own client ID, but shares the connections and most caches of a long-lived Heap, its parent
//	pin         to store a result in the directory under the key, so that every repetition uses the same result
//
// Restores:
//
//	generation  a counter that increases when a restore or a recovery replaces a company's state
//	planned     a request is planned with the directory from which the client took its tables, names and companies
//	fence       to stop a request or a command that was planned before a restore; also the number that identifies the last restore
//
// Memory and transactions:
//
//	spanning         of an allocation: it has blocks in several companies. Its block list says where each block is.
//	backing address  the address of a block's bytes within the company that stores them (message.Block.Behind)
//	home company     the company that has the first block of an allocation, or that coordinates a two-phase commit.
//	                 The other companies are the participants.
//	item, part       an item is one check or change of a transaction; a part is all its items for one company
//	packed           of a cluster: companies on the same hosts are filled one after another
//	run              a range of small blocks that a node has preallocated, and hands out without asking the company
//	tag              the number that ties a name to one allocation (attempt.go uses the word for the number of an attempt)
//	absorb           a lease holder absorbs a write when it only caches the bytes, and writes them back later
//
// Company 0 is the directory, so Companies[1:] are the companies that store the heap. The meaning of a message's generic fields,
// such as Value and Index, depends on its operation; package message documents them.
//
// # Other files
//
//	heap.go, dial.go             Heap and its Config; Conn and its connections
//	format.go                    the refusal of a cluster whose data format is too old
//	directory.go, latency.go     the cached directory; the estimates from which timeouts are derived
//	refresh.go                   fetches of a node's copy of the directory, which concurrent requests share
//	renewal_link.go              further connections, on which lock renewals pass large messages on a slow link
//	call.go                      a message to one particular node, instead of a company's leader
//	memory.go                    reads, writes and atomic operations
//	allocations*.go              the list of allocations; the last known rows of an unavailable company
//	tx.go, txsteps.go            optimistic transactions and two-phase commit; their retries under an idempotency key
//	session.go, transact.go      interactive transactions; transactions as lists
//	again.go, idempotent.go      Again; Idempotent, on top of internal/idempotency
//	caller.go, feature_*.go      the adapter that the feature packages use, and their aliases
//
// A feature package never imports this one. It gets an interface that extends internal/rpc.Caller, which the type caller
// implements. To add a method to a feature, declare it on the feature's client type and list it above. To add a feature, embed
// its client in Heap and set it in Heap.bind.
package client
