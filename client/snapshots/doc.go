// Package snapshots is the client for consistent point-in-time snapshots of the heap: backup, export, import and restore.
//
// client.Heap embeds [SnapshotClient], so programs call its methods on a Heap. The functions that take a SnapshotClient are for
// the cluster's own processes.
//
// # Taking a snapshot
//
// The client coordinates a consistent cut across all companies (shards). No heap data passes through it:
//
//	SNAP hold  each company blocks writes; the client settles prepared transactions and reads names and tables
//	SNAP cut   each company captures its state, copy-on-write, and accepts writes again
//	KEPT       each owner writes that state to its disk as an image: a tree of content-addressed chunks (pieces)
//	STORE      the nodes store the manifest, which names the images; its hash is the snapshot's ID
//	KEEP       the directory lists the snapshot; this is the commit point
//
// No timeout limits the work of KEPT and STORE. The client polls the nodes meanwhile, and gives up on one that makes no progress.
//
// Registers have no log to cut. Before the freeze, the client reads each of them from a quorum and uploads the values to one
// node. The directory's owners fetch them from there when they receive the manifest.
//
// # Restoring a snapshot
//
// The client chooses each company's founders (initial replicas) among the nodes that have its image. It then freezes all
// companies, takes an undo snapshot, and commits one RESTORE entry in the directory. That entry starts a new generation of every
// company. Last, the client and the directory's leader both write the snapshot's registers and erase the others, under tags that
// follow from that entry.
//
// # Terms
//
//   - A freeze blocks the writes of a company. The protocol calls it a hold (message.SnapHold).
//   - A cut is the state of all companies at one instant. A token, a random number, identifies it in all requests.
//   - A chunk, or piece, is a byte string whose name is its hash. An image is the tree of chunks that stores one company.
//   - The manifest is the root chunk of a snapshot. A part is one company of a snapshot, or its registers.
//   - A copy (message.Copy) is what one node stores of one snapshot. The inventory lists the copies of all nodes.
//   - The undo snapshot is the state just before a restore. The plan (message.Restore) is what the restore asks the directory to
//     do.
//   - To fence restores is to make the directory refuse all that were planned so far. The directory's fence is a number that
//     grows with each restore.
//   - A freeze is irregular (message.SnapIrregular) if its client does not promise to poll the nodes once a second. The nodes
//     then do not take its silence for its death.
//   - A step of a context is one period of waiting with its own timeout (wait.Step).
//   - The work counter of a node is the number of bytes that it has processed for snapshots. A monitor polls it, and a request
//     through the monitor (monitor.call) waits for as long as it grows.
//   - A joining owner is a learner, which does not count toward a majority.
//   - A company's receipt tree is the Merkle tree of its receipts. A restore passes it on to the next generation.
//
// In the code, rpc.Client.Directory returns the cached directory, and Decided reads the current one. wait.Report tells the
// user of progress. idempotency.Decide(ctx, cl, op, run, resume) calls run, unless an earlier attempt under the same idempotency
// key has already committed op in the directory. It then calls resume with the data of that commit.
//
// # Invariants
//
//   - A snapshot shows one instant. A company accepts a cut only while the freeze that it names is in force (HOLD1 to HOLD4 in
//     package company); otherwise the client starts again.
//   - A new snapshot is listed only after a majority of each company's owners has stored it. An imported one is listed first, and
//     LoadSnapshot then waits for that majority.
//   - No acknowledged write is missing from both the restored heap and the undo snapshot (Q4). The freeze of a restore does not
//     expire, and once RESTORE has been sent it is released only after the directory has fenced that restore. The exception is a
//     company that fails to start: it cannot be frozen, so it is only checked again just before the commit.
//   - That holds for plain registers too. Reading them for the undo snapshot pauses their writes until the directory's epoch
//     changes, and a write that the restore then overtakes is not acknowledged.
//   - The nodes have read the target of a restore, and the chunks that its undo snapshot shares, before RESTORE is sent.
//   - A fetched chunk is used only if its hash matches its name.
//
// The nodes' side is internal/server/snapshots. docs/design/snapshots.md describes the whole design.
package snapshots
