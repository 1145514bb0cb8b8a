package compare

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/lab/bench/httpload"
	"dmalloc/internal/lab/bench/peer"
	"dmalloc/message"
)

// Unit is the unit of a task's result.
type Unit string

const (
	PerSecond    Unit = "ops/s"
	Microseconds Unit = "µs (p50)"
	Tail         Unit = "µs (p99)"
	Seconds      Unit = "s"
	Percent      Unit = "% of a core"
)

// Workloads in addition to those of package peer.
const (
	Inside   = "leased read in a node" // by a process with an embedded node
	Upload   = "write a file"          // through the shell; the peer copies and syncs it
	Download = "read into a file"      // through the shell; the peer gets it through a connection
	Receive  = "receive"               // over a connection, discarding the data
	Failover = "failover"
	Idle     = "idle"
	Start    = "start" // of a second instance of the system

	EventFailover = "failover to the next event"

	SnapWait   = "writers' wait for a snapshot" // the baseline is the same load without snapshots
	SnapFirst  = "first snapshot"               // through the shell; the peer makes as many backups of a file with the same bytes
	SnapNext   = "next snapshot"                // likewise, with 1 % changed
	SnapRemove = "remove a snapshot"            // likewise: the oldest of SnapsKept
)

// SnapsKept is how many snapshots there are when the oldest is removed.
const SnapsKept = 20

// Task is one measurement.
type Task struct {
	Peer        string
	Work        string
	Size        uint64
	Connections int
	InFlight    int
	Batch       int // elements in each operation, which are counted one by one; 0 without batches
}

// Row is one comparison.
type Row struct {
	Name       string
	Work       string // description for the table
	Against    string
	Group      string // of --peers
	Server     string // the server of package peer that must be running; "" for none
	Heap       string // the dmalloc cluster that must be running
	Unit       Unit
	Aim        float64 // 0: none
	UpperBound bool    // Aim is an upper bound instead of a lower bound
	Ours       Task
	Theirs     Task
	Rounds     int  // limit on rounds; 0: no limit
	Asked      bool // measured only if the row or its group is requested
}

// Groups lists the valid values of --peers.
var Groups = []string{"etcd", "raw", "redis", "machine", "dmalloc", "restic", "borg", "pouchdb", "mapped"}

// fanOutWatchers is just below a node's limit on watchers.
const fanOutWatchers = 4000

// fewRounds limits the rounds of slow workloads.
const fewRounds = 3

// newTask returns a task with the given size and concurrency.
func newTask(system, work string, size uint64, connections, inFlight int) Task {
	return Task{Peer: system, Work: work, Size: size, Connections: connections, InFlight: inFlight}
}

// batched is a task of batches of 16-byte elements, over 8 connections.
func batched(system, work string, batch, inFlight int) Task {
	return Task{Peer: system, Work: work, Size: 16, Connections: 8, InFlight: inFlight, Batch: batch}
}

