// Package sim is a deterministic simulation of a whole cluster. It plays a history in one goroutine, driven by a seed. The pure
// core runs unchanged, inside a model of everything that can go wrong. A seed that fails is replayed to produce its story, an
// event log that is filtered down to the failure.
//
//	clients ── requests ──▶ network ──▶ owners ── batches ──▶ group ──▶ company.Apply, directory.Apply on each owner
//	   │                  delay, loss,     │                 models Raft: an ordered log that is correct by construction;
//	   │                  duplication,     └─ ReadIndex      leaders change, proposals are lost, duplicated or late,
//	   │                  partitions                         owners lag, crash and load snapshots
//	   ├── holders: cache.Cache ── WRITE with a token, READ to fill ──▶ owners ── REVOKE, EXPIRE: leases.Timers
//	   ├── devices: offline.Copy, watch.Board ──▶ owners: edits of a document, and its change feed
//	   └── registers.Operation ──▶ network ──▶ register replicas: registers.Replica, synced and unsynced values
//
//	no faults: shared allocations ─▶ faults ─▶ no faults: everything finishes, and is read, freed and compared
//
// The real packages are company, directory, registers, ring, leases, cache, span, document, offline, watch and message. Raft, disks
// and the network are models, and so are the packages client, owner, quorum and node, which the simulator follows step by step.
// A history therefore tests the core and the protocols, but not the code of those packages. Drills test that with real processes.
//
// # Terms
//
//   - A history is one simulated run, from the setup to the final checks. Its story is its event log.
//   - The world is the state of a history. Its times and timeouts are in simulated milliseconds. A stamp is a logical time,
//     which orders the calls and returns of operations.
//   - A session is one instance of a client, with a client ID and sequence numbers. A call is one request with all its attempts.
//   - A cell is 8 bytes of memory that all clients share. It is either a word or a counter.
//   - An edge is the first or the last word of an allocation. Clients read and write only the edges of their allocations.
//   - A spanning allocation has blocks in several companies. Its blocks outside the first company are called parts.
//   - The home of a transaction is the company whose log records the commit decision.
//   - A holder is a node that has a lease. It absorbs a write when it stores the write in its cache, and writes it back to the
//     log later.
//   - A device is a client that edits a local copy of a document, even while it is offline.
//   - A fault class is one kind of fault or workload that a seed can enable (Faults). world.has reports whether a class is
//     active.
//   - A planted bug is a deliberate mistake that a test switches on (plant.go). Code that tests cfg.planted exists only for that
//     purpose, and normal histories skip it.
//
// Nothing blocks in a simulation. An operation takes a callback, usually named end, which a later event calls with the result. A
// request is usually named m or q, and its reply a. A nil reply means that the caller gave up waiting.
//
// The calls w.say, w.count and w.trace only record an event, in the story, the statistics and the trace hash respectively.
// w.fail reports a violated invariant, with its label and the subject by which the story is filtered.
//
// These names recur in all files:
//
//   - s.do(company, m, timeout, end) sends a request through a session, with retries. end gets the reply and sent, which says
//     whether an unanswered request may have taken effect. Company 0 is the directory.
//   - c.begin(abandon) marks a client as busy, and returns the function that ends its operation. If the client crashes first,
//     abandon records the unknown outcome.
//   - w.after schedules an event. The later of a node or an owner does too, but its event is dropped if that stops first.
//     w.transmit and w.sendTo pass through the network, which may lose, delay or duplicate the message.
//   - w.run(done) executes events until done is true, and w.settle until the clients and the cluster are idle. Both return false
//     if the history has failed or is stuck.
//   - w.plan is the initial directory, w.directory() the true current one, and the dir of a node or a session its own stale view.
//   - w.faults has the seed's classes. w.has is false outside the phase with faults, when w.faultFree is set.
//   - A group is a company's Raft group, and an owner is one of its replicas. cfg.Tell is set if the story is being recorded.
//
// # Invariants
//
//	SIM1  Each register is linearizable.
//	SIM2  So is each word and counter of the heap that clients share.
//	SIM3  No two allocations that clients hold overlap.
//	SIM4  The owners of a company compute the same results for each entry, and have the same bytes after the same entry. Each
//	    keeps its own invariants.
//	SIM5  At the end, every allocation is held by a client or belongs to an unanswered malloc, and everything that a client
//	    holds is allocated. After everything is freed, nothing is left.
//	SIM6  A counter is at least the sum of the acknowledged adds, and at most the sum of the requested ones.
//	SIM7  A client reads zeros, or its last write, from its own allocation. It may also read a crashed client's late write to an
//	    earlier allocation at the same address, because nothing fences such a write.
//	SIM8  Once the faults end, every operation finishes.
//	SIM9  No valid request is refused. That includes requests from clients that know only an address and have a stale block
//	    list for it.
//	SIM10 No two holders use conflicting leases, each by its own clock. Tokens increase. Caches keep CACHE1 to CACHE8.
//	SIM11 A cached write is lost only if its holder dies or its lease ends before the write-back, and never after the holder has
//	    released the lease or acknowledged a sync. Otherwise it reaches the log eventually.
//	SIM12 After any replica is removed, a majority of the company's voters still have their disks.
//	SIM13 An abandoned request is not applied after one that began later, even if a node was frozen meanwhile. This is checked
//	    only in histories where nothing else can delay a request (late.go).
//	SIM14 A snapshot captures all companies at one instant: counters that are incremented in order have values that they really
//	    had together. All owners build the same chunk tree of a company, and capture the same bytes again during one hold.
//	SIM15 Transactions over the words and keys of all companies are strictly serializable. So transfers between accounts neither
//	    create nor lose money, and there is no write skew.
//	SIM16 A document edit is applied once, however often and by whomever it is sent. An acknowledged edit is in the document.
//	SIM17 The same holds for edits that devices made offline. They do not restore entries that were replaced or removed.
//	SIM18 An acknowledged edit is in the document, except for the changes that its report names. Its writer is told about entries
//	    that it replaced or removed without having seen them.
//	SIM19 A document's revisions increase, in the log and at each watcher. A watcher receives only states that were in the log,
//	    and it receives the final one.
//	SIM20 Once devices stop editing and are connected, their copies equal the document.
//
// An operation without a reply stays open forever: it may take effect at any later time, or never. A check that reaches no
// verdict counts as a failure. A lost cached write is modeled as an additional write of the log's value, no later than when the
// lease has ended and the loss is known (writeback.go). Reading the lost value is legal before that write and illegal after it.
//
// # Leases and membership changes
//
// Each node's clock drifts by up to 1%, and runs four times as fast as simulated time, so that many leases start and end in one
// history. A node may be frozen between any two steps, even between copying bytes and checking the clock. Deposed leaders expire
// leases by clocks that are wrong (LEASE4). A node remembers the writes that it has cached or attempted only in memory, so a
// client that retries after the process has died never learns the outcome.
//
// Nodes join, are removed, or stay dead for a long time. The directory's leader proposes the changes that ring.Next returns, and
// each company's leader takes the steps of ring.NextStep, using a directory that may be stale. A Raft configuration change takes
// effect immediately if there is a quorum: the group is one log, with a separate list of members. A removed replica is not
// notified. It keeps answering, and stops when its node learns of the removal.
//
// # Swarm testing, seeds and stories
//
// The seed chooses the cluster, the clients and the fault classes. Each seed has a different set of classes, so that no class
// masks another. One generator makes all random choices during a history, one queue orders all events by time and sequence
// number, and nothing depends on map iteration order. The trace is hashed, and equal configs have equal hashes.
//
// The seed also chooses the format of log entries: the latest, format 5, or an upgrade during the history (format.go).
//
// Shrink omits faults, clients and operations for as long as some salt still violates the same invariant. The final story has
// the lines about the allocation, word or register in question, and those about nodes.
//
// Notable events are counted (stats.go), so that a test can verify that the histories cover them. The tests also plant known
// bugs in the model one at a time (plant.go), to show that some seed detects each.
//
// # Limits
//
// The simulator does not model Raft's voting, log repair or configuration entries, torn or altered files, HTTP, `recover`, or
// clocks that drift more than allowed. A request that a lease blocks is retried instead of waiting in leases.Queue. Caches never
// evict pages, and only the shared cells are read and written through holders. Next: cmd/dmalloc, whose commands run it.
package sim
