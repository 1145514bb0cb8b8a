package repl

import (
	"slices"
	"strings"

	"dmalloc/repl/internal/format"
)

// topic is something other than a command that `h` explains: a group of commands, or one of the product's terms.
type topic struct {
	name     string   // in lower case; for a group, also its heading
	synonyms []string // other names that `h` accepts
	text     string
	page     string // the file under docs/ that has the details

	// commands are the members of a group, or the commands related to a term. Words after a command's name are the
	// subcommands that the overview features; without any, it lists every form.
	commands []string
}

// groups are the sections of the overview and of the manual. Every command is in exactly one. The first group, with all
// its forms, must fit the first screen of a terminal. Register adds the commands of the features.
var groups = []topic{
	{"basic commands", []string{"basics", "basic"},
		"These commands allocate, write, read and free memory in the replicated heap, and kill and restart the nodes that store it.",
		"shell.md", []string{"h"}},
	{"names and addresses", []string{"names", "address", "addresses"},
		"An address identifies a byte of the heap and is valid on every node. An allocation can also have a name, which is accepted in place of its address.",
		"", nil},
	{"monitoring", nil,
		"These commands show the health, layout and activity of the cluster. Start with `status`.",
		"watching.md", nil},
	{"fault injection", []string{"fault"},
		"These commands inject process, network, disk and clock faults into the running cluster, and remove them. `kill` and `revive` stop and restart nodes.",
		"breaking.md", nil},
	{"chaos testing", []string{"chaos", "testing", "drills"},
		"`demo` runs a sample load while you inject faults. A drill injects a repeatable series of faults under load and checks the results. The monkey injects random faults in the background while you use the cluster.",
		"drills.md", nil},
	{"administration", []string{"admin", "membership"},
		"These commands change the cluster's membership, leaders and data format, and check and repair its replicas.",
		"running.md", nil},
	{"atomic operations", []string{"atomic", "atomics", "retries"},
		"`cas` and `add` update a 64-bit word atomically. They are not idempotent, so if the outcome of one is unknown, retry it with `again`.",
		"atomics.md", nil},
	{"transactions", []string{"transaction", "tx", "txn"},
		"A transaction applies all the changes between `begin` and `commit` atomically, across any number of companies. Transactions are optimistic: `commit` fails with a conflict if another client changed data that the transaction read.",
		"transactions.md", nil},
	{"locking", []string{"mutex", "fencing"},
		"A lock has one holder at a time, and expires unless it is renewed. A transaction that requires its fencing token commits only while the lock is held.",
		"locks.md", nil},
	{"snapshots", []string{"snapshot", "backup", "backups"},
		"A snapshot is a consistent, point-in-time copy of the heap. You can read it, compare it with another, restore it, or save it to a file as a backup.",
		"snapshots.md", nil},
	{"key-value tables", []string{"tables", "key-value"},
		"A table maps ordered keys to typed values, and is replicated like the heap. Every key has a version, which a write can use as a condition.",
		"tables.md", nil},
	{"documents", []string{"document", "namespace", "namespaces"},
		"A document is an ordered list of JSON entries that several clients can edit concurrently. Every document belongs to a namespace.",
		"documents.md", nil},
	{"registers", nil,
		"Registers are small numbered values, stored outside the heap. A quorum of replicas serves each read and write, without a leader.",
		"registers.md", nil},
	{"jobs", nil,
		"Jobs run on the node that stores their input, so only the result crosses the network.",
		"jobs.md", nil},
	{"leases and caching", []string{"cache", "caching"},
		"A node that holds a lease on part of the heap can serve it from its own memory until the lease expires or is released.",
		"design/leases.md", nil},
	{"shared memory", []string{"programs"},
		"Programs on different nodes can map the same allocation and use it as ordinary memory. Pages move between the nodes on demand.",
		"programs.md", nil},
	{"receipts", []string{"proofs"},
		"A receipt is a signed proof that a change is in the cluster's log. Anyone who has the cluster's public keys can verify it offline.",
		"receipts.md", nil},
	{"shell", []string{"settings", "scripts"},
		"These commands control the shell itself and help with scripts.",
		"shell.md", []string{"set", "alias", "unalias", "history", "watch", "on", "clear", "sleep", "echo", "exit"}},
}

