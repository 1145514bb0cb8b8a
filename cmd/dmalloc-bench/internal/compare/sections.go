package compare

// section is a table of results on one of the two pages. Every row is in exactly one section, or in headline.
type section struct {
	title string
	rows  string // names, separated by spaces
	intro string // Markdown
}

// userSections are the sections of the main page, after the headline rows.
var userSections = []section{
	{
		title: "More comparisons with etcd",
		rows:  "pages-etcd writes-etcd-one reads-etcd-one pairs-etcd-one pages-etcd-one writes-etcd-five name-etcd idle-etcd start-etcd",
		intro: `By default, three nodes have three companies (Raft groups), and fill one before they use the next. The benchmarks
whose names end in ` + "`-one`" + ` use a cluster with a single company. The ` + "`companies`" + ` benchmark under
[optional features](#optional-features) shows the cost of spreading writes over all three.`,
	},
	{
		title: "More comparisons with Redis",
		rows:  "reads-redis-one leased-remote-redis leased-redis",
		intro: `A read lease lets a node serve reads from its local memory. In ` + "`leased-redis`" + `, the client process embeds the node that holds
the lease, so its reads do not use the network. Redis has no equivalent, so the baseline is GET over the network.`,
	},
	{
		title: "Batches",
		rows:  "batch-writes batch-writes-etcd",
		intro: `Rates count the elements of the [batches](../batches.md). An etcd Txn is atomic, and holds at most 128 operations by default. A dmalloc
batch is not atomic: each element succeeds or fails by itself.`,
	},
	{
		title: "Tables and transactions",
		rows:  "table-get-etcd http-get-etcd change-etcd change-two",
		intro: `These benchmarks measure [key-value tables](../tables.md), from Go and over [HTTP](../http.md), and [transactions](../transactions.md).`,
	},
	{
		title: "Python and idempotency keys",
		rows:  "python-put-etcd http-keyed-etcd http-basis-etcd",
		intro: `A put with an [idempotency key](../retries.md) is safe to retry. It takes two log entries, or one if it has a
[basis](retries.md#saving-a-round-trip-with-a-basis), as it does from Python. etcd's puts have no such key. The Python
baseline uses ` + "`http.client`" + ` from the standard library.`,
	},
	{
		title: "Locks and watches",
		rows:  "lock-etcd lock-handoff-etcd table-event-etcd",
		intro: `These benchmarks measure [locks](../locks.md) and watches on the keys of [tables](../tables.md).`,
	},
	{
		title: "Documents",
		rows: "document-edit-etcd document-edit document-edit-large pager-live pager-mirror " +
			"document-event-etcd document-crowd-etcd event-failover-etcd documents-first-pouchdb documents-next-pouchdb",
		intro: `These benchmarks measure edits of [documents](../documents.md), their change feeds, and synchronization to a local copy.`,
	},
	{
		title: "Registers",
		rows:  "register-reads register-reads-quorum register-writes signed-reads signed-writes signed-read-latency signed-write-latency",
		intro: `Registers use quorum reads and writes instead of Raft, and do not depend on clocks. Heap reads rely on the leader's
lease, which assumes that clocks run at nearly the same rate. ` + "`register-reads-quorum`" + ` removes that difference: the
leader confirms reads with a majority, in batches. [Signed registers](../signed.md) also tolerate Byzantine replicas.`,
	},
	{
		title: "Files",
		rows:  "file-write file-read",
		intro: `These benchmarks copy a file into the heap with ` + "`dmalloc shell -c 'm SIZE; w _ FILE'`" + `, and back with ` + "`r ADDRESS FILE`" + `.`,
	},
	{
		title: "Snapshots",
		rows:  "snap-first-restic snap-first-borg snap-next-restic snap-next-borg snap-rm-restic snap-rm-borg snap-wait snap-read",
		intro: `[Heap snapshots](../snapshots.md) are compared with restic and borg, which back up the same data to one repository per
replica.`,
	},
	{
		title: "Programs and shared memory",
		rows:  "malloc-redis malloc-python fork-redis keep-numpy shm-postgres malloc-shared stencil count-redis scan takeover",
		intro: `These benchmarks measure [programs](../programs.md) that use cluster memory. The cost of individual loads and page faults
is in the [micro-benchmarks](micro-benchmarks.md#shared-memory).`,
	},
	{
		title: "Optional features",
		rows:  "companies acks-all receipt-writes receipt job runs spill",
		intro: `Each benchmark compares dmalloc with a feature enabled to dmalloc without it.`,
	},
}

