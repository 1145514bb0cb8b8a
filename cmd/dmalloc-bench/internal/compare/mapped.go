package compare

import (
	"fmt"

	"dmalloc/cmd/dmalloc-bench/internal/keep"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/cmd/dmalloc-bench/internal/program"
	"dmalloc/message"
)

// Workloads for programs on shared memory, as values of Task.Work. Each value is also the description on the page. Node 0 is the
// home of the memory.
const (
	Held     = "a Go program loads from a page resident on its node"
	HeldShm  = "the same program loads from ordinary shared memory"
	Fault    = "a program on node 1 reads pages written on node 0, in random order"
	Handover = "a program on node 1 reads pages written on node 2, in random order"
	Trip     = "a Go process requests 4 KiB from another over loopback"
	Scan     = "a program on node 1 reads pages written on node 0, sequentially"
	Count    = "one thread on each of three nodes does atomic adds on random pages"
	Acquire  = "8 goroutines on one CPU read remote pages, calling Acquire first"
	Touch    = "8 goroutines on one CPU read remote pages"
	Takeover = "a program on another node reads a page after the home node's worker gets SIGKILL"
	Second   = "a constant of one second, not measured"
)

// Values of Task.Peer for one of program.Workloads, keep.Workloads or the workloads above: with dmalloc, and without it.
const (
	Mapped = "on cluster memory"
	Plain  = "on its own"
)

