package compare

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/lab/bench/peer"
	"dmalloc/message"
)

// Page writes docs/performance.md.
func (r *Report) Page(w io.Writer) error {
	b := bufio.NewWriter(w)
	m := &r.Machine
	fmt.Fprintf(b, "# Performance\n\nWritten by `dmalloc bench compare --write docs/performance.md`, which anyone can run. It starts every system that it compares.\n\n")
	row := func(name, format string, args ...any) {
		fmt.Fprintf(b, "| %s | %s |\n", name, fmt.Sprintf(format, args...))
	}
	m.Rows(b)
	row("program", "dmalloc %s, %s", r.Version, m.Go)
	row("date", "%s", r.Date.UTC().Format(time.DateOnly))
	row("shape", "%d replicas of everything, %s, %v a measurement after %v that do not count", r.Replicas, Plural(r.Rounds, "round"), r.Length, r.Warmup)
	if busy := m.Busy(); busy != "" {
		row("warning", "%s", busy)
	}
	fmt.Fprintf(b, howMeasured, fewRounds)
	fmt.Fprintf(b, "| row | %s |\n|%s\n", strings.Join(columns, " | "), strings.Repeat(" --- |", len(columns)+1))
	for i := range r.Outcomes {
		o := &r.Outcomes[i]
		cells := append([]string{"`" + o.Name + "`"}, o.cells()...)
		for j := range cells {
			cells[j] = strings.ReplaceAll(strings.ReplaceAll(cells[j], "|", "\\|"), "\n", " ")
		}
		fmt.Fprintf(b, "| %s |\n", strings.Join(cells, " | "))
	}
	met, missed, rest := r.count()
	fmt.Fprintf(b, "\n%d aims are met, %d are not, and %d were not measured.\n", met, missed, rest)
	b.WriteString(howFair)
	for i := range r.Outcomes {
		o := &r.Outcomes[i]
		fmt.Fprintf(b, "| `%s` | %s | %s |\n", o.Name, o.Ours.shape(), o.Theirs.shape())
	}
	return b.Flush()
}

// count counts rows that have an aim.
func (r *Report) count() (met, missed, rest int) {
	for i := range r.Outcomes {
		o := &r.Outcomes[i]
		switch {
		case o.Aim == 0:
		case len(o.Us) == 0:
			rest++
		case o.meets(o.Ratio().Median):
			met++
		default:
			missed++
		}
	}
	return met, missed, rest
}

// shape says in words how a task is done.
func (t Task) shape() string {
	switch {
	case t.Peer == Mapped && slices.Contains(peer.Programs, t.Work):
		return t.Work + ", " + t.Peer
	case t.Peer == Mapped || t.Peer == Plain:
		return t.Work
	}
	switch t.Work {
	case Upload, Download, Receive:
		return fmt.Sprintf("%s, %s, %s in one process", t.Peer, t.Work, message.SizeText(t.Size))
	case Failover:
		return t.Peer + ", one client that knows all members, one write at a time"
	case Idle:
		return t.Peer + ", the processes of all replicas, from 3 s after their last work"
	case Start:
		return t.Peer + ", from no files until it can be used"
	case peer.Event:
		return fmt.Sprintf("%s, a change each millisecond through one client, and another client that watches", t.Peer)
	case peer.Crowd:
		return fmt.Sprintf("%s, one change after the other, and %d watchers in one process", t.Peer, t.InFlight)
	case peer.SyncFirst, peer.SyncNext:
		return t.Peer + ", one process that keeps the documents in files"
	case EventFailover:
		return t.Peer + ", one client that changes, and another that watches, both at nodes that live"
	case SnapFirst, SnapNext, SnapRemove:
		return fmt.Sprintf("%s, %s, %s", t.Peer, t.Work, message.SizeText(t.Size))
	case SnapWait:
		return fmt.Sprintf("%s, snapshots one after the other while 1 client process writes: %s × %d in flight", t.Peer, Plural(t.Connections, "connection"), t.InFlight/t.Connections)
	case Inside:
		return "one process with a node in it, as many goroutines as cores"
	}
	return fmt.Sprintf("%s, %s of %s: 1 client process, %s × %d in flight", t.Peer, t.Work, message.SizeText(t.Size),
		Plural(t.Connections, "connection"), (t.InFlight+t.Connections-1)/t.Connections)
}

