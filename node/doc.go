// Package node is the server process of a cluster. It opens the files, the transport and the Raft replicas, dispatches
// requests, and reconciles its replicas with the directory. Each feature is a service in a package of its own under
// internal/server, and reaches the node only through service.Host.
//
// A company is a shard of the heap, replicated by one Raft group, and its owners are its replicas. Company 0 holds the
// directory, the cluster's metadata, which assigns replicas to nodes. A node's incarnation increases when it loses its disk.
//
//	handleRemote ────────▶ Handle ──┬─▶ a service's handler ──▶ Host.Submit ─┐
//	                         ▲      └─▶ route, by message.Spec ◀─────────────┘
//	web, jobs ──▶ own client ┘            ├─▶ documents ──▶ lessor ──▶ replica   a logged operation
//	                                      ├─▶ lessor ──▶ replica                 a read
//	                                      └─▶ the directory's replica
//
// A plain logged operation or a plain read needs no edit in this package: its message.Spec says where it goes and who may
// send it. Any other operation needs a handler in a service. A new service needs an entry in services.go.
// The handlers of package controlplane forward requests for the launcher.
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
//	reconcile loop      reconcile.go; assignments.go and seeds.go (local replicas), transactions.go, orphaned_runs.go
//	failure detector    members.go
//	HTTP                http.go, metrics.go
//
// The work of running the cluster is in services below internal/server: package placement moves replicas, package leadership moves
// leaders, package upgrade guards the data format, package recovery admits recovered and restored companies, and package keeper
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
// The launcher sends the faults to inject, and SetFaults (faults.go) passes them on: link faults to the transport, disk
// faults to one switch under the log and the registers, a hold to the replicas, and clock skew to now.
// Skew shifts what other nodes see: the clocks
// of the companies that this node leads, which decide when clients and freed addresses are forgotten (by at most one
// minute for each change, however large); the times of elections; and the moment at which an abandoned transaction is
// resolved. It does not shift timeouts, election timers or the failure detector.
//
// # Memory
//
// A node accounts for its memory by purpose (memory.go). The reconcile loop tells the garbage collector and the cache how
// much they may use. docs/design/memory.md says what bounds each part.
//
// Next: package service, the contract with the features; package launcher, which starts nodes as processes.
package node
