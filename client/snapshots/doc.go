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
// company. Last, the client and the directory's leader both write the snapshot's registers, under tags that follow from that entry.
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
//   - The nodes have read the target of a restore, and the chunks that its undo snapshot shares, before RESTORE is sent.
//   - A fetched chunk is used only if its hash matches its name.
//
// The nodes' side is internal/server/snapshots. docs/design/snapshots.md describes the whole design.
package snapshots