// microSections are the sections of DetailsFile.
var microSections = []section{
	{
		title: "Raft overhead",
		rows:  "writes-raw writes-raw-groups writes-raw-one writes-raw-in-process latency-raw latency-raw-in-process",
		intro: `Dragonboat is the Raft library that dmalloc uses. The "raw Dragonboat" baseline runs it with dmalloc's log, engine and
election settings, and with the same framing and connections as a node. Each operation is a separate proposal, which the
state machine only counts. The in-process variants have no client connections or framing.

Raw Dragonboat writes its log through the page cache, which a node bypasses (see [group commit](../design/group-commit.md)). It
has a single Raft group, and dmalloc fills one company at a time. In ` + "`writes-raw-groups`" + `, both spread their writes over
one group per node.`,
	},
	{
		title: "Shared memory",
		rows:  "held-shm held-redis held-memcached fault fault-p99 handover go-acquire mutex-private mutex-handoff",
		intro: `These benchmarks measure loads from resident pages, and page faults that fetch a page from another node. The home node
of each shared memory region is node 0. See [mapped memory](../design/mapped-memory.md) for the protocol.`,
	},
	{
		title: "Paging",
		rows:  "keep-miss keep-scan",
		intro: `These benchmarks read a buffer of incompressible data under ` + "`dmalloc run --keep`" + `, and verify what they read. Timing
starts when the excess has been paged out. ` + "`keep-miss`" + ` uses a 128 MiB buffer, and times only reads of pages that are
not resident. ` + "`keep-scan`" + ` starts with half of the buffer paged out, and its baseline transfers the size of the whole buffer.

The paging benchmarks of [whole programs](performance.md) first run the program without
dmalloc, to get its expected output and its peak heap, half of which becomes the local limit.
For Python, the peak heap is the peak resident size without
mapped files. For sort, it is the input plus 48 bytes per line, or 34 MiB. sort is timed as a whole process, including
the startup of ` + "`dmalloc run`" + `; the Python programs time themselves, after their imports. A ` + "`--size`" + ` below 1 GiB shrinks all
five workloads.`,
	},
	{
		title: "Other operations",
		rows:  "file-read-discard picture",
		intro: "`file-read-discard`" + ` repeats ` + "`file-read`" + ` with a baseline that does not write a file. ` + "`picture`" + ` measures the query behind
the web page and ` + "`dmalloc top`" + `.`,
	},
}

// The fixed text of the two pages, in Markdown. Page and Details fill in the formatting verbs.

const pageIntro = `# Performance

This page compares dmalloc with etcd, Redis and other systems. Replicated systems ran with %s. All servers and
clients shared one machine with %s. See [scaling](scaling.md) for larger clusters, and
[micro-benchmarks](micro-benchmarks.md) for lower-level measurements.
`

const legend = `
The baseline is the system in the "compared with" column, and "in flight" is the number of concurrent operations. The
ratio says how many times faster or slower dmalloc is. It is calculated for each round, and the tables show its median
and range. The two results are also medians, so their quotient can differ from the ratio. A shared machine's speed
changes during a run, so the same workload can have different results in different rows. Compare results only within a row.
`

const networkIntro = `
## Slower networks and disks

Both systems run with mutual TLS and the same [added delays](micro-benchmarks.md#added-delays). Each name gives the
table operation, the round trip between nodes, and the number of clients. Ideally, each put takes one round trip and one
added sync delay. The "random" rows compare latencies: 150 clients each put about once a second.

Clients reach the leader without delay. For gets, etcd's leader asks a majority, while dmalloc's relies on its lease, which
assumes that clocks run at nearly the same rate. A client one round trip away would add that time to both systems, so its
gets would be only about twice as fast as etcd's.
`

const method = `
## Method

All servers and clients run on one machine and communicate over loopback. They compete for the same CPUs, so a system's
CPU use affects its results. Each replica is a separate process, and all files are on one file system. The
[detailed method](micro-benchmarks.md#method) has the configuration of each system, and says what is timed.

One run generates this page, and starts every system that it measures:
` + "`dmalloc-bench compare --rounds %d --peers %s --write docs/reference/performance.md`" + `.
[Benchmarking](../performance.md#benchmarking) lists the programs to install. To repeat one benchmark, pass its name to ` + "`--rows`" + `.
`

