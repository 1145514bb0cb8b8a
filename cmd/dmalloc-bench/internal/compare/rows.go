package compare

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/delay"
	"dmalloc/cmd/dmalloc-bench/internal/httpload"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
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
	Upload   = "write a file"          // with the shell; the baseline copies and syncs the file
	Download = "read into a file"      // with the shell; the baseline receives the file over a connection
	Receive  = "receive"               // over a connection, discarding the data
	Failover = "failover"
	Idle     = "idle"
	Start    = "start" // starts a second instance of the system

	EventFailover = "failover to the next event"

	SnapWait = "writers' wait for a snapshot" // the baseline is the same load without snapshots

	// These run in the shell. The baseline makes the same number of backups of a file with the same bytes.
	SnapFirst  = "first snapshot"
	SnapNext   = "next snapshot"     // after 1% of the data has changed
	SnapRemove = "remove a snapshot" // the oldest of SnapsKept
)

// SnapsKept is how many snapshots there are when the oldest is removed.
const SnapsKept = 20

// Task is one measurement.
type Task struct {
	Peer        string // the system to measure, named as in package peer
	Work        string // the workload
	Size        uint64 // bytes of one operation, or of all data in a bulk workload
	Connections int
	InFlight    int           // concurrent operations, over all connections
	Batch       int           // elements in each operation, which are counted one by one; 0 without batches
	Pause       time.Duration // mean of a client's random pause before each operation
}

// Row is one comparison: a task on dmalloc, the task on a baseline that it is compared with, and what both need in order to run.
type Row struct {
	Name       string
	Work       string // description for the table
	Against    string // description of the baseline
	Group      string // the value of --peers that selects the row
	Server     string // the server of package peer that must be running; "" for none
	Heap       string // the dmalloc cluster that must be running
	Unit       Unit
	Aim        float64          // target for the ratio of our result to theirs; 0 means none
	UpperBound bool             // Aim is an upper bound instead of a lower bound
	Ours       Task             // on dmalloc
	Theirs     Task             // on the baseline
	Rounds     int              // limit on rounds; 0: no limit
	Asked      bool             // measured only if the row or its group is requested
	Conditions delay.Conditions // of both servers
}

// Groups lists the valid values of --peers.
var Groups = []string{"etcd", "raw", "redis", "machine", "dmalloc", "restic", "borg", "pouchdb", "mapped", Network}

// fanOutWatchers is just below a node's limit on watchers.
const fanOutWatchers = 4000

// fewRounds limits the rounds of slow workloads.
const fewRounds = 3

const (
	heap = peer.Heap // a dmalloc cluster with default settings
	word = 16        // bytes of a small operation
)

// many and one return a task of small operations: with 256 in flight over 8 connections, and with one at a time.
func many(system, work string) Task { return newTask(system, work, word, 8, 256) }
func one(system, work string) Task  { return newTask(system, work, word, 1, 1) }

// newTask returns a task with the given size and concurrency.
func newTask(system, work string, size uint64, connections, inFlight int) Task {
	return Task{Peer: system, Work: work, Size: size, Connections: connections, InFlight: inFlight}
}

// batched is a task of batches of 16-byte elements, over 8 connections.
func batched(system, work string, batch, inFlight int) Task {
	return Task{Peer: system, Work: work, Size: 16, Connections: 8, InFlight: inFlight, Batch: batch}
}

// groupOf maps each baseline other than dmalloc itself to its group.
var groupOf = map[string]string{
	peer.Etcd:          "etcd",
	peer.Raw:           "raw",
	peer.RawGroups:     "raw",
	peer.RawInside:     "raw",
	peer.Redis:         "redis",
	peer.RedisVolatile: "redis",
	peer.Disk:          "machine",
	peer.TCP:           "machine",
	peer.Restic:        "restic",
	peer.Borg:          "borg",
	peer.PouchDB:       "pouchdb",
}

