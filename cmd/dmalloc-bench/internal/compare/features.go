package compare

import "dmalloc/cmd/dmalloc-bench/internal/peer"

// featureRows measure the cost of individual features, mostly against dmalloc without the feature.
//
// The arguments of newRow are the row's name, descriptions of the workload and of the baseline, the unit, the target ratio
// (0 for none), the task on dmalloc, and the baseline's task. Those of newTask are the system, the workload, the size of an
// operation, the connections, and the operations in flight. many and one are tasks of 16 bytes with 256 operations in
// flight, and with one. The system heap is a dmalloc cluster with default settings, and word is 16 bytes.
func featureRows() []Row {
	const page = 4096
	return []Row{
		newRow("acks-all", "16 B writes acknowledged by all owners, 256 in flight", "writes acknowledged by a majority", PerSecond, 0,
			many(heap, peer.WriteAll), many(heap, "write")),
		newRow("receipt-writes", "provable 16 B writes, 256 in flight", "plain writes", PerSecond, 0,
			many(heap, peer.WriteProvable), many(heap, "write")),
		newRow("receipt", "16 B write with a signed receipt, 1 in flight", "a plain write", Microseconds, 0,
			one(heap, peer.WriteProved), one(heap, "write")),
		newRow("job", "SHA-256 of 1 MiB in a job, 1 in flight", "reading and hashing in the client", Microseconds, 0,
			newTask(heap, peer.HashThere, 1<<20, 1, 1), newTask(heap, peer.HashHere, 1<<20, 1, 1)),
		newRow("pager-live", "document edits with the live pager, 256 in flight", "the cluster pager", PerSecond, 0,
			many(heap, peer.DocumentEditLive), many(heap, peer.DocumentEdit)),
		newRow("pager-mirror", "mirrored document edits, both copies in the cluster, 256 in flight", "the cluster pager", PerSecond, 0,
			many(heap, peer.DocumentEditFar), many(heap, peer.DocumentEdit)),
		newRow("snap-read", "opening a snapshot and reading 1 MiB, 1 in flight", "reading from the heap", Microseconds, 0,
			newTask(heap, peer.ReadSnapshot, 1<<20, 1, 1), newTask(heap, peer.ReadWritten, 1<<20, 1, 1)),
		newRow("picture", "cluster state query of the web page and top", "status query", Microseconds, 0,
			one(heap, peer.Picture), one(heap, peer.Status)),
		newRow("companies", "durable 16 B writes, 256 in flight, one company per node", "one company", PerSecond, 0,
			many(peer.HeapSpread, "write"), many(peer.HeapOne, "write")),
		newRow("runs", "16 B malloc with 64 preallocated blocks (--runs), 1 in flight", "no preallocation", Microseconds, 0,
			one(peer.HeapRuns, "malloc"), one(heap, "malloc")),
		newRow("spill", "durable 4 KiB writes with --spill, 64 in flight", "pages in memory", PerSecond, 0,
			newTask(peer.HeapSpill, "write", page, 8, 64), newTask(heap, "write", page, 8, 64)),
		newRow("idle-etcd", "CPU use of an idle cluster", "etcd", Percent, 0,
			one(heap, Idle), one(peer.Etcd, Idle)),
		newRow("start-etcd", "startup time of a new cluster", "etcd", Seconds, 0,
			one(heap, Start), one(peer.Etcd, Start)),
		newRow("name-etcd", "name lookups, 64 in flight", "etcd get, linearizable", PerSecond, 8,
			newTask(heap, peer.Lookup, word, 8, 64), newTask(peer.Etcd, "read", word, 8, 64)),
	}
}