// Plural is a number of things in words.
func Plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

const howMeasured = `
A ratio is dmalloc's number divided by the peer's; the two are measured right after each other. The table has the median of the rounds'
ratios, and the spread from the least to the greatest. The numbers beside them are medians of the rounds. For rates, more is better. For
latencies and times, less is better, and the aim is an upper bound. Everything runs on one machine, clients too: processor time that a
system takes is part of what is measured, and the network is loopback. Rows about files have %d rounds at most.

`

const howFair = `
## How it is fair

* Each replica of each system is a process, and all files are on one file system. Each measurement has a client process of its own. All clients
  are written in the same language, driven by the same code, and use one processor. Only the two systems that are compared are running. While
  one is measured the other is idle; the row ` + "`idle-etcd`" + ` says what that takes.
* The two systems take turns at being measured first, round by round.
* Each protocol is used as far as it goes. etcd (HTTP/2), dmalloc and raw Dragonboat have 8 connections, which share the operations in flight.
  Redis has a connection for each operation, because WAIT holds up every later command on its connection. Reads are compared without
  pipelining on both sides.
* etcd has its default settings, and syncs. Its client speaks gRPC (google.golang.org/grpc), with messages that are encoded by hand.
* Raw Dragonboat has the heap's settings for log, engine and elections, and the frames and connections of a node. It writes its log through the
  system's cache; a node writes around it (design/group-commit.md). Each operation is a proposal of its own, which its state machine only counts.
* Raw Dragonboat is one group: its leader gets all operations and syncs them together. The heap has a company for each node, led by different
  nodes. The row with groups has as many groups, led as the heap's companies are. The rows with one company have a heap with one. etcd is one
  group, too. "In one process" means without frames and connections to clients.
* Redis with appendfsync always syncs on each replica. But WAIT counts replicas that have received a write, before they sync it, and it waits for
  all of them, where the others wait for a majority. Volatile Redis keeps nothing on disk, and has no replicas.
* Reads through Raft are answered under the leader's lease, which trusts that clocks run at nearly the same speed. Quorum reads of registers
  trust no clock. The row with confirmed reads compares both without clocks: there the leader asks a majority, and many reads share one question.
* Leased reads come from the memory of a process that is itself a node, of a cluster of its own, and holds a lease. Redis has nothing like it, so
  they are compared with its GET over 64 connections. In the row for remote reads both are asked over as many connections.
* Files: "through the shell" is ` + "`dmalloc shell -c 'm SIZE; w _ FILE'`" + ` and ` + "`r ADDRESS FILE`" + `. The time is that of the whole process, from
  start to end, and so is the peer's. A write that has ended is durable on a majority; the peer syncs every copy. A file that is read back is not synced.
* Failover: the leader gets SIGKILL. The clock stops when a client that knows all members has a write acknowledged.
* Events: the clock starts when a client sends an edit, or a put, and stops when a client with a connection of its own has been told of it, or of
  a later one. After a SIGKILL it starts with that. etcd tells of each put; a document's watcher may be told of several edits at once. The 4000 watchers
  at one node have an HTTP connection each; those of etcd have a gRPC stream each, 100 of which share a connection.
* PouchDB is measured only when it is asked for, with ` + "`--peers pouchdb`" + `: npm installs it then. The first sync is
  into a new file, or a new database. Then it is opened and synced again; opening it counts.
* Snapshots: the heap has one allocation, of bytes that cannot be compressed. restic and borg get a file with the same bytes, and have as many
  repositories as the heap has replicas, all at work at once. restic always encrypts; borg does not here. Between two snapshots 1 % changes, in
  one stretch, which suits them best. Times are those of whole processes, as of ` + "`dmalloc shell -c snap`" + `. A snapshot is removed when no node has it.
* The wait for a snapshot is the time in which a write can be held up, from the first company that is held to the last that goes on: the
  median of the snapshots of a round.
* Programs: each measurement has a new shared memory, whose home is node 0. Stores to it are not replicated, so its peers are volatile, too.
  Debian's Redis has jemalloc as its own allocator. No process is pinned to a processor.

| row | dmalloc | peer |
| --- | --- | --- |
`
