// Package owner is a company's replica on this node, and the only package that uses Dragonboat. It proposes messages that
// change a company, answers reads, takes snapshots and reports which replica leads.
//
//	 Do(WRITE) ─▶ queue ─▶ lane ─▶ Raft entry ─▶ majority ─▶ Update ─▶ company.Apply ─▶ reply
//	                        │ several lanes: while one waits for its entry, messages gather for the next
//	Read(READ) ─▶ leader's lease, or queue ─▶ lane ─▶ ReadIndex (shared by all that waited) ─▶ company.Read ─▶ reply
//
//	OWNER1  A reply to Do with a success is sent after the entry was applied here, hence after it was
//	    synced by a majority.
//	OWNER2  Only the replica that believes that it leads proposes or reads. Others answer NotLeader and name the leader.
//	OWNER3  When the outcome of an entry cannot be known here, its messages are answered Retry. A retry with the same
//	    request number learns the outcome, and the request is done once.
//	OWNER4  Each queue is bounded. When it is full the answer is Busy, and nothing was done.
//	OWNER5  When a disk fails, the node ends with one line that names the disk, what failed and what to do.
//	    Whatever did not reach the disk is not acknowledged.
//	OWNER6  Whatever a start reads is synced before anything is built upon it. After a kill it may have been in the
//	    system's memory only.
//	OWNER7  An owner never skips an entry or a snapshot that it cannot apply. The node ends with one line that says why.
//
// OWNER11 to OWNER16 are in ballot.go, and ACKS1 to ACKS3, of changes that every owner must have, in acks.go.
//
//	OWNER17 What waited for a lane while this process stood still is refused, and nothing was done: it may be late.
//	OWNER18 A leader steps down before Raft sees a message from a newer leader, however late Dragonboat reports the change.
//
// Dragonboat gets its files through disk.go, which mends three habits of it; its comments say how:
//   - When a write fails, it panics in a goroutine of its own, where no caller can recover, and so ends the process.
//   - It recovers from a few other panics, and returns neither a host nor an error.
//   - It does not start from half of a flag file, which a first start that was cut short can leave.
//
// retention.go decides when a snapshot replaces the log, and rotate.go lets the log's files be deleted then.
// paths.go translates the paths that Dragonboat uses, so that a node's directory can move and its host can be renamed.
//
// Refusals that depend on the company's state are made by Apply alone. A deposed owner that does not know it
// would otherwise refuse what its successor has made possible.
//
// Raft's clock is not Dragonboat's: pacer.go ticks for the replicas that have work, and lets the others rest. So every request to
// Dragonboat goes between begin and end, and takes its timeout from ticks.go.
//
// Goroutines: each Replica has its lanes and one for expiry, ended by Stop; the Host has one that ticks, one that asks for snapshots and one that
// waits for the disk to fail; what Dragonboat starts ends with Close. After a failure of the disk Close leaves
// Dragonboat as it is, for goroutines that are held there end only with the process.
//
// Next: package node, which starts the owners of one process.
package owner
