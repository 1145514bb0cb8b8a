// Package past is the heap as a snapshot has it: what was allocated, and the bytes. It reads the pieces that it needs from an
// image.Source, which may be a cluster, a node's disk or a file.
//
//	Open ─▶ Heap ─┬─▶ ReadAt, Table, Registers
//	              ├─▶ Get, Scan    read only the chunks around their keys, in a snapshot of format 6
//	              ├─▶ Verify       reads everything
//	              └─▶ Diff(other)  reads only what differs
//
//	PAST1  ReadAt gives what a READ would have given at the instant of the snapshot, or refuses as it would have.
//	PAST2  Diff is empty if and only if restoring one snapshot over the other would change no allocation, byte, name, table,
//	    key, namespace, document or register. It ignores versions, which every restore renews, and internal bookkeeping such as
//	    table IDs, the placement of values and the edit history of documents.
//
// It is pure, and of one goroutine. Next: package client, which has the cluster's snapshots.
package past
