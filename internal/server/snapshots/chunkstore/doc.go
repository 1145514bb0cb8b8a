// Package chunkstore is a content-addressed, reference-counted store for the chunks of snapshots (image.Piece) on a node's disk. It
// stores each chunk once, for as long as something refers to it. It is the only package that uses Pebble.
//
//	Draft ─▶ Put, Have … ─▶ Commit(label, roots)     a label refers to its roots, and a chunk to its children
//	                    └─▶ Abort                     deletes the chunks that nothing else refers to
//	Get(names) ─▶ chunks, each verified against its name, which is its hash
//	Remove(label) ─▶ deletes the chunks that nothing else refers to, in time proportional to their number
//
// Terms:
//
//   - A label is a named set of root chunks. A draft is a set of chunks that is being added, and has no label yet.
//   - Chunks form trees. A chunk of kind image.Bytes is a leaf, and the others contain the names of their children.
//   - A batch is the changes to the index that are still in memory. Committing it hands them to Pebble, but is not yet durable.
//   - A pack is an append-only file of chunk bodies. The active pack receives new bodies. A chunk is live while something refers
//     to it, and a pack is sparse if more than a quarter of it is not live.
//   - The index is the Pebble database with the entry of each chunk. A table is one of Pebble's files (an SSTable).
//   - A pack is suspect if its chunks must be read before they are relied on, and trusted otherwise.
//   - A tree of chunks is intact if all of its chunks can be read, and broken otherwise.
//
// Invariants:
//
//	CHUNKSTORE1  A chunk is stored if and only if it is reachable from a label or an open draft. This also holds after a crash at
//	    any write: the next Open deletes the chunks of uncommitted drafts.
//	CHUNKSTORE2  When Commit returns, its label and all earlier labels are durable.
//	CHUNKSTORE3  Get returns the chunk that matches the name, or reports it as missing or damaged. It never returns other bytes.
//	CHUNKSTORE4  The store stops writing before the disk is full, because the Raft log needs the remaining space.
//	CHUNKSTORE6  A draft shares a stored chunk only if this process has written or read it, and all of its descendants, since the
//	    last reason to doubt their packs. Put replaces a damaged copy.
//
// Chunk bodies are appended to separate files, called packs, in order of arrival. A body is compressed if Snappy shortens it
// by an eighth. A header before it lets sequential readers skip the index (sequential.go). Pebble holds the metadata, which is
// called the index. The values under i are varints, and the other numbers are big-endian:
//
//	i name   ─▶ kind, count, size, length, pack, offset     count: references from chunks, labels and drafts
//	t name   ─▶ count     temporary references, which end with the process: from drafts and from deletions in progress
//	p pack   ─▶ bytes     live bytes in the pack
//	l label  ─▶ roots, value
//
// Compaction (compact.go) runs when it can reclaim an eighth of the store. It deletes packs without live chunks, and rewrites
// the live chunks of sparse packs. Storing the bodies in Pebble instead took 2.5 times the CPU time for a first snapshot.
//
//	CHUNKSTORE5  An entry is written to Pebble only after its body is durable. A pack is deleted only after the removal of all
//	    entries that point to it is durable.
//
// Pebble's write-ahead log is disabled. Pebble persists writes in order, and Commit flushes all writes so far, so a crash
// leaves the store as it was at some earlier moment. Open then deletes any pack that Pebble has no record of.
//
// The index says what the store should have, and only a read shows what it has. A pack is suspect (integrity.go) if its chunks
// must be read before they are relied on. It becomes suspect at Open, when another program changes its file (filecheck.go), when
// a read of it fails, and at Distrust. Scrub makes it trusted again. Meanwhile, walks of the chunk trees (walk.go) read the
// suspect chunks, and remember which trees are intact. Without a suspect pack, an incremental snapshot reads no chunk. The store
// verifies the files of the index separately (tables.go).
//
// The package also provides Ledger, a separate database for the Merkle tree leaves and hashes that prove receipts. Store and Ledger
// treat damage to Pebble's files in the same way:
//
//  1. The files must be shown to be whole before anything changes them (whole.go).
//  2. Every error counts as damage, unless it says nothing about the files (database.go). A Patrol searches for damage.
//  3. A damaged store is set aside, and an empty one takes its place (setaside.go).
//  4. Remains reads what is left of it, without the files that Pebble needs (remains.go).
//
// Next: internal/server/snapshots, which writes and fetches the chunks.
package chunkstore
