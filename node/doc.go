// Package node is one process of the cluster: it wires the rooms together. The rule of each feature lives in the feature's
// own room; here the feature has a line in a table.
//
//	transport ──request──▶ handle ──▶ operations ──▶ owner (Do, Read) ──reply──▶ transport
//	    ▲                                  ├─▶ page table (SQL, LOG)
//	    └── client (the node's own) ◀──────┴─▶ web
//
// A new operation needs one row in operations.go. The row says who may ask for it, and which function does it.
//
// NODE1  A node serves no company whose files were altered. It checks the files before it opens them, and it tells the
// directory how many times it has started. If the directory has seen more starts, the files are an old copy, and the node ends.
// NODE2  A request that comes twice under one number is done once. So a node may answer Retry whenever it likes.
// NODE3  A node answers REVOKE only when nothing under that lease is dirty or in use any more.
// NODE4  A holder changes its copy only by answers that it can place in the order of the log: see holder.through.
//
// Faults (faults.go): the launcher says what is wrong with this node on purpose. SetFaults hands that on: links to the
// transport, the disk to one switch under the log and the registers, the clock to now. A wrong clock shifts what other nodes
// see: the clocks of the companies that this node leads, which decide when clients and freed addresses are forgotten (by one
// minute at most for each change, however large); the times of elections; the moment at which an unfinished transaction is
// settled. It does not shift what waits: timeouts, elections and the failure detector.
//
// Memory (memory.go): a node counts what it holds by purpose. watch tells the garbage collector and the cache how much they
// may take. docs/design/memory.md says what bounds each part.
//
// Goroutines. Close ends all of them and waits:
//
//	goroutine           started by   waits for                  bound
//	page table flusher  Start        changes, then quiet        dirty set of package pagetable
//	announce            Start        the directory's company    1
//	watch               Start        a tick of half a second    1; runs mend and settle in turn
//	even                watch        one hand-over              1, on the directory's leader
//	PULSE               handle       news, or a second          pulseSlots; beyond them Busy
//	FEED                handle       a changed key, or a second  feedSlots; beyond them Busy
//	SQL, LOG and texts  handle       SQLite, a dump's stacks    queries; beyond them Busy
//	HTTP                Start        requests                   package web
//	lives               Start        what the log lacks of live documents  1
//	lessor              Start        leases that end, REVOKEs   1; the queue of package lease for requests that wait
//	holder              Start        the ends of its leases     1, and its flushes
//	leased requests     handle       a leader's answer          holderSlots; beyond them Busy
//	runner              Start        what its runs need         1, and one for each run and for each size
//	settling            Start        the directory, companies   1; ends when the runs of earlier starts are settled
//	TELL                handle       answers of companies       tellSlots; beyond them Busy
//	lanes               owner        entries                    package owner
//	connections         transport    the network                package transport
//
// Leases (docs/design/leases.md): lessor.go has what a node does for them as a leader, holder.go and holderdo.go what it does
// as a holder. Packages lease and cache decide; the node sends the messages that they ask for.
//
// Live namespaces (docs/design/documents.md): live.go says what is answered from memory, and livecompany.go does it for one company. Package live
// has the documents.
//
// Runs (docs/design/runs.md): runs.go hands out blocks without asking a company, and package run decides which. runfile.go
// keeps a list of them for the next start of the node. stranded.go works for the companies that this node leads: it settles the
// runs of processes that are gone.
//
// Next: package cluster, which starts nodes as processes.
package node