const detailedMethod = `
## Method

Only the two systems being compared are running, and one is idle while the other is measured (` + "`idle-etcd`" + ` shows the cost
of that). The two measurements of a round alternate in order, and each waits until all servers are idle. Slow benchmarks,
such as file transfers, run at most %d rounds. If a benchmark fails, the run restarts both systems and continues without it.

Each measurement uses a new client process limited to one CPU. Except in the HTTP benchmarks, the clients are written in
Go and driven by the same code. [Workload parameters](#workload-parameters) lists the connections and concurrency of each.

### Configuration of the other systems

* **etcd** runs with its default settings, which include fsync. The client uses gRPC (google.golang.org/grpc) with
  hand-encoded messages. Like dmalloc and raw Dragonboat, it multiplexes concurrent operations over 8 connections.
  Without added delays, these are spread over the members, so followers forward requests; dmalloc's Go client calls the leader.
  Its locks follow the recipe of the official client's mutex, with one lease per connection that is granted before the
  measurement. In etcd's favor, a waiter does not read its own key again, and starts its watch at the next revision.
* **Durable Redis** uses ` + "`appendfsync always`" + ` on every replica. Its guarantee differs from the others': WAIT returns
  when all replicas have received a write, before they sync it, while the other systems wait for a majority to sync it.
  Each concurrent operation has its own connection, because WAIT blocks later commands on the same connection.
* **Volatile Redis** has no persistence and no replicas. In the read comparisons, neither system uses pipelining.
* **restic and borg** back up a file with the same contents as the heap, to all repositories in parallel. restic always
  encrypts; borg runs without encryption.
* **PouchDB** is installed with npm, and is measured only on request (` + "`--peers pouchdb`" + `).

### Added delays

Nodes and etcd members reach each other through TCP proxies, which add latency but model neither loss nor congestion.
A seccomp filter delays each sync, by 2 ms by default. Both share the servers' CPUs. Probes measure the resulting times, and a
benchmark fails if its puts are faster than the delays allow. Clients use 16 B values and up to 8 connections. Each
measurement is extended by the time of 40 ideal puts.

### What is timed

* **HTTP requests** come from wrk, with one process per node or etcd member, and equal shares of the connections. Each
  request picks one of the existing keys at random. A status outside 2xx, a get that lacks the value, or a socket error
  fails the benchmark. The warm-up and the measurement are rounded up to whole seconds.
* **Batches** overwrite existing keys or allocations, chosen at random. A batch counts only if all of its elements succeed.
* **Failover** is the time from sending SIGKILL to the leader until a client that knows all members gets a write
  acknowledged.
* **Change notifications** are timed from when a client sends an edit or put, or from the SIGKILL in the failover
  benchmark, until a watcher on a separate connection receives that change or a later one. etcd reports every put, while
  dmalloc may combine several edits in one event. With 4000 watchers, dmalloc uses one HTTP connection per watcher, and
  etcd uses one gRPC stream per watcher and 100 streams per connection.
* **A lock handoff** is timed from when the holder starts to unlock until a client on a separate connection, which has
  waited for 10 ms, has the lock. In both lock benchmarks, the TTL is long enough that neither system renews anything.
* **Document synchronization** starts with a new file or database. The second sync includes the time to reopen it.
* **File transfers** are timed from process start to exit, on both sides. A completed dmalloc write is durable on a
  majority of the replicas, and the baseline syncs every copy. A file that is read back is not synced.
* **Snapshots** are also timed as whole processes, such as ` + "`dmalloc shell -c snap`" + `. The heap holds one allocation of
  incompressible data. Between snapshots, one contiguous 1%% of it changes, which is the best case for restic and borg.
  A removal is complete when no node has the snapshot.
* **The write stall during a snapshot** lasts from when the first company blocks writes until the last one resumes. Each
  round reports the median of its snapshots.
* **Programs** get a new shared memory region for each measurement, with node 0 as its home. Stores to it are not
  replicated, so the baselines are volatile too. Debian's Redis uses jemalloc by default. No process is pinned to a CPU.
`

const detailsIntro = `# Micro-benchmarks

This page is for contributors. It has the low-level results of ` + "`dmalloc-bench compare`" + `, its method, and the parameters
of every benchmark. It is generated in the same run as [Performance](performance.md), which describes the test
environment and the table columns.

To change the text of either page, edit ` + "`cmd/dmalloc-bench/internal/compare`" + `, and make the same change in the page.
`

const parametersIntro = `
## Workload parameters

Each entry gives the size of an operation, and the number of connections × the operations in flight on each
connection. A single client process generates the load unless the entry says otherwise.
`
