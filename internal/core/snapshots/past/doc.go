// Package past reads the allocations and data of a heap snapshot. It fetches chunks on demand from an image.Source, which may be
// a cluster, a node's disk or a file.
//
//	Open ─▶ Heap ─┬─▶ ReadAt, Table, Registers
//	              ├─▶ Get, Scan    read only the chunks around their keys, in a snapshot of format 6
//	              ├─▶ Verify       reads everything
//	              └─▶ Diff(other)  reads only what differs
//
// Terms:
//
//   - The manifest is a snapshot's root chunk. It holds a record (message.SnapshotRecord) and the names of the companies'
//     images.
//   - An image is the chunk tree of one company. It has the company's state (allocations, keys and so on) and its memory pages.
//   - A part is a company, or the set of all registers.
//   - A table's keys are in the companies' states, and its values are in their memory. A namespace is stored as a table that has
//     a Pager, with documents as its values.
//   - A marker is an internal key of a table in each company, which shows, among other things, whether the table is being
//     dropped.
//   - A block's Behind is the address at which its company stores it.
//
// Invariants:
//
//	PAST1  ReadAt returns the data or the error that a READ would have returned at the instant of the snapshot.
//	PAST2  Diff is empty if and only if restoring one snapshot over the other would change no allocation, byte, name, table,
//	    key, deadline, namespace, document or register. It ignores versions, locks and leases, which every restore invalidates,
//	    and internal bookkeeping such as table IDs, the placement of values and the edit history of documents.
//
// It is pure, and not safe for concurrent use. Next: package client, which manages the cluster's snapshots.
package past