// terms are the glossary. If a term is also a command, the command's help includes the definition.
var terms = []topic{
	{"node", nil,
		"A node is one dmalloc server process. Nodes are numbered from 0, and any node can serve any request.",
		"running.md", []string{"nodes", "kill", "revive", "node"}},
	{"heap", nil,
		"The heap is the cluster's replicated memory: one 64-bit address space that is the same on every node. It is divided into address ranges, one for each company.",
		"", []string{"m", "t", "companies"}},
	{"block", []string{"blocks", "allocation", "allocations", "chunk"},
		"A block is the part of an allocation that is stored in one company. An allocation that does not fit in one company consists of several blocks, but its addresses are still contiguous.",
		"", []string{"t", "who"}},
	{"allocator", nil,
		"The allocator takes the smallest free range (hole) that is large enough (best fit), and `f` coalesces adjacent free ranges. Addresses are aligned to 16 bytes, or to a page from 4 KiB. Blocks never move, so fragmentation can leave holes that are too small to use. There is no garbage collection: an allocation that nobody frees is a leak. A double free or a use after free (a dangling pointer) is an error, unless the address has been allocated again. A buffer overflow is also an error, not a segfault.",
		"allocator.md", []string{"m", "f", "t", "graph"}},
	{"company", []string{"shard", "shards"},
		"A company is a shard of the heap: one address range, replicated by one Raft group. The nodes that store it are its owners, and one of them is its leader. A company is available while a majority of its owners are running and can reach each other.",
		"concepts.md", []string{"companies", "who", "leaders", "lead"}},
	{"owner", []string{"owners", "replica", "replicas"},
		"An owner is a node that stores a replica of a company. Each company has three owners by default (`dmalloc up --replicas`), and a node can own several companies.",
		"concepts.md", []string{"companies", "who", "verify"}},
	{"leader", []string{"election", "elections"},
		"A leader is the owner that orders a company's changes and replicates them to the other owners. If it fails, the remaining owners elect a new one.",
		"", []string{"leaders", "raft", "lead"}},
	{"heartbeat", nil,
		"A heartbeat tells the other owners, the followers, that their leader is alive. If the leader crashes, a follower starts an election after a random election timeout (failover). `dmalloc up --learn` makes both slow enough to watch.",
		"lessons.md", []string{"raft", "leaders", "pause"}},
	{"vote", []string{"prevote"},
		"A candidate becomes the leader when a majority of the owners vote for it. A candidate first asks whether it could win (the pre-vote). Each owner votes once in a term, which prevents split brain, and only for a log that is as up to date as its own. After a split vote, a new term begins. `trace kill leader` shows an election.",
		"lessons.md", []string{"leaders", "raft", "trace"}},
	{"replication", []string{"consensus", "durability"},
		"The leader appends each change to its write-ahead log (WAL) as an entry, and sends it to the followers (AppendEntries). The leader commits an entry of its own term when a majority has synced it to disk, and that also commits all earlier entries. A majority is not enough for an entry of an earlier term: a later leader can still replace it (figure 8 of the Raft paper, which `lesson 7` stages). Each owner applies the committed entries to its state machine. Reads and writes are linearizable (strong consistency): a read sees every write that completed before it. Log compaction replaces old entries with a Raft snapshot. A new owner joins as a learner, which has no vote, catches up from the log or a snapshot, and is then promoted to a voter.",
		"lessons.md", []string{"raft", "trace", "node"}},
	{"quorum", []string{"majority"},
		"A quorum is a majority of the replicas, such as 2 of 3. A company needs a quorum of its owners to elect a leader and to commit a change.",
		"", []string{"status", "revive", "recover"}},
	{"term", nil,
		"A term is the number of a company's Raft election. It increases with every election, and each term has at most one leader. After a restore or a recovery, terms are shown as GENERATION:NUMBER, so 2:3 is term 3 of generation 2 (see `h generation`).",
		"reference/output.md", []string{"leaders", "companies", "who"}},
	{"version", []string{"versions"},
		"A version identifies the last change to a key. `kv put` prints it, and --if makes a change conditional on it. After a restore or a recovery, new versions are shown as GENERATION:NUMBER, such as 1:17 (see `h generation`).",
		"tables.md", []string{"kv"}},
	{"generation", []string{"generations"},
		"A generation is one lifetime of a company's Raft group and log. `snap restore` starts a new generation for every company; `recover` starts one for a single company. Terms, log indexes, key versions and document revisions are then shown as GENERATION:NUMBER, such as 2:3. In generation 0, only the number is shown. JSON and CSV combine both parts into one number.",
		"reference/output.md", []string{"snap", "recover", "leaders"}},
	{"directory", nil,
		"The directory is company 0. It stores the cluster's metadata, such as the list of nodes and the owners of every company.",
		"concepts.md", []string{"companies", "nodes"}},
	{"register", nil,
		"A register is a small value that is identified by a number and stored outside the heap. A quorum of its replicas serves each read and write, so it needs no leader.",
		"registers.md", []string{"reg"}},
	{"lease", nil,
		"A lease is a node's time-limited right to cache pages of the heap. Read leases are shared, and a write lease is exclusive.",
		"design/leases.md", []string{"lease", "release", "leases"}},
	{"job", nil,
		"A job is a function, built in or supplied as a WebAssembly module, that runs on the node that stores most of its input.",
		"jobs.md", []string{"job"}},
	{"drill", nil,
		"A drill is a chaos test: it injects a seeded series of faults while clients use the cluster, checks the results, and reports PASS or FAIL.",
		"drills.md", []string{"drill"}},
	{"pager", []string{"pagers"},
		"A pager is the storage backend of a document namespace. It determines where edits are stored and when they are acknowledged. To write your own, see `h custom`. `set pager` is unrelated: it controls the paging of long output.",
		"documents.md", []string{"ns"}},
	{"custom", nil,
		"A custom pager is your own program that serves a namespace. It supplies documents on demand, and accepts, changes or rejects each write. `ns add news custom` creates a namespace for one.",
		"pagers.md", []string{"ns"}},
}

func (t *topic) names() []string { return append([]string{t.name}, t.synonyms...) }

// findTopic returns the topic that has this name or synonym, or nil.
func findTopic(name string, among []topic) *topic {
	for i := range among {
		if slices.Contains(among[i].names(), strings.ToLower(name)) {
			return &among[i]
		}
	}
	return nil
}

func allTopics() []topic { return slices.Concat(groups, terms) }

// listed is a command of a topic, with the subcommands that the overview features.
type listed struct {
	*Verb
	featured []string
}

func (t *topic) members() []listed {
	return format.Map(t.commands, func(entry string) listed {
		words := strings.Fields(entry)
		return listed{matching(words[0])[0], words[1:]}
	})
}

// group returns the name of the group that the command is in.
func (v *Verb) group() string {
	for i := range groups {
		if slices.ContainsFunc(groups[i].members(), func(m listed) bool { return m.Name == v.Name }) {
			return groups[i].name
		}
	}
	return ""
}
