package compare

import (
	"dmalloc/internal/lab/bench/peer"
	"dmalloc/message"
)

// Works of programs, each named as the page describes it. Node 0 is the home of their shared memory.
const (
	Held     = "a Go program loads from a page that its node has"
	HeldShm  = "the same program loads from the kernel's shared memory"
	Fault    = "a program on node 1 reads pages that one on node 0 has written, in no order"
	Handover = "a program on node 1 reads pages that one on node 2 has written, in no order"
	Trip     = "a Go process asks another for 4 KiB over loopback"
	Scan     = "a program on node 1 reads pages that one on node 0 has written, in order"
	Count    = "one thread on each of three nodes adds on random pages"
	Acquire  = "8 goroutines on one processor read pages of another node, each after Acquire"
	Touch    = "8 goroutines on one processor read pages of another node"
	Takeover = "the home's worker gets SIGKILL, and a program on another node reads a page"
	Second   = "one second, which is not measured"
)

// Peers that run a work of package peer's Programs, or one of the above.
const (
	Mapped = "on cluster memory"
	Plain  = "on its own"
)

func mappedRows(bulk uint64) []Row {
	const page = message.PageSize
	ours := func(work string, size uint64) Task { return in(Mapped, work, size, 1, 1) }
	plain := func(work string, size uint64) Task { return in(Plain, work, size, 1, 1) }
	row := func(name, work, against string, u Unit, aim float64, ours, theirs Task) Row {
		r := Row{Name: name, Work: work, Against: against, Group: "mapped", Heap: peer.HeapOne, Unit: u, Aim: aim, Most: u != PerSecond, Ours: ours, Theirs: theirs}
		if theirs.Work == "read" {
			r.Server = theirs.Peer
		}
		if ours.Size == bulk {
			r.Rounds = fewRounds
		}
		return r
	}
	const held, fault, trip, many = "8 B loads from a shared page that the node has", "fault on a page that its home has", "a round trip in Go, on loopback", 4096 * page
	size := message.SizeText(bulk)
	return []Row{
		row("held-redis", held, "Redis GET, volatile, 64 connections", PerSecond, 300, ours(Held, page), in(peer.RedisVolatile, "read", 8, 64, 64)),
		row("held-memcached", held, "memcached get, 64 connections", PerSecond, 300, ours(Held, page), in(peer.Memcached, "read", 8, 64, 64)),
		row("held-shm", held, "plain shared memory", PerSecond, 0.98, ours(Held, page), plain(HeldShm, page)),
		row("fault", fault, trip, Microseconds, 1.8, ours(Fault, many), plain(Trip, many)),
		row("fault-p99", fault, trip, Tail, 4, ours(Fault, many), plain(Trip, many)),
		row("handover", "fault on a page that a third node has written", trip, Microseconds, 3.5, ours(Handover, many), plain(Trip, many)),
		row("count-redis", "atomic adds on 16 shared pages, from 3 nodes", "Redis INCR, 3 clients", PerSecond, 2, ours(Count, 16*page), plain(peer.RedisCounts, 0)),
		row("malloc-redis", "redis-benchmark SET, the server under dmalloc run", "its own allocator", PerSecond, 0.95, ours(peer.RedisSets, 0), plain(peer.RedisSets, 0)),
		row("malloc-python", "JSON in Python, under dmalloc run", "glibc's malloc", Seconds, 1.1, ours(peer.PythonJSON, 0), plain(peer.PythonJSON, 0)),
		row("fork-redis", "fork of Redis with "+size+", under dmalloc run", "its own allocator", Seconds, 2, ours(peer.RedisForks, bulk), plain(peer.RedisForks, bulk)),
		row("go-acquire", "pages read after Acquire, over a link that is slowed by 0.5 ms", "plain touch", PerSecond, 6, ours(Acquire, 512*page), ours(Touch, 512*page)),
		row("takeover", "stall of a program when the home's worker is killed", "one second", Seconds, 1, ours(Takeover, page), plain(Second, 0)),
		row("scan", size+" of shared memory read from another node, in order", "one loopback TCP connection, thrown away", Seconds, 2, ours(Scan, bulk), in(peer.TCP, Receive, bulk, 1, 1)),
	}
}
