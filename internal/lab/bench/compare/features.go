package compare

import "dmalloc/internal/lab/bench/peer"

// featureRows measure the cost of individual features, mostly against dmalloc without the feature.
func featureRows() []Row {
	const heap, word, page = peer.Heap, 16, 4096
	row := func(name, work, against string, unit Unit, ours, theirs Task) Row {
		r := Row{Name: name, Work: work, Against: against, Group: "dmalloc", Unit: unit, UpperBound: unit != PerSecond, Ours: ours, Theirs: theirs}
		if theirs.Peer != ours.Peer {
			r.Server = theirs.Peer
		}
		if theirs.Peer == peer.Etcd {
			r.Group = "etcd"
		}
		return r
	}
	aimed := func(aim float64, r Row) Row {
		r.Aim = aim
		return r
	}
	many := func(system, work string) Task { return newTask(system, work, word, 8, 256) }
	one := func(system, work string) Task { return newTask(system, work, word, 1, 1) }
	return []Row{
		row("acks-all", "16 B writes acknowledged by all owners, 256 in flight", "writes acknowledged by a majority", PerSecond, many(heap, peer.WriteAll), many(heap, "write")),
		row("receipt-writes", "provable 16 B writes, 256 in flight", "plain writes", PerSecond, many(heap, peer.WriteProvable), many(heap, "write")),
		row("receipt", "16 B write with a signed receipt, 1 in flight", "a plain write", Microseconds, one(heap, peer.WriteProved), one(heap, "write")),
		row("job", "SHA-256 of 1 MiB in a job, 1 in flight", "reading and hashing in the client", Microseconds,
			newTask(heap, peer.HashThere, 1<<20, 1, 1), newTask(heap, peer.HashHere, 1<<20, 1, 1)),
		row("pager-live", "document edits with the live pager, 256 in flight", "the cluster pager", PerSecond, many(heap, peer.DocumentEditLive), many(heap, peer.DocumentEdit)),
		row("pager-mirror", "mirrored document edits, both copies in the cluster, 256 in flight", "the cluster pager", PerSecond,
			many(heap, peer.DocumentEditFar), many(heap, peer.DocumentEdit)),
		row("snap-read", "opening a snapshot and reading 1 MiB, 1 in flight", "reading from the heap", Microseconds, newTask(heap, peer.ReadPast, 1<<20, 1, 1), newTask(heap, peer.ReadWritten, 1<<20, 1, 1)),
		row("picture", "cluster state query of the web page and top", "status query", Microseconds, one(heap, peer.Picture), one(heap, peer.Status)),
		row("companies", "durable 16 B writes, 256 in flight, one company per node", "one company", PerSecond, many(peer.HeapSpread, "write"), many(peer.HeapOne, "write")),
		row("runs", "16 B malloc with 64 preallocated blocks (--runs), 1 in flight", "no preallocation", Microseconds, one(peer.HeapRuns, "malloc"), one(heap, "malloc")),
		row("spill", "durable 4 KiB writes with --spill, 64 in flight", "pages in memory", PerSecond, newTask(peer.HeapSpill, "write", page, 8, 64), newTask(heap, "write", page, 8, 64)),
		row("idle-etcd", "CPU use of an idle cluster", "etcd", Percent, one(heap, Idle), one(peer.Etcd, Idle)),
		row("start-etcd", "startup time of a new cluster", "etcd", Seconds, one(heap, Start), one(peer.Etcd, Start)),
		aimed(8, row("name-etcd", "name lookups, 64 in flight", "etcd get, linearizable", PerSecond, newTask(heap, peer.Lookup, word, 8, 64), newTask(peer.Etcd, "read", word, 8, 64))),
	}
}
