// Package owner runs this node's owners (replicas) of companies (Raft groups). It is the only package that uses Dragonboat, the
// Raft library. It proposes the requests that change a company, serves reads, takes snapshots and reports which replica leads.
//
// A Host runs the replicas of one node (host.go, assignment.go). A Replica is one of them (replica.go), and its machine applies the
// committed entries to the company's state (machine.go).
//
// # Terms
//
//   - shard: Dragonboat's name for a Raft group. Each generation of a company is one shard.
//   - global index, global term: a Raft index or term with the generation in its high bits (generation.go). Everything outside
//     Raft uses these. A "Raft index" or "Raft term" is the plain number.
//   - applied index: the index of the last entry that a replica has executed.
//   - ReadIndex: Raft's protocol for linearizable reads. The leader notes its commit index, confirms by a round of heartbeats
//     that a majority still follows it, and waits until it has applied that index.
//   - lease: in this package, the leader lease, unless a comment says otherwise.
//   - promise: a follower's commitment not to vote for another leader for some time, which makes leases safe (leaseguard.go).
//   - tick: one unit of Raft's logical clock. Raft counts all of its timeouts in ticks.
//   - held: under the injected fault `raft hold`, which stops ticks and queues messages (hold.go).
//   - tan: Dragonboat's storage engine for Raft logs.
//   - journal: a file through which the logs of one node share their syncs (package logfile).
//   - planted: a deliberate bug that only builds with the tag "planted" can enable, to test the drills (plant.go). In all other
//     builds, the flags whose names start with "planted" are false.
//
// Dragonboat's messages have generic fields. The field Hint means the following:
//
//	Heartbeat, HeartbeatResp  if not 0, the ID of the ReadIndex that the heartbeat confirms
//	ReplicateResp             in a rejection, the last index of the follower's log
//	RequestVote               the sender's own ID if it is the target of a leadership transfer
//	LocalTick                 the number of the tick
//	Quiesce                   1 if the leader requests a reply (tickscheduler.go)
//
// # The path of a write
//
// Steps 1 to 3 and 8 run only on the leader. Every owner runs steps 4 to 7.
//
//  1. Replica.Do (replica.go) puts the request and its reply function in the write queue with queue.put (queue.go), and
//     returns. A retry may instead wait for the reply to its original (duplicates.go, acks.go).
//  2. A proposal worker, Replica.runWorker, gets the queued requests as one batch from queue.take, at a time that batchPolicy
//     chooses (batching.go). There are several workers: while one waits for its entry, requests queue up for the next.
//  3. Replica.propose (replica.go) numbers the batch, and encodes it as one Raft entry with encodeEntry (encode.go). It
//     registers that number with machine.await, passes the entry to Dragonboat's Propose, and waits.
//  4. Dragonboat replicates the entry. Its messages leave a node through connection.SendMessageBatch, and arrive through
//     Inbox.Batch (carrier.go).
//  5. Dragonboat saves the entry by calling SaveRaftState on the log. logFactory.wrap (logdb.go) lists the layers that this
//     call passes through. The entry is committed once a majority has synced it.
//  6. Dragonboat calls machine.Update (machine.go) with the committed entries, by way of machineHandle (handle.go).
//  7. machine.applyEntry decodes each batch, and executes it with Machine.ApplyTo, which internal/core/company or
//     internal/core/cluster/directory implements. If this process proposed the batch, machine.deliver sends the results to the
//     worker of step 3.
//  8. That worker turns the results into replies in Replica.replyToBatch (replica.go), and calls the reply functions. With
//     `--acks all`, ackTracker (acks.go) first waits until the other owners have applied the entry.
//
// # The path of a read
//
// A read adds nothing to the log, but the leader must know that it still leads. The functions after Read are in lease.go.
//
//  1. Replica.Read (replica.go) calls tryInlineRead, which serves a small read at once if the leader holds a lease.
//  2. Any other read goes into the read queue, and the read worker passes the queued reads to readBatch.
//  3. readBatch serves them under the lease if it can. Otherwise confirmLeadership first runs one ReadIndex for all of them.
//
// In each case, the reply comes from the company's state. A read that meets an expired key waits for its removal (expiry.go).
//
// # Invariants
//
//	OWNER1  Do reports success only after this replica has applied the entry, and therefore after a majority has synced it.
//	OWNER2  Only a replica that believes it is the leader proposes or reads. The others reply NotLeader and name the leader.
//	OWNER3  If this replica cannot know the outcome of an entry, it replies Retry to the entry's requests. A retry with the
//	    same sequence number learns the outcome, and the request is executed only once.
//	OWNER4  Every queue is bounded, also in time. A request that finds its queue full or behind gets Busy and has no effect.
//	OWNER5  When a disk fails, the node exits with one line that names the disk, the failed operation and the remedy.
//	    Data that did not reach the disk is never acknowledged.
//	OWNER6  A starting node syncs the files that it reads before it relies on them. After a kill, their contents may be
//	    only in the page cache.
//	OWNER7  An owner never skips an entry or a snapshot that it cannot apply. The node exits with one line that says why.
//
//	OWNER17 A write that was queued while this process was stalled is refused and has no effect, because it may be outdated.
//	OWNER18 A leader steps down before Raft sees a message from a newer leader, however late Dragonboat reports the change.
//	OWNER19 A node exits with one line that says why if its leader's log contradicts an entry that it knows to be committed, or
//	    if its own log lacks an entry that it has acknowledged. In the first case, it does not start from these files again.
//
//	OWNER23 A replica whose state is damaged is withdrawn. It answers nothing from that state, applies nothing to it, and saves
//	    and sends no snapshot. An entry that meets the damage has no result.
//	OWNER24 A replica that is started in place of a withdrawn one hides its state until it has applied as much as that had.
//	OWNER25 A leader that is withdrawn, or that has applied none of its committed entries for some seconds, resigns.
//
// leaseguard.go states OWNER11 to OWNER16, and longlease.go OWNER20 to OWNER22, which make leader leases safe.
// greeting.go states OWNER26, and rollcall.go OWNER27, which keep an old copy of a node's files from deciding an election.
// acks.go states ACKS1 to ACKS3, which cover `--acks all`.
//
// # Other parts
//
// Dragonboat accesses its files through disk.go, which works around three of its behaviors:
//   - When a write fails, it panics in one of its own goroutines, where no caller can recover, and so ends the process.
//   - It recovers from some other panics, and then returns neither a host nor an error.
//   - It refuses to start with a partly written flag file, which an interrupted first start can leave.
//
// hold.go and step.go implement the fault `raft hold`, with which a user steps through Raft.
//
// Package catchup reports the progress of replicas that are far behind.
//
// retention.go decides when a snapshot replaces the log, and rotate.go allows the log's files to be deleted afterward. paths.go
// translates the paths that Dragonboat uses, so that a node's directory can move and its host can be renamed.
//
// Only Apply refuses a request because of the company's state. Otherwise, a leader that has been deposed without knowing it could
// refuse a request that is valid in its successor's state.
//
// Raft's ticks come from tickscheduler.go, not from Dragonboat, and idle replicas get none. Every request to Dragonboat must
// therefore run between beginRequest and endRequest, and take its timeout from ticks.go.
//
// # Goroutines
//
// Each Replica has its proposal and read workers, and one goroutine each for lease renewal, resigning, key expiry and compacting
// values. Replica.stop ends them. The Host has one goroutine that ticks, one that requests snapshots, one for OWNER21 and one
// that waits for a disk failure. Three more answer greetings, save the peers' starts, and hold the roll calls after a restart.
// Close ends these and Dragonboat's own. After a disk failure, Close leaves Dragonboat running, because goroutines that are
// blocked in it end only with the process.
//
// Next: package node, which starts the owners of one process.
package owner
