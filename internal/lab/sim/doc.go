// Package sim plays whole histories of a cluster in one goroutine, under a seed. The pure core runs as it is; around
// it is a model of everything that may go wrong. A seed that fails is played again and tells its story.
//
//	clients ── requests ──▶ network ──▶ owners ── batches ──▶ group ──▶ company.Apply, directory.Apply on each owner
//	   │                  delay, loss,     │                 stands for Raft: an ordered log that is right by
//	   │                  twice, cut       └─ ReadIndex      construction; leaders change, proposals are lost, come
//	   │                                                     twice or late, owners lag, crash and load snapshots
//	   ├── holders: cache.Cache ── WRITE with a token, READ to fill ──▶ owners ── REVOKE, EXPIRE: lease.Watch
//	   ├── devices: offline.Copy, watch.Board ──▶ owners: edits of a document, and news of it
//	   └── register.Operation ──▶ network ──▶ keepers: register.Replica, what is on disk, what is not yet
//
//	calm: allocations that all share ─▶ trouble ─▶ calm: everything ends, is read, freed and compared
//
// What is real here: company, directory, register, ring, lease, cache, span, document, offline, watch and message. What is a model: Raft, disks,
// the network, and what the rooms client, owner, quorum and node do around the core, step by step as they do it. So a history judges the core and the protocols, not the code of those rooms; drills with real processes do that.
//
// # What a history must keep
//
//	SIM1  Each register behaves as if one operation had been done after the other.
//	SIM2  So does each word and counter of the heap that clients share.
//	SIM3  No two allocations that users hold have a byte in common.
//	SIM4  Owners of a company answer each entry alike, and have the same bytes after the same entry. Each keeps
//	    its own invariants.
//	SIM5  Every allocation at the end is held by a user, or was asked for by a user who never got the answer. Everything
//	    that a user holds is allocated. When all is freed, nothing is left.
//	SIM6  A counter is at least the sum of what was acknowledged, at most the sum of what was asked for.
//	SIM7  A user reads zeros, or what it wrote last, from its own allocation. It may also read a late write of a user who
//	    died, to an earlier allocation at the same address: nothing holds such a write back.
//	SIM8  Once the faults end, every operation ends.
//	SIM9  No request is refused that cannot be refused. That holds for those, too, who know an address alone, and remember
//	    what was there before.
//	SIM10 No two holders use leases that exclude each other, each by its own clock; tokens grow; caches keep CACHE1 to CACHE8.
//	SIM11 A write that was absorbed is lost only with its holder, or when its lease ends before it is written back; not
//	    after its holder has given the lease back, or has said that it is synced. Otherwise it is in the log in the end.
//	SIM12 Whatever is removed, most voters of a company have their disks.
//	SIM13 What a user has given up is not done after something that began later, though a node was frozen meanwhile. It is
//	    checked where nothing else makes a request late (late.go).
//	SIM14 A snapshot is all companies at one instant: somebody who counts up in one after the other is found nowhere else than he
//	    was. All owners draw the same image of a company, and the same bytes again while it is held.
//	SIM15 All transactions over words and keys of all companies have one order that explains what they have read and agrees with
//	    time. So money that moves between accounts is neither made nor lost, and there is no write skew.
//	SIM16 An edit of a document is done once, however often and by whomever it is sent. One that was acknowledged is in the document.
//	SIM17 So it is with those that devices have made offline, too. What was replaced or removed does not come back by them.
//	SIM18 An acknowledged edit is in the document, except for the changes that its report names. Its writer is told of entries that it
//	    replaced or removed unseen.
//	SIM19 The revs of a document grow, in the log and at each watcher. What a watcher is told has been in the log, and the last state is told.
//	SIM20 Once devices stop editing and are connected, their copies and the document are equal.
//
// An operation without an answer stays open for ever: it may take effect at any later time, or never. A judge
// that does not come to a verdict counts as a failure. An absorbed write that is lost is followed by one of the log's
// value, somewhere before both the end of its lease and the loss (writeback.go): so what was read of it before is right,
// and what is read of it later is not.
//
// # Leases, nodes that come and go
//
// Clocks of nodes run at rates of their own within 1 %, and four times as fast as the history, so that many leases
// live and die in one. A node reads them, sends, and is frozen between any two steps, also between copying bytes and
// looking at the clock. Leaders that are deposed decide by clocks that have gone wrong (LEASE4). A node keeps what it
// absorbs, and has tried, per process: a client that retries after the process has died never learns the outcome.
//
// Nodes are admitted, dismissed and dead for long; the directory's leader proposes what ring.Next says, company by
// company the leader takes the steps of ring.NextStep, by a directory that may be old. A change of Raft's members is
// there at once, if most voters are: the group is one log, and its members a list beside it. A replica that was
// removed is told nothing, answers as one, and ends when its node hears of it.
//
// # Swarm, seeds, stories
//
// The seed chooses who plays and which classes of faults there are; each seed has another set, so that no
// class hides another. One generator makes all dice, one heap orders all that happens by time and number, and
// no order is a map's. The trace is hashed: equal configs have equal hashes.
//
// The seed also chooses the format of log entries: the latest, format 5, or an upgrade during the history (format.go).
//
// Shrink leaves out faults, clients and operations while a history still breaks the same invariant, with
// other dice each time; the story that is left has the lines about the allocation, word or register in
// question and those about nodes.
//
// What happened is counted (stats.go), so that a test can see that histories have what they are there for.
// Bugs that are known to be made (plant.go) are planted into the model one by one by the tests, to show that
// some seed finds each.
//
// # What it does not do
//
// Votes and log repair are Raft's own and not simulated, nor are Raft's entries for changes of members, torn or
// altered files, HTTP, `recover`, and time that goes wrong by more than it may. Those who meet a lease ask again
// instead of standing in lease.Queue; pages are not evicted from caches; only the cells that clients share are read and
// written through holders. Next: cmd/dmalloc, whose commands run it.
package sim
