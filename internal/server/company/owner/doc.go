// Package owner runs this node's owners (replicas) of companies (Raft groups). It is the only package that uses Dragonboat, the
// Raft library. It proposes the requests that change a company, serves reads, takes snapshots and reports which replica leads.
//
//	 Do(WRITE) ─▶ queue ─▶ worker ─▶ Raft entry ─▶ majority ─▶ Update ─▶ company.Apply ─▶ reply
//	                        │ several workers: while one waits for its entry, requests queue up for the next
//	Read(READ) ─▶ leader lease, or queue ─▶ worker ─▶ ReadIndex (one for all queued reads) ─▶ company.Read ─▶ reply
//
//	OWNER1  Do reports success only after this replica has applied the entry, and therefore after a majority has synced it.
//	OWNER2  Only a replica that believes it is the leader proposes or reads. The others reply NotLeader and name the leader.
//	OWNER3  If this replica cannot know the outcome of an entry, it replies Retry to the entry's requests. A retry with the
//	    same sequence number learns the outcome, and the request is executed only once.
//	OWNER4  Every queue is bounded. A request that finds its queue full gets Busy and has no effect.
//	OWNER5  When a disk fails, the node exits with one line that names the disk, the failed operation and the remedy.
//	    Data that did not reach the disk is never acknowledged.
//	OWNER6  A starting node syncs the files that it reads before it relies on them. After a kill, their contents may be
//	    only in the page cache.
//	OWNER7  An owner never skips an entry or a snapshot that it cannot apply. The node exits with one line that says why.
//
// leaseguard.go states OWNER11 to OWNER16, and longlease.go OWNER20 to OWNER22, which make leader leases safe.
// acks.go states ACKS1 to ACKS3, which cover `--acks all`.
//
//	OWNER17 A write that was queued while this process was stalled is refused and has no effect, because it may be outdated.
//	OWNER18 A leader steps down before Raft sees a message from a newer leader, however late Dragonboat reports the change.
//	OWNER19 A node exits with one line that says why if its leader's log contradicts an entry that it knows to be committed.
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
// Raft's ticks come from pacer.go, not from Dragonboat, and idle replicas get none. Every request to Dragonboat must therefore
// run between beginRequest and endRequest, and take its timeout from ticks.go.
//
// Goroutines: each Replica has its proposal and read workers, and one each for lease renewal, key expiry and compacting values.
// Replica.stop ends them. The Host has one goroutine that ticks, one that requests snapshots, one for OWNER21 and one that waits
// for a disk failure. Close ends these and Dragonboat's own. After a disk failure, Close leaves Dragonboat running, because goroutines that
// are blocked in it end only with the process.
//
// Next: package node, which starts the owners of one process.
package owner