// newRow returns a row, and derives its group, servers and rounds from its tasks. work and against describe the workload and the
// baseline. aim is the target for the ratio of the two results, or 0 for none.
func newRow(name, work, against string, unit Unit, aim float64, ours, theirs Task) Row {
	r := Row{
		Name:       name,
		Work:       work,
		Against:    against,
		Group:      cmp.Or(groupOf[theirs.Peer], "dmalloc"),
		Heap:       ours.Peer,
		Unit:       unit,
		Aim:        aim,
		UpperBound: unit != PerSecond, // for times and CPU use, less is better
		Ours:       ours,
		Theirs:     theirs,
		Asked:      theirs.Peer == peer.PouchDB,
	}

	// The baseline needs no server if it uses the same cluster as our task, or runs in the client's process.
	needNoServer := []string{ours.Peer, peer.RawInside, peer.Disk, peer.TCP, Plain}
	if !slices.Contains(needNoServer, theirs.Peer) {
		r.Server = theirs.Peer
	}

	// Adjust for a workload that needs no shared cluster, and for the slow ones.
	switch ours.Work {
	case Inside:
		r.Heap = "" // it has a cluster of its own
	case Upload, Download, SnapFirst, SnapNext, SnapRemove, EventFailover,
		peer.Event, peer.Crowd, peer.SyncFirst, peer.SyncNext:
		r.Rounds = fewRounds
	}
	return r
}

