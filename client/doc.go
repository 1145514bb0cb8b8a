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
// Heap itself declares these methods:
//
//	memory        Malloc MallocWith MallocNamed MakeBlock Free ReadAt WriteAt Write CompareAndSwap FetchAdd Lookup Table
//	transactions  Atomically Begin Transact
//	the shell     DetailedTable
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
//	StatusForListing Chronicle Stats Verify Graph WatchGraph SQL Log
//	Lead LeadAll ClearMaster SetReplicas Recover Failover TookOver
//
// The field Conn.Control starts and stops the nodes' processes and injects faults ([Control]). The methods of [ForCommands], and
// the fields of Heap that are not embedded, serve the cluster's own processes; programs need none of them.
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
// directory lists the companies, their owners and the tables; each Heap caches a copy.
//
// The client has layers, and each imports only those below it:
//
//	client                     Heap and Conn, which put the parts together, and transactions
//	client/*                   the features, except copy and mem, which build on this package
//	internal/client/memory     allocations, reads and writes
//	internal/client/kv         the keys of tables and documents
//	internal/client/rpc        sends a message to a company's leader, numbers it, and retries it
//
// The shell's `m 100` calls [Heap.MallocWith] (memory.go), and internal/client/memory/doc.go follows it from there. For a table put,
// read internal/client/kv/doc.go. Both continue at "The path of a request" in internal/client/rpc/doc.go.
//
// The files of this package are:
//
//	heap.go                      Heap, and the construction of its parts
//	dial.go, options.go          Conn and its connections
//	format.go                    the refusal of a cluster whose data format is too old
//	tx*.go                       optimistic transactions. An item is one check or change, and a part is all items for one company.
//	session.go, transact.go      interactive transactions; transactions as lists
//	idempotent.go                Idempotent and Again
//	aliases.go, features.go      the names for the types of the packages below
//
// To add a method to a feature, declare it on the feature's client type and list it above. To add a feature, embed its client in
// Heap, and set it in New and Heap.derive.
package client