// Rows returns all comparisons. bulk is the size of the transferred file, and held is the size of the heap in the snapshot rows.
func Rows(bulk, held uint64) []Row {
	const heap, word = peer.Heap, 16
	rate := func(name, work, against, group, server string, aim float64, ours, theirs Task) Row {
		return Row{Name: name, Work: work, Against: against, Group: group, Server: server, Unit: PerSecond, Aim: aim, Ours: ours, Theirs: theirs}
	}
	size := message.SizeText(bulk)
	rows := []Row{
		rate("writes-etcd", "durable 16 B writes, 256 in flight", "etcd put", "etcd", peer.Etcd, 8,
			newTask(heap, "write", word, 8, 256), newTask(peer.Etcd, "write", word, 8, 256)),
		rate("pairs-etcd", "malloc+free pairs, 256 in flight", "etcd put+delete", "etcd", peer.Etcd, 8,
			newTask(heap, "pair", word, 8, 256), newTask(peer.Etcd, "pair", word, 8, 256)),
		rate("reads-etcd", "linearizable 16 B reads, 256 in flight", "etcd get, linearizable", "etcd", peer.Etcd, 12,
			newTask(heap, "read", word, 8, 256), newTask(peer.Etcd, "read", word, 8, 256)),
		rate("pages-etcd", "durable 4 KiB writes, 64 in flight", "etcd put", "etcd", peer.Etcd, 4,
			newTask(heap, "write", 4096, 8, 64), newTask(peer.Etcd, "write", 4096, 8, 64)),
		rate("writes-etcd-one", "durable 16 B writes, 256 in flight, one company", "etcd put", "etcd", peer.Etcd, 8,
			newTask(peer.HeapOne, "write", word, 8, 256), newTask(peer.Etcd, "write", word, 8, 256)),
		rate("pairs-etcd-one", "malloc+free pairs, 256 in flight, one company", "etcd put+delete", "etcd", peer.Etcd, 8,
			newTask(peer.HeapOne, "pair", word, 8, 256), newTask(peer.Etcd, "pair", word, 8, 256)),
		rate("reads-etcd-one", "linearizable 16 B reads, 256 in flight, one company", "etcd get, linearizable", "etcd", peer.Etcd, 12,
			newTask(peer.HeapOne, "read", word, 8, 256), newTask(peer.Etcd, "read", word, 8, 256)),
		rate("pages-etcd-one", "durable 4 KiB writes, 64 in flight, one company", "etcd put", "etcd", peer.Etcd, 4,
			newTask(peer.HeapOne, "write", 4096, 8, 64), newTask(peer.Etcd, "write", 4096, 8, 64)),

		rate("writes-raw", "durable 16 B writes, 256 in flight", "raw Dragonboat, one proposal per write", "raw", peer.Raw, 1.3,
			newTask(heap, "write", word, 8, 256), newTask(peer.Raw, "write", word, 8, 256)),
		{Name: "latency-raw", Work: "durable 16 B write, 1 in flight", Against: "raw Dragonboat", Group: "raw", Server: peer.Raw,
			Unit: Microseconds, Aim: 1.25, UpperBound: true, Ours: newTask(heap, "write", word, 1, 1), Theirs: newTask(peer.Raw, "write", word, 1, 1)},
		rate("writes-raw-groups", "durable 16 B writes, 256 in flight", "raw Dragonboat, one group per company", "raw", peer.RawGroups, 1.3,
			newTask(heap, "write", word, 8, 256), newTask(peer.RawGroups, "write", word, 8, 256)),
		rate("writes-raw-one", "durable 16 B writes, 256 in flight, one company", "raw Dragonboat, one proposal per write", "raw", peer.Raw, 1.3,
			newTask(peer.HeapOne, "write", word, 8, 256), newTask(peer.Raw, "write", word, 8, 256)),
		rate("writes-raw-in-process", "durable 16 B writes, 256 in flight", "raw Dragonboat, clients and replicas in one process", "raw", "", 0,
			newTask(heap, "write", word, 8, 256), newTask(peer.RawInside, "write", word, 1, 256)),
		{Name: "latency-raw-in-process", Work: "durable 16 B write, 1 in flight", Against: "raw Dragonboat, client and replicas in one process", Group: "raw",
			Unit: Microseconds, UpperBound: true, Ours: newTask(heap, "write", word, 1, 1), Theirs: newTask(peer.RawInside, "write", word, 1, 1)},

		rate("writes-redis", "durable 16 B writes, 256 in flight", "Redis SET+WAIT, appendfsync always", "redis", peer.Redis, 0,
			newTask(heap, "write", word, 8, 256), newTask(peer.Redis, "write", word, 256, 256)),
		rate("reads-redis", "linearizable 16 B reads, 64 connections, 1 in flight each", "Redis GET, volatile", "redis", peer.RedisVolatile, 0,
			newTask(heap, "read", word, 64, 64), newTask(peer.RedisVolatile, "read", word, 64, 64)),
		rate("leased-remote-redis", "16 B reads from a node that holds a read lease, 64 connections, 1 in flight each", "Redis GET, volatile", "redis", peer.RedisVolatile, 0,
			newTask(heap, peer.LeasedRead, word, 64, 64), newTask(peer.RedisVolatile, "read", word, 64, 64)),
		rate("reads-redis-one", "linearizable 16 B reads, 64 connections, 1 in flight each, one company", "Redis GET, volatile", "redis", peer.RedisVolatile, 0,
			newTask(peer.HeapOne, "read", word, 64, 64), newTask(peer.RedisVolatile, "read", word, 64, 64)),
		rate("leased-redis", "16 B reads under a read lease, from an embedded node", "Redis GET, volatile, 64 connections", "redis", peer.RedisVolatile, 20,
			newTask(heap, Inside, word, 1, 0), newTask(peer.RedisVolatile, "read", word, 64, 64)),

		rate("register-reads", "register reads, 16 B, 256 in flight", "heap reads (Raft)", "dmalloc", "", 0,
			newTask(heap, "regread", word, 8, 256), newTask(heap, "read", word, 8, 256)),
		rate("register-reads-quorum", "register reads, 16 B, 256 in flight", "heap reads confirmed by a majority", "dmalloc", "", 0,
			newTask(heap, "regread", word, 8, 256), newTask(heap, peer.ConfirmedRead, word, 8, 256)),
		rate("register-writes", "register writes, 16 B, 256 in flight", "heap writes (Raft)", "dmalloc", "", 0,
			newTask(heap, "regwrite", word, 8, 256), newTask(heap, "write", word, 8, 256)),
		signedRow("signed-reads", "signed register reads, 16 B, 4 replicas, 64 in flight", "regread", PerSecond, 64),
		signedRow("signed-writes", "signed register writes, 16 B, 4 replicas, 64 in flight", "regwrite", PerSecond, 64),
		signedRow("signed-read-latency", "signed register read, 16 B, 4 replicas, 1 in flight", "regread", Microseconds, 1),
		signedRow("signed-write-latency", "signed register write, 16 B, 4 replicas, 1 in flight", "regwrite", Microseconds, 1),

		rate("change-etcd", "optimistic 16 B read-modify-write, 256 in flight", "etcd get, then Txn on the revision", "etcd", peer.Etcd, 3,
			newTask(heap, peer.Change, word, 8, 256), newTask(peer.Etcd, peer.Change, word, 8, 256)),
		rate("batch-writes", "durable 16 B writes in batches of 1024, 16 batches in flight", "single writes, 256 in flight", "dmalloc", "", 10,
			batched(heap, peer.BatchWrite, 1024, 16), newTask(heap, "write", word, 8, 256)),
		// These two are between rows without etcd, so that the millions of revisions that they leave burden no other row.
		rate("batch-put-etcd", "table puts of 16 B values in batches of 128, 64 batches in flight", "etcd Txn of 128 puts", "etcd", peer.Etcd, 6,
			batched(heap, peer.BatchPut, 128, 64), batched(peer.Etcd, peer.BatchPut, 128, 64)),
		rate("batch-writes-etcd", "durable 16 B writes in batches of 128, 64 batches in flight", "etcd Txn of 128 puts", "etcd", peer.Etcd, 8,
			batched(heap, peer.BatchWrite, 128, 64), batched(peer.Etcd, peer.BatchPut, 128, 64)),
		{Name: "change-two", Work: "atomic 16 B write across two companies, 1 in flight", Against: "a single write", Group: "dmalloc",
			Unit: Microseconds, Aim: 2.5, UpperBound: true, Ours: newTask(heap, peer.ChangeTwo, word, 1, 1), Theirs: newTask(heap, "write", word, 1, 1)},
		rate("table-put-etcd", "table puts of 16 B values, 256 in flight", "etcd put", "etcd", peer.Etcd, 6,
			newTask(heap, peer.TablePut, word, 8, 256), newTask(peer.Etcd, "write", word, 8, 256)),
		rate("table-get-etcd", "table gets of 16 B values, 256 in flight", "etcd get, linearizable", "etcd", peer.Etcd, 10,
			newTask(heap, peer.TableGet, word, 8, 256), newTask(peer.Etcd, "read", word, 8, 256)),
		rate("http-put-etcd", "table puts over HTTP, 64 connections", "etcd put, JSON gateway", "etcd", peer.Etcd, 3,
			newTask(heap, httpload.Put, word, 64, 64), newTask(peer.Etcd, httpload.Put, word, 64, 64)),
		rate("http-get-etcd", "table gets over HTTP, 64 connections", "etcd get, linearizable, JSON gateway", "etcd", peer.Etcd, 3,
			newTask(heap, httpload.Get, word, 64, 64), newTask(peer.Etcd, httpload.Get, word, 64, 64)),
		rate("lock-etcd", "lock and unlock without contention, 256 in flight", "etcd mutex, one lease per connection", "etcd", peer.Etcd, 3,
			newTask(heap, peer.LockPair, word, 8, 256), newTask(peer.Etcd, peer.LockPair, word, 8, 256)),
		{Name: "lock-handoff-etcd", Work: "time from an unlock until a waiter has the lock", Against: "etcd mutex", Group: "etcd", Server: peer.Etcd,
			Unit: Microseconds, Aim: 1, UpperBound: true, Ours: newTask(heap, peer.LockHandoff, word, 2, 1), Theirs: newTask(peer.Etcd, peer.LockHandoff, word, 2, 1)},
		{Name: "table-event-etcd", Work: "time from a put to its notification, 1000 puts/s", Against: "etcd put and watch", Group: "etcd", Server: peer.Etcd,
			Unit: Microseconds, Aim: 1, UpperBound: true, Ours: newTask(heap, peer.KeyEvent, word, 2, 256), Theirs: newTask(peer.Etcd, peer.KeyEvent, word, 2, 256)},
		rate("document-edit", "single-entry edits of 10-entry documents, 256 in flight", "durable 16 B writes", "dmalloc", "", 0.6,
			newTask(heap, peer.DocumentEdit, word, 8, 256), newTask(heap, "write", word, 8, 256)),
		rate("document-edit-etcd", "single-entry edits of 10-entry documents, 256 in flight", "etcd put", "etcd", peer.Etcd, 2.5,
			newTask(heap, peer.DocumentEdit, word, 8, 256), newTask(peer.Etcd, "write", word, 8, 256)),
		{Name: "document-event-etcd", Work: "time from an edit to its notification, 1000 edits/s", Against: "etcd put and watch", Group: "etcd", Server: peer.Etcd,
			Unit: Microseconds, Aim: 1, UpperBound: true, Rounds: fewRounds, Ours: newTask(heap, peer.Event, word, 2, 256), Theirs: newTask(peer.Etcd, peer.Event, word, 2, 256)},
		{Name: "document-crowd-etcd", Work: "time to notify 4000 watchers on one node of an edit", Against: "etcd put and watch", Group: "etcd", Server: peer.Etcd,
			Unit: Microseconds, Aim: 1, UpperBound: true, Rounds: fewRounds, Ours: newTask(heap, peer.Crowd, word, 1, fanOutWatchers), Theirs: newTask(peer.Etcd, peer.Crowd, word, 1, fanOutWatchers)},
		rate("document-edit-large", "single-entry edits of 1000-entry documents, 64 in flight", "durable 16 B writes", "dmalloc", "", 0,
			newTask(heap, peer.DocumentEditLarge, word, 8, 64), newTask(heap, "write", word, 8, 64)),

		{Name: "file-write", Work: "writing a " + size + " file with the shell", Against: "dd conv=fsync, one copy per replica", Group: "machine",
			Unit: Seconds, UpperBound: true, Rounds: fewRounds, Ours: newTask(heap, Upload, bulk, 1, 1), Theirs: newTask(peer.Disk, Upload, bulk, 1, 1)},
		{Name: "file-read", Work: "reading " + size + " into a file with the shell", Against: "one loopback TCP connection, into a file", Group: "machine",
			Unit: Seconds, Aim: 2, UpperBound: true, Rounds: fewRounds, Ours: newTask(heap, Download, bulk, 1, 1), Theirs: newTask(peer.TCP, Download, bulk, 1, 1)},
		{Name: "file-read-discard", Work: "reading " + size + " into a file with the shell", Against: "one loopback TCP connection, data discarded", Group: "machine",
			Unit: Seconds, UpperBound: true, Rounds: fewRounds, Ours: newTask(heap, Download, bulk, 1, 1), Theirs: newTask(peer.TCP, Receive, bulk, 1, 1)},

		{Name: "snap-wait", Work: "write stall during a snapshot, five companies, 64 writes in flight", Against: "write latency at the same load, without snapshots", Group: "dmalloc",
			Unit: Microseconds, Aim: 2.5, UpperBound: true, Ours: newTask(peer.HeapFive, SnapWait, word, 8, 64), Theirs: newTask(peer.HeapFive, "write", word, 8, 64)},
	}
	rows = append(rows, featureRows()...)
	rows = append(rows, snapRows(held, peer.Restic, "restic backup", "restic forget --prune")...)
	rows = append(rows, snapRows(held, peer.Borg, "borg create", "borg delete, compact")...)
	rows = append(rows,
		// The failover rows come after the other cluster rows, because they move the leaders.
		Row{Name: "failover-etcd", Work: "failover: leader killed to next acknowledged write, default settings", Against: "etcd", Group: "etcd", Server: peer.Etcd,
			Unit: Seconds, Aim: 0.5, UpperBound: true, Ours: newTask(heap, Failover, word, 1, 1), Theirs: newTask(peer.Etcd, Failover, word, 1, 1)},
		Row{Name: "event-failover-etcd", Work: "failover: leader killed to next notification, default settings", Against: "etcd watch", Group: "etcd", Server: peer.Etcd,
			Unit: Seconds, Aim: 1, UpperBound: true, Rounds: fewRounds, Ours: newTask(peer.HeapOne, EventFailover, word, 2, 1), Theirs: newTask(peer.Etcd, EventFailover, word, 2, 1)},
	)
	rows = append(rows,
		syncRow("documents-first", "initial sync of 10,000 documents of 3 KB to a file", peer.SyncFirst, 0.05),
		syncRow("documents-next", "second sync of the 10,000 documents, no changes", peer.SyncNext, 0.5))
	for i := range rows {
		if rows[i].Ours.Work != Inside { // which has a cluster of its own
			rows[i].Heap = rows[i].Ours.Peer
		}
	}
	return append(rows, mappedRows(bulk)...)
}

