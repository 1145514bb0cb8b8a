// Package node is the server process of a cluster. It opens the files, the transport and the Raft replicas, dispatches
// requests, and reconciles its replicas with the directory. Each feature is a service in a package of its own under
// internal/server, and reaches the node only through service.Host, or a small extension of it.
//
// A company is a shard of the heap, replicated by one Raft group, and its owners are its replicas. Company 0 holds the
// directory, the cluster's metadata, which assigns replicas to nodes. A node's incarnation increases when it loses its disk.
//
// The comments in this package also use these terms:
//
//	founder        a first member of a new cluster, or of a new generation of a company
//	initial state  the data with which a founder starts after a restore or a recovery, until a Raft snapshot replaces it
//	run            a series of blocks that a company has preallocated for one node, which allocates them by itself
//	session        a number that identifies one process of a node, and grows with each start
//	data format    the version of what the cluster logs and stores, which rises by itself (docs/design/formats.md)
//	generation     a counter of a company, which increases when a restore or a recovery replaces its state and its Raft group
//	recorded start the directory's record of a node's current process (boot.go); services call a node with one "admitted"
//	hold           the injected fault `raft hold`, under which a company's Raft makes progress only by the user's steps
//
// # The basic commands
//
// The shell turns a command into an operation of package message (see repl/doc.go). On the node, requestPaths in paths.go lists the
// stages of each operation. The last column is the function that does the work.
//
//	command  operation   stages before route               does the work
//	h        none        the shell answers it
//	t        TABLE       none                              table in internal/core/company/read.go
//	m        MALLOC      naming.CompleteName               malloc in internal/core/company/memory.go
//	f        FREE        naming.ReleaseNames               free in internal/core/company/memory.go
//	w        WRITE       holder.ServeWrite                 write in internal/core/company/memory.go
//	r        READ        holder.ServeRead                  read in internal/core/company/read.go
//	d        DUMP, READ  none for DUMP                     dump in internal/core/company/read.go
//	kill     DIE         a node only forwards it           Kill in internal/launcher/command.go
//	revive   REVIVE      a node only forwards it           Revive in internal/launcher/command.go
//	kv put   CHANGE      four: see "A table put" below     change in internal/core/company/change.go
//
// `kill` and `revive` are for the launcher, which owns the nodes' processes. Package controlplane forwards them.
//
// # The path of a request
//
//	socket ─▶ receive ─▶ handleRemote ─▶ Handle ─▶ stages ─▶ route ─┬─▶ serveLogged ─▶ admit ─▶ documents ─▶ lessor ─▶ Replica.Do
//	                                       ▲                        ├─▶ serveRead ─▶ servingReplica ───────▶ lessor ─▶ Replica.Read
//	web, jobs ─▶ the node's own client ────┘                        └─▶ serveDirectoryLogged ────────────────────────▶ Replica.Do
//
// Every step gets the request and a function for the reply, and returns without waiting. Services call route as Host.Submit.
// These are the steps for `m 100`, which by default the client sends as a MALLOC to the leader of a company. With --runs, it
// first tries the shorter path of "A preallocated block" below.
//
//  1. Package transport reads the frame, decodes the message, and calls Node.receive (paths.go). That wraps the reply function for
//     tracing, auditing and injected faults.
//  2. handleRemote (senders.go) checks that the sender's role may send the operation.
//  3. Handle (handle.go) looks up the operation's handler, which is the chain allocate of requestPaths (paths.go).
//  4. The only stage of that chain, CompleteName of package naming, passes the request on, because it asks for no name.
//  5. route (paths.go) sees in the operation's message.Spec that it is logged by a company, and calls serveLogged.
//  6. serveLogged (paths.go) first calls admit, which finds the local replica, or redirects the client. admit refuses a request
//     that is out of date (package fence), has invalid arguments (company.Precheck), or needs a newer data format (package
//     upgrade).
//  7. serveLogged then calls Propose of package documents, with that replica. Propose passes the request on, unless it could
//     take space that cached documents need.
//  8. Lessor.Do of package lessor calls Replica.Do. If a lease or a snapshot blocks the request, it waits here and is submitted again.
//  9. Replica.Do queues the request for the next Raft entry, or replies NotLeader. See "The path of a write" in
//     internal/server/company/owner/doc.go.
//  10. Once a majority has synced the entry, each owner applies it. See "From a log entry to its result" in
//     internal/core/company/doc.go.
//  11. The leader's replica calls the reply function with the address. The reply returns through the same steps in
//     reverse. Handle adds how much space the company has left (package packer), and counts the request. The transport sends the
//     reply on the connection that carried the request.
//
// # A preallocated block
//
// Preallocation is off by default. In a cluster that was started with --runs, the client first sends `m 100` as a TAKE to the
// user's node, which need not lead or own any company. Steps 1 and 2 are the same. Then:
//
//  3. Handle finds the handler of TAKE, which is Allocator.handleTake in internal/server/leases/holder/allocator.go. The request
//     does not reach route, and needs no Raft entry.
//  4. handleTake calls Allocator.Take, which takes the next block of a run, and records that in the node's run file. The node's
//     own client calls Allocator.Take directly, without a message.
//  5. handleTake replies with the block's address. If the node has no block of that size, it replies Busy, and the client sends
//     a MALLOC as above.
//  6. In the background, the allocator asks companies for runs (RUN), reports how many blocks it has allocated (CLAIM), and
//     returns the unused ones (SETTLE). These go through the companies' logs. See docs/design/preallocation.md.
//
// # A table put
//
// A put is a CHANGE, which the client sends to the leader of the company that has the key's slot. It takes the same steps, but in
// step 4 it passes the four stages of the chain change. With steps 6 to 8, it meets six services, each a package below
// internal/server. A put that fits into its company passes all of them without waiting.
//
//	service           function      acts if
//	company/naming    ReleaseNames  the change frees a named allocation: removes the name from the directory
//	tables/lockqueue  AwaitTurn     it acquires a busy lock: waits for the release
//	tables/rebalance  AwaitSpace    the company is full: waits while slots move to another company
//	documents         Change        the key is a live document: merges the change in memory, and replies
//	  (route, serveLogged and admit)
//	tables/fence      Admits        the table was dropped, or the heap was restored: refuses the change
//	documents         Propose       cached documents need the space: waits for their write-back
//	leases/lessor     Do            a lease, a mapping or a snapshot blocks the change: waits, and submits it again
//
// The reply, which has the key's new version, returns through the same stages in reverse. A BATCH of puts takes the chain batch.
//
// # Adding an operation
//
// A plain logged operation or a plain read needs no edit in this package: its message.Spec says where it goes and who may
// send it. Any other operation needs a handler in a service. A new service needs an entry in services.go.
//
// # Invariants
//
//	NODE1  A node serves no company whose files were altered. It checks the files before it opens them, and it tells the
//	    directory how many times it has started. If the directory has seen more starts, the files are an old copy, and
//	    the node stops.
//	NODE2  A request that arrives twice with one request number is executed once. So a node may reply Retry at any time.
//	NODE3  A node answers REVOKE only when nothing under that lease is dirty or in use any more. Package holder ensures it.
//	NODE4  A lease holder changes its copy only by replies that it can place in log order. Package holder ensures it.
//
// # Files
//
//	start and stop      node.go, config.go, transport.go, replicas.go, identity.go, boot.go, ready.go, reliable.go, stop.go
//	request paths       paths.go, handle.go; the checks in senders.go, readonly.go, stall.go and inflight.go
//	services            services.go (the list), host.go and carrier.go (the adapter), feature_*.go (constructor arguments)
//	own operations      operations.go (the list), status.go, diagnostics.go, verify.go, acks.go
//	directory           directory.go (the cached copy), addresses.go
//	applied entries     observe.go
//	reconcile loop      reconcile.go; assignments.go and initialstates.go (local replicas), transactions.go, orphaned_runs.go
//	failure detector    members.go
//	HTTP                http.go, metrics.go
//
// The work of running the cluster is in services below internal/server: package placement moves replicas, package leadership moves
// leaders, package upgrade raises the data format, package recovery admits recovered and restored companies, and package keeper
// holds the registers.
//
// # Start and stop
//
// Start opens the data directory, builds the services, and then opens the transport, the failure detector, the client,
// the registers and the replicas. Replicas replay their logs, and so call the Applied hooks, before the node is open.
// Until then it replies Unavailable. HTTP and the background loops start last.
//
// Drain (stop.go) is optional. It transfers the node's leaderships and waits for requests, so that clients see no error.
//
// Close first flushes live documents and releases leases and preallocated blocks, while it can still reach the other nodes. Then it
// cancels the context, waits for all goroutines, and closes the replicas, the services and the transport, in that order.
//
// # Goroutines
//
// Close ends all of them and waits. Each service's package lists its own.
//
//	goroutine           started by     waits for                bound
//	page table          Start          a detach, or idleness    1; releases the memory of package sqlview
//	announceStart       Start          the directory's company  1
//	reconcileLoop       Start          a tick of half a second  1; runs Tick hooks, repairs replica sets, resolves transactions
//	Service.Run         Start          see the service          1 for each service that has one
//	Host.Go             a service      see the service          set by the service
//	Host.Slow, queries  Handle         SQLite, the disk         maxQueries; further requests get Busy
//	HTTP                Start          requests                 package web
//	proposal workers    owner          entries                  package owner
//	connections         transport      the network              package transport
//
// # Injected faults
//
// The launcher sends the faults to inject, and SetFaults (faults.go) passes them on: link faults to the transport, disk faults to one
// switch under the log and the registers, a hold to the replicas, and clock skew to Node.now.
//
// Skew shifts what depends on the wall clock: the expiry of keys in the companies that this node leads, the recorded times of
// elections, the moment at which an abandoned transaction is resolved, the schedule of snapshots, and the time in the node's status.
// It does not shift timeouts, election timers, the failure detector, leases or locks.
//
// # Memory
//
// A node accounts for its memory by purpose (memory.go). The reconcile loop tells the garbage collector and the cache how
// much they may use. docs/design/memory.md says what bounds each part.
//
// Next: package service, the contract with the features; package launcher, which starts nodes as processes.
package node
