// Package snapshots is the server side of heap snapshots: it keeps a node's share of them in a content-addressed store,
// and replicates, scrubs and garbage-collects that store. Package client/snapshots coordinates taking and restoring a
// snapshot.
//
// # Terms
//
//   - A chunk (image.Piece) is a unit of storage that is named by its hash. An image is the tree of chunks of one company.
//   - A cut is one company's state, captured while its writes are frozen. The service writes it as an image. Until a snapshot
//     has an ID, the token that its client has chosen identifies the snapshot and its cuts.
//   - A part of a snapshot is one company's image, or the registers. A node owns the parts of the companies of which it has a
//     replica, and must store those parts.
//   - A manifest is the chunk that lists the root of each part. Its hash is the snapshot's ID.
//   - A snapshot is listed once the cluster's directory has it in its list of snapshots.
//   - A node's copy of a snapshot is the parts that it stores. A snapshot is lost if no node has an intact copy of some part.
//   - A draft is a set of chunks that is being added to the store. Commit puts it under a label, and Abort discards it.
//   - A chunk is damaged if it cannot be read, and an image is broken if it has such a chunk.
//   - A scrub reads all of the store's chunks to find damage.
//   - A label is a named entry in the store that refers to root chunks. The store keeps only the chunks that a label leads to. A
//     label is protected while garbage collection must spare it although its snapshot is not listed.
//   - The index is the store's database of chunks and labels. A chunk is suspect if the store must read it before relying on it.
//   - To reconcile is to make the store match the directory's list.
//   - KEPT asks what a node has stored, STORE gives it a manifest or chunks, and FETCH reads chunks from it.
//
// # Overview
//
//	SNAP is applied ─▶ enqueueCuts ─▶ writeCut ─▶ label "cut TOKEN COMPANY" ─▶ KEPT returns the root     cut.go
//	STORE manifest ─▶ commitSnapshot ─▶ label "snap ID" replaces the labels of the cuts                 handlers.go
//	new directory ─▶ reconcile ─▶ delete what is not listed, fetch what is missing                      gc.go, replicate.go
//	damage is found ─▶ reconcile ─▶ rewrite the chunks from other nodes, or from the heap               repair.go
//
// The service also receives snapshots from files (upload.go), serves `snap check` (check.go), supplies the initial
// state of restored companies (initialstate.go), takes scheduled snapshots (schedule.go), writes them to files (backup.go) and
// reports their failures (report.go). [Offline] and [Inspect] read the stores of stopped nodes.
//
// # Invariants
//
//	SNAPSHOTS1  Applying an entry never waits for a cut to be written. Cuts that log replay repeats at start are discarded.
//	SNAPSHOTS2  A snapshot is deleted only after a linearizable read of the directory shows that it is not listed,
//	            and not if it was stored again since the collector selected it.
//	SNAPSHOTS3  A store that cannot be shown to be whole is set aside (setaside.go). The node deletes it only after the nodes
//	            have just read an intact copy of every listed snapshot from their current stores.
//	SNAPSHOTS4  A backup file is removed only if its name has this cluster's ID, and a later one is complete and durable.
//	SNAPSHOTS5  A snapshot that a client has stored but not yet listed is kept for cutTTL, which starts again if the node
//	            restarts. Clients try to list it for half that time.
//	SNAPSHOTS6  No timeout limits work that grows with the data. Clients poll a counter of the store's work instead, and each
//	            poll restarts cutTTL for the cuts and the snapshot that it names.
//	SNAPSHOTS7  A node reports each part that it owns and lacks (copies.go), and keeps those that it no longer owns.
//	            A part with a chunk that is known to be damaged counts as lacking.
//	SNAPSHOTS8  A node that is asked about one snapshot reads its parts before it lists them (verify.go). After that, a cut reads
//	            every chunk that it shares. So a restore relies on no chunk that has not just been read or written.
//	SNAPSHOTS9  A node finds damage without being asked (patrol.go): a changed or deleted file within seconds, and any other
//	            by reading all chunks at a bounded rate.
//
// One goroutine writes cuts and reconciles. Requests run in the node's query slots, and at most one scheduled snapshot,
// one backup, one scrub, one measurement (measure.go) and one verification of each snapshot run at a time.
//
// Next: package chunkstore, which keeps the chunks on disk.
package snapshots