// signedRow compares signed registers with plain ones.
func signedRow(name, text, work string, unit Unit, inFlight int) Row {
	connections := min(inFlight, 8)
	return Row{Name: name, Work: text, Against: "plain registers", Group: "dmalloc", Server: peer.Heap, Unit: unit, UpperBound: unit == Microseconds,
		Ours: newTask(peer.HeapSigned, work, 16, connections, inFlight), Theirs: newTask(peer.Heap, work, 16, connections, inFlight)}
}

// syncRow compares the synchronization of documents to a local copy.
func syncRow(name, text, work string, aim float64) Row {
	const size = peer.SyncedSize
	return Row{Name: name + "-pouchdb", Work: text, Against: "PouchDB with its own server", Group: peer.PouchDB, Server: peer.PouchDB, Unit: Seconds, Aim: aim, UpperBound: true,
		Rounds: fewRounds, Asked: true, Ours: newTask(peer.Heap, work, size, 1, 1), Theirs: newTask(peer.PouchDB, work, size, 1, 1)}
}

// snapRows compare snapshots with the backups of another program.
func snapRows(held uint64, program, backup, remove string) []Row {
	row := func(name, work, text, against string, aim float64) Row {
		return Row{Name: name + "-" + program, Work: text, Against: against, Group: program, Server: program, Unit: Seconds, Aim: aim, UpperBound: true, Rounds: fewRounds,
			Ours: newTask(peer.Heap, work, held, 1, 1), Theirs: newTask(program, work, held, 1, 1)}
	}
	size := message.SizeText(held)
	return []Row{
		row("snap-first", SnapFirst, "first snapshot of a "+size+" heap", backup, 0.5),
		row("snap-next", SnapNext, "incremental snapshot, 1% changed", backup, 0.05),
		row("snap-rm", SnapRemove, fmt.Sprintf("removing the oldest of %d snapshots", SnapsKept), remove, 0.1),
	}
}