// mappedRows measure programs that use cluster memory. bulk is the amount of data in the rows that transfer much of it.
func mappedRows(bulk uint64) []Row {
	const (
		page      = message.PageSize
		manyPages = 4096 * page

		// Descriptions that several rows share.
		held   = "8 B loads from a resident shared page"
		fault  = "page fault served by the home node"
		trip   = "a loopback round trip in Go"
		stream = "one loopback TCP connection, data discarded"
	)
	size := message.SizeText(bulk)

	// ours and plain return a task of a program with and without dmalloc. The arguments of newTask are the system, the workload,
	// the size, the connections and the operations in flight; a program counts as one of each.
	ours := func(work string, size uint64) Task { return newTask(Mapped, work, size, 1, 1) }
	plain := func(work string, size uint64) Task { return newTask(Plain, work, size, 1, 1) }

	// row takes the arguments of newRow: the name, descriptions of the workload and of the baseline, the unit, the target ratio,
	// and the two tasks. The target is a lower bound for a rate (PerSecond), and an upper bound for a time. Tail is the 99th
	// percentile of a time.
	row := func(name, work, against string, u Unit, aim float64, ours, theirs Task) Row {
		r := newRow(name, work, against, u, aim, ours, theirs)
		r.Group = "mapped"
		r.Heap = peer.HeapOne  // the cluster that must be running
		if ours.Size == bulk { // the workloads that transfer bulk bytes are slow
			r.Rounds = fewRounds
		}
		return r
	}
	// both times the same workload with and without dmalloc.
	both := func(name, text, against, work string, aim float64, size uint64) Row {
		return row(name, text, against, Seconds, aim, ours(work, size), plain(work, size))
	}
	// paged is both for a workload that runs with half of its heap paged out.
	paged := func(name, text, work string, aim float64, size uint64) Row {
		return both(name, text+", half of the heap paged out", "the same program without dmalloc", work, aim, size)
	}

	// The paging and parallel workloads have their full size if bulk is at least 1 GiB, and shrink with it to a sixteenth of that.
	bulkMiB := min(max(bulk>>20, 64), 1024)
	scaled := func(full uint64) uint64 { return full * bulkMiB / 1024 }
	var (
		sortBytes  = scaled(20_000_000)
		numbers    = scaled(1_600_000)
		entries    = scaled(1_000_000)
		pairs      = scaled(32_000_000)
		gridSide   = scaled(5120)
		joinedRows = scaled(2_000_000)
	)

	return []Row{
		// Loads and page faults. Redis and memcached read 8 bytes over 64 connections, with 64 reads in flight.
		row("held-redis", held, "Redis GET, volatile, 64 connections", PerSecond, 300,
			ours(Held, page), newTask(peer.RedisVolatile, "read", 8, 64, 64)),
		row("held-memcached", held, "memcached get, 64 connections", PerSecond, 300,
			ours(Held, page), newTask(peer.Memcached, "read", 8, 64, 64)),
		row("held-shm", held, "plain shared memory", PerSecond, 0.98, ours(Held, page), plain(HeldShm, page)),
		row("fault", fault, trip, Microseconds, 2.5, ours(Fault, manyPages), plain(Trip, manyPages)),
		row("fault-p99", fault, trip, Tail, 4, ours(Fault, manyPages), plain(Trip, manyPages)),
		row("handover", "page fault on a page written by a third node", trip, Microseconds, 3.5,
			ours(Handover, manyPages), plain(Trip, manyPages)),
		row("count-redis", "atomic adds on 16 shared pages, from 3 nodes", "Redis INCR, 3 clients", PerSecond, 2,
			ours(Count, 16*page), plain(program.RedisCounts, 0)),

		// Unmodified programs.
		row("malloc-redis", "redis-benchmark SET, with the server under dmalloc run", "Redis with its own allocator", PerSecond, 0.95,
			ours(program.RedisSets, 0), plain(program.RedisSets, 0)),
		row("malloc-python", "JSON encoding and decoding in Python, under dmalloc run", "glibc's malloc", Seconds, 1.1,
			ours(program.PythonJSON, 0), plain(program.PythonJSON, 0)),
		row("fork-redis", "forking Redis with "+size+" of data, under dmalloc run", "Redis with its own allocator", Seconds, 2,
			ours(program.RedisForks, bulk), plain(program.RedisForks, bulk)),

		// Paging.
		row("keep-miss", "random read of a paged-out heap page", trip, Microseconds, 4,
			ours(keep.Miss, scaled(128<<20)), plain(Trip, manyPages)),
		row("keep-scan", "sequential read of "+size+" of heap, half of it paged out", stream, Seconds, 3,
			ours(keep.Scan, bulk), newTask(peer.TCP, Receive, bulk, 1, 1)),
		paged("keep-sort", fmt.Sprintf("GNU sort of %.3g MB of random lines", float64(sortBytes)/1e6), keep.Sort, 14, sortBytes),
		paged("keep-numpy", "numpy statistics on 8 columns of "+grouped(float64(numbers))+" numbers", keep.Numpy, 1.5, numbers),
		paged("keep-dict", "a Python dict of "+grouped(float64(entries))+" strings", keep.Dict, 2, entries),

		// Parallel programs. Their sizes count operations, such as the 320 handoffs, or rows.
		both("mutex-private", grouped(float64(pairs))+" uncontended locks and unlocks of a private mutex, under dmalloc run",
			"glibc alone", program.Mutex, 1.2, pairs),
		row("mutex-handoff", "handing a contended pthread mutex to another node", trip, Microseconds, 8,
			ours(program.Handoff, scaled(320)), plain(Trip, manyPages)),
		both("malloc-shared", grouped(float64(pairs))+" dm_malloc+dm_free pairs, 16 to 512 B",
			"glibc's malloc and free", program.Malloc, 2, pairs),
		both("stencil", fmt.Sprintf("a stencil on a %d × %[1]d grid, on two nodes", gridSide),
			"two threads", program.Stencil, 1.5, gridSide),
		both("shm-postgres", "PostgreSQL parallel hash join of "+grouped(float64(joinedRows))+" rows, under dmalloc run --shm",
			"PostgreSQL without dmalloc", program.Join, 2, joinedRows),

		// Remote pages.
		row("go-acquire", "remote page reads using Acquire, 0.5 ms added link delay", "plain page faults", PerSecond, 6,
			ours(Acquire, 512*page), ours(Touch, 512*page)),
		row("takeover", "program stall when the home node's worker is killed", "a fixed limit of one second", Seconds, 1,
			ours(Takeover, page), plain(Second, 0)),
		row("scan", "sequential read of "+size+" of remote shared memory", stream, Seconds, 2,
			ours(Scan, bulk), newTask(peer.TCP, Receive, bulk, 1, 1)),
	}
}