// Rows returns all comparisons but NetworkRows. bulk is the size of the transferred file, and held is the size of the heap in the
// snapshot rows. Each entry has this form:
//
//	newRow(name, description of the workload, description of the baseline, unit, aim,
//		the task on dmalloc, the task on the baseline)
//
// The aim is a lower bound for a rate, and an upper bound for a time: "PerSecond, 10" asks for at least 10 times the baseline's
// rate, and "Seconds, 0.5" for at most half of its time. The numbers of newTask are the size of an operation, the connections,
// and the operations in flight.
func Rows(bulk, held uint64) []Row {
	size := message.SizeText(bulk)
	rows := []Row{
		// etcd.
		newRow("writes-etcd", "durable 16 B writes, 256 in flight", "etcd put", PerSecond, 10,
			many(heap, "write"), many(peer.Etcd, "write")),
		newRow("pairs-etcd", "malloc+free pairs, 256 in flight", "etcd put+delete", PerSecond, 9,
			many(heap, "pair"), many(peer.Etcd, "pair")),
		newRow("reads-etcd", "linearizable 16 B reads, 256 in flight", "etcd get, linearizable", PerSecond, 12,
			many(heap, "read"), many(peer.Etcd, "read")),
		newRow("pages-etcd", "durable 4 KiB writes, 64 in flight", "etcd put", PerSecond, 4,
			newTask(heap, "write", 4096, 8, 64), newTask(peer.Etcd, "write", 4096, 8, 64)),
		newRow("writes-etcd-one", "durable 16 B writes, 256 in flight, one company", "etcd put", PerSecond, 8,
			many(peer.HeapOne, "write"), many(peer.Etcd, "write")),
		newRow("pairs-etcd-one", "malloc+free pairs, 256 in flight, one company", "etcd put+delete", PerSecond, 8,
			many(peer.HeapOne, "pair"), many(peer.Etcd, "pair")),
		newRow("reads-etcd-one", "linearizable 16 B reads, 256 in flight, one company", "etcd get, linearizable", PerSecond, 12,
			many(peer.HeapOne, "read"), many(peer.Etcd, "read")),
		newRow("pages-etcd-one", "durable 4 KiB writes, 64 in flight, one company", "etcd put", PerSecond, 4,
			newTask(peer.HeapOne, "write", 4096, 8, 64), newTask(peer.Etcd, "write", 4096, 8, 64)),
		newRow("writes-etcd-five", "durable 16 B writes, 256 in flight, five nodes", "etcd put, one member per replica", PerSecond, 0,
			many(peer.HeapFiveNodes, "write"), many(peer.Etcd, "write")),

		// The Raft library alone.
		newRow("writes-raw", "durable 16 B writes, 256 in flight", "raw Dragonboat, one proposal per write", PerSecond, 1.3,
			many(heap, "write"), many(peer.Raw, "write")),
		newRow("latency-raw", "durable 16 B write, 1 in flight", "raw Dragonboat", Microseconds, 1.25,
			one(heap, "write"), one(peer.Raw, "write")),
		newRow("writes-raw-groups", "durable 16 B writes, 256 in flight, one company per node",
			"raw Dragonboat, one group per company", PerSecond, 1.3,
			many(peer.HeapSpread, "write"), many(peer.RawGroups, "write")),
		newRow("writes-raw-one", "durable 16 B writes, 256 in flight, one company",
			"raw Dragonboat, one proposal per write", PerSecond, 1.3,
			many(peer.HeapOne, "write"), many(peer.Raw, "write")),
		newRow("writes-raw-in-process", "durable 16 B writes, 256 in flight",
			"raw Dragonboat, clients and replicas in one process", PerSecond, 0,
			many(heap, "write"), newTask(peer.RawInside, "write", word, 1, 256)),
		newRow("latency-raw-in-process", "durable 16 B write, 1 in flight",
			"raw Dragonboat, client and replicas in one process", Microseconds, 0,
			one(heap, "write"), one(peer.RawInside, "write")),

		// Redis.
		newRow("writes-redis", "durable 16 B writes, 256 in flight", "Redis SET+WAIT, appendfsync always", PerSecond, 0,
			many(heap, "write"), newTask(peer.Redis, "write", word, 256, 256)),
		newRow("reads-redis", "linearizable 16 B reads, 64 connections, 1 in flight each", "Redis GET, volatile", PerSecond, 0,
			newTask(heap, "read", word, 64, 64), newTask(peer.RedisVolatile, "read", word, 64, 64)),
		newRow("leased-remote-redis", "16 B reads from a node that holds a read lease, 64 connections, 1 in flight each",
			"Redis GET, volatile", PerSecond, 0,
			newTask(heap, peer.LeasedRead, word, 64, 64), newTask(peer.RedisVolatile, "read", word, 64, 64)),
		newRow("reads-redis-one", "linearizable 16 B reads, 64 connections, 1 in flight each, one company",
			"Redis GET, volatile", PerSecond, 0,
			newTask(peer.HeapOne, "read", word, 64, 64), newTask(peer.RedisVolatile, "read", word, 64, 64)),
		newRow("leased-redis", "16 B reads under a read lease, from an embedded node",
			"Redis GET, volatile, 64 connections", PerSecond, 20,
			newTask(heap, Inside, word, 1, 0), newTask(peer.RedisVolatile, "read", word, 64, 64)), // Inside sets its own concurrency

		// Registers.
		newRow("register-reads", "register reads, 16 B, 256 in flight", "heap reads (Raft)", PerSecond, 0,
			many(heap, "regread"), many(heap, "read")),
		newRow("register-reads-quorum", "register reads, 16 B, 256 in flight", "heap reads confirmed by a majority", PerSecond, 0,
			many(heap, "regread"), many(heap, peer.ConfirmedRead)),
		newRow("register-writes", "register writes, 16 B, 256 in flight", "heap writes (Raft)", PerSecond, 0,
			many(heap, "regwrite"), many(heap, "write")),
		signedRow("signed-reads", "signed register reads, 16 B, 4 replicas, 64 in flight", "regread", PerSecond, 64),
		signedRow("signed-writes", "signed register writes, 16 B, 4 replicas, 64 in flight", "regwrite", PerSecond, 64),
		signedRow("signed-read-latency", "signed register read, 16 B, 4 replicas, 1 in flight", "regread", Microseconds, 1),
		signedRow("signed-write-latency", "signed register write, 16 B, 4 replicas, 1 in flight", "regwrite", Microseconds, 1),

		// Transactions and batches.
		newRow("change-etcd", "optimistic 16 B read-modify-write, 256 in flight", "etcd get, then Txn on the revision", PerSecond, 3,
			many(heap, peer.Change), many(peer.Etcd, peer.Change)),
		newRow("batch-writes", "durable 16 B writes in batches of 1024, 16 batches in flight",
			"single writes, 256 in flight", PerSecond, 10,
			batched(heap, peer.BatchWrite, 1024, 16), many(heap, "write")),
		newRow("batch-put-etcd", "table puts of 16 B values in batches of 128, 64 batches in flight",
			"etcd Txn of 128 puts", PerSecond, 6,
			batched(heap, peer.BatchPut, 128, 64), batched(peer.Etcd, peer.BatchPut, 128, 64)),
		newRow("batch-writes-etcd", "durable 16 B writes in batches of 128, 64 batches in flight",
			"etcd Txn of 128 puts", PerSecond, 8,
			batched(heap, peer.BatchWrite, 128, 64), batched(peer.Etcd, peer.BatchPut, 128, 64)),
		newRow("change-two", "atomic 16 B write across two companies, 1 in flight", "a single write", Microseconds, 2.5,
			one(heap, peer.ChangeTwo), one(heap, "write")),

		// Tables and locks.
		newRow("table-put-etcd", "table puts of 16 B values, 256 in flight", "etcd put", PerSecond, 8,
			many(heap, peer.TablePut), many(peer.Etcd, "write")),
		newRow("table-get-etcd", "table gets of 16 B values, 256 in flight", "etcd get, linearizable", PerSecond, 10,
			many(heap, peer.TableGet), many(peer.Etcd, "read")),
		newRow("http-put-etcd", "table puts over HTTP, 64 connections", "etcd put, JSON gateway", PerSecond, 3.5,
			newTask(heap, httpload.Put, word, 64, 64), newTask(peer.Etcd, httpload.Put, word, 64, 64)),
		newRow("http-get-etcd", "table gets over HTTP, 64 connections", "etcd get, linearizable, JSON gateway", PerSecond, 3,
			newTask(heap, httpload.Get, word, 64, 64), newTask(peer.Etcd, httpload.Get, word, 64, 64)),
		newRow("http-keyed-etcd", "table puts over HTTP with an idempotency key, 64 connections", "etcd put, JSON gateway", PerSecond, 0,
			newTask(heap, httpload.KeyedPut, word, 64, 64), newTask(peer.Etcd, httpload.Put, word, 64, 64)),
		newRow("http-basis-etcd", "table puts over HTTP with an idempotency key and a basis, 64 connections",
			"etcd put, JSON gateway", PerSecond, 0,
			newTask(heap, httpload.BasisPut, word, 64, 64), newTask(peer.Etcd, httpload.Put, word, 64, 64)),
		newRow("python-put-etcd", "table put from Python, 1 in flight", "etcd put from Python, JSON gateway", Microseconds, 0.7,
			one(heap, httpload.PythonPut), one(peer.Etcd, httpload.PythonPut)),
		newRow("lock-etcd", "lock and unlock without contention, 256 in flight", "etcd mutex, one lease per connection", PerSecond, 3,
			many(heap, peer.LockPair), many(peer.Etcd, peer.LockPair)),
		newRow("lock-handoff-etcd", "time from an unlock until a waiter has the lock", "etcd mutex", Microseconds, 0.6,
			newTask(heap, peer.LockHandoff, word, 2, 1), newTask(peer.Etcd, peer.LockHandoff, word, 2, 1)),
		newRow("table-event-etcd", "time from a put to its notification, 1000 puts/s", "etcd put and watch", Microseconds, 1,
			newTask(heap, peer.KeyEvent, word, 2, 256), newTask(peer.Etcd, peer.KeyEvent, word, 2, 256)),

		// Documents.
		newRow("document-edit", "single-entry edits of 10-entry documents, 256 in flight", "durable 16 B writes", PerSecond, 0.6,
			many(heap, peer.DocumentEdit), many(heap, "write")),
		newRow("document-edit-etcd", "single-entry edits of 10-entry documents, 256 in flight", "etcd put", PerSecond, 2.5,
			many(heap, peer.DocumentEdit), many(peer.Etcd, "write")),
		newRow("document-event-etcd", "time from an edit to its notification, 1000 edits/s", "etcd put and watch", Microseconds, 1,
			newTask(heap, peer.Event, word, 2, 256), newTask(peer.Etcd, peer.Event, word, 2, 256)),
		newRow("document-crowd-etcd", "time to notify 4000 watchers on one node of an edit", "etcd put and watch", Microseconds, 1,
			newTask(heap, peer.Crowd, word, 1, fanOutWatchers),
			newTask(peer.Etcd, peer.Crowd, word, 1, fanOutWatchers)),
		newRow("document-edit-large", "single-entry edits of 1000-entry documents, 64 in flight", "durable 16 B writes", PerSecond, 0,
			newTask(heap, peer.DocumentEditLarge, word, 8, 64), newTask(heap, "write", word, 8, 64)),

		// Files.
		newRow("file-write", "writing a "+size+" file with the shell", "dd conv=fsync, one copy per replica", Seconds, 0,
			newTask(heap, Upload, bulk, 1, 1), newTask(peer.Disk, Upload, bulk, 1, 1)),
		newRow("file-read", "reading "+size+" into a file with the shell", "one loopback TCP connection, into a file", Seconds, 2,
			newTask(heap, Download, bulk, 1, 1), newTask(peer.TCP, Download, bulk, 1, 1)),
		newRow("file-read-discard", "reading "+size+" into a file with the shell",
			"one loopback TCP connection, data discarded", Seconds, 0,
			newTask(heap, Download, bulk, 1, 1), newTask(peer.TCP, Receive, bulk, 1, 1)),

		newRow("snap-wait", "write stall during a snapshot, five companies, 64 writes in flight",
			"write latency at the same load, without snapshots", Microseconds, 2.5,
			newTask(peer.HeapFive, SnapWait, word, 8, 64), newTask(peer.HeapFive, "write", word, 8, 64)),
	}
	rows = append(rows, featureRows()...)
	rows = append(rows, snapRows(held, peer.Restic, "restic backup", "restic forget --prune")...)
	rows = append(rows, snapRows(held, peer.Borg, "borg create", "borg delete, compact")...)
	rows = append(rows,
		// The failover rows come after the other cluster rows, because they move the leaders.
		newRow("failover-etcd", "failover: leader killed to next acknowledged write, default settings", "etcd", Seconds, 0.5,
			one(heap, Failover), one(peer.Etcd, Failover)),
		newRow("event-failover-etcd", "failover: leader killed to next notification, default settings", "etcd watch", Seconds, 1,
			newTask(peer.HeapOne, EventFailover, word, 2, 1), newTask(peer.Etcd, EventFailover, word, 2, 1)),
		syncRow("documents-first", "initial sync of 10,000 documents of 3 KB to a file", peer.SyncFirst, 0.05),
		syncRow("documents-next", "second sync of the 10,000 documents, no changes", peer.SyncNext, 0.5))
	return append(rows, mappedRows(bulk)...)
}