// Select returns the rows with the given names and groups. With neither, it returns all rows except those that run only on request.
func Select(all []Row, names, groups []string) ([]Row, error) {
	var known []string
	for _, r := range all {
		known = append(known, r.Name)
	}
	for _, c := range []struct {
		label       string
		asked, have []string
	}{{"row", names, known}, {"peer", groups, Groups}} {
		for _, a := range c.asked {
			if !slices.Contains(c.have, a) {
				return nil, message.Errorf(message.InvalidArgument, "unknown %s %s; choose from %s", c.label, message.Quote(a), strings.Join(c.have, ", "))
			}
		}
	}
	kept := slices.DeleteFunc(slices.Clone(all), func(r Row) bool {
		return r.Asked && len(names)+len(groups) == 0 || len(names) > 0 && !slices.Contains(names, r.Name) || len(groups) > 0 && !slices.Contains(groups, r.Group)
	})
	if len(kept) == 0 {
		return nil, message.Errorf(message.InvalidArgument, "none of the rows %s uses the peers %s", strings.Join(names, ", "), strings.Join(groups, ", "))
	}
	return kept, nil
}

// aim formats the row's target ratio.
func (r *Row) aim() string {
	switch {
	case r.Aim == 0:
		return "-"
	case r.UpperBound:
		return fmt.Sprintf("at most %g", r.Aim)
	}
	return fmt.Sprintf("at least %g", r.Aim)
}