// signedRow compares signed registers with plain ones.
func signedRow(name, text, work string, unit Unit, inFlight int) Row {
	connections := min(inFlight, 8)
	return newRow(name, text, "plain registers", unit, 0,
		newTask(peer.HeapSigned, work, word, connections, inFlight), newTask(heap, work, word, connections, inFlight))
}

// syncRow compares the synchronization of documents to a local copy.
func syncRow(name, text, work string, aim float64) Row {
	const size = peer.SyncedSize
	return newRow(name+"-pouchdb", text, "PouchDB with its own server", Seconds, aim,
		newTask(heap, work, size, 1, 1), newTask(peer.PouchDB, work, size, 1, 1))
}

// snapRows compare snapshots with the backups of another program.
func snapRows(held uint64, program, backup, remove string) []Row {
	row := func(name, work, text, against string, aim float64) Row {
		return newRow(name+"-"+program, text, against, Seconds, aim,
			newTask(heap, work, held, 1, 1), newTask(program, work, held, 1, 1))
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
	if err := checkChoices("row", names, known); err != nil {
		return nil, err
	}
	if err := checkChoices("peer", groups, Groups); err != nil {
		return nil, err
	}

	kept := slices.DeleteFunc(slices.Clone(all), func(r Row) bool {
		if len(names) == 0 && len(groups) == 0 {
			return r.Asked // it runs only on request, so drop it
		}
		otherName := len(names) > 0 && !slices.Contains(names, r.Name)
		otherGroup := len(groups) > 0 && !slices.Contains(groups, r.Group)
		return otherName || otherGroup
	})
	if len(kept) == 0 {
		return nil, message.Errorf(message.InvalidArgument, "none of the rows %s uses the peers %s",
			strings.Join(names, ", "), strings.Join(groups, ", "))
	}
	return kept, nil
}

// checkChoices returns an error for the first choice that is not known. label says what was chosen.
func checkChoices(label string, choices, known []string) error {
	for _, choice := range choices {
		if !slices.Contains(known, choice) {
			return message.Errorf(message.InvalidArgument, "unknown %s %s; choose from %s",
				label, message.Quote(choice), strings.Join(known, ", "))
		}
	}
	return nil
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
