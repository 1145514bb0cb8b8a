package repl

import "slices"

// verb is one command of the shell: a row that dispatch, usage errors, help, completion, hints and the
// manual are all made from.
//
// A form lists what follows the name. A token in capitals stands for a value (see values), one in lower case for
// itself, a|b for either; [brackets] make it optional, and dots after it allow several. An option is written --name or
// --name VALUE; users may type it anywhere before a tail. DATA, QUERY, TEXT and LINE are tails: the rest of the line,
// verbatim. arguments.go parses every command by its forms.
//
// Where the first word typed is one that a form begins with, only such forms count: `reg ls` is no `reg r`.
type verb struct {
	name     string
	aliases  []string
	forms    []string
	does     string   // one line
	each     []string // what each form does, a line each; nil where does says it
	more     string   // what else help says, and the manual
	examples []string
	run      func(s *Shell, c *call) (result, error)
	long     bool // takes the time it needs; its pieces have deadlines of their own
	whole    bool // is only known by its whole name: what a shortened word means, it means for ever
}

// values says what each token of a form may be.
var values = map[string]string{
	"ADDRESS":   "0x and hexadecimal digits, or decimal. _ is the last address that m, t or d printed; _+16 is 16 bytes further. Or a name: see `name`",
	"SIZE":      "a number of bytes: 100, 4k, 1MiB",
	"DATA":      "the rest of the line after one space, with all its spaces",
	"FILE":      "a file name; put it \"in quotes\" if it has spaces, * or ?, and write ./123 if it looks like a number",
	"ID":        "a node's number; `nodes` lists them",
	"NODE":      "a node's number; `nodes` lists them",
	"COMPANY":   "a company's number; `companies` lists them",
	"SNAPSHOT":  "the first digits of a snapshot's id, or last, which is the newest; `snap ls` lists them",
	"--since":   "leave out what this snapshot has: the file can only be loaded where that is",
	"TABLE":     "a table's name; `kv tables` lists them",
	"KEYS":      "the kind of the keys: text, int, bytes, several such as name:text,revision:int, or content, the SHA-256 of the value",
	"TYPE":      `what the values are: null, bool, int, float, text, bytes, any, [TYPE], {"NAME":TYPE}, {"*":TYPE} or "ref TABLE"; ? behind it says that a field may be absent`,
	"KEY":       "a key as its table has them: alice, or op,3 for several columns; of one by content the first digits are enough",
	"VERSION":   "the version that the key is to have, or 0 if it is not to be there",
	"--if":      "only if the key has VERSION; 0: only if it is not there",
	"FROM":      "where the list starts: a key or its first characters, not a pattern",
	"NOTE":      "words that say what the snapshot is for",
	"COUNT":     "a whole number from 1",
	"TOOL":      toolForms(),
	"DOCUMENT":  "a document's name, NAMESPACE/ID; `doc ls` lists them",
	"TARGET":    "another document of the same namespace, or - for none",
	"ENTRY":     "an entry's id or its first characters, or @ and its place: @0 is the first. `doc r` shows both",
	"AT":        "a place in the document, which counts from 0",
	"PAGER":     "cluster, which is the default: the log of a company has each edit; live: edits are answered from memory and logged each second; readonly: nothing can be changed; remote, which mirrors another cluster; or sim, which mirrors another namespace over a bad line",
	"remote":    "the pager of a namespace that is edited here and there, and becomes equal whenever the other cluster can be reached",
	"--url":     "the namespace of the same name there is mirrored. Nodes call only hosts that they were started with: --pager-hosts",
	"URL":       "the HTTP address of a node of another cluster, such as http://hq.example:8000; several with commas",
	"next|head": "the link to the document behind it, or to the first of its list",
	"NAMESPACE": "a namespace's name; `ns ls` lists them",
	"--options": "passes the JSON after it to the pager",
	"HOST":      "a machine's name or address, as in the hostfile",
	"COMMAND":   "a command, `errors`, an error code, or `keys`",
	"LABEL":     "a name: up to 64 letters a to z, digits, - and _; the first is a letter",
	"QUERY":     "one SELECT statement, the rest of the line",
	"TEXT":      "the rest of the line",
	"LINE":      "a command with all its words",
	"WORD":      "a name for a command line: a letter, then letters, digits, - and _",
	"=":         "needs a space on each side",
	"--times":   "stop after COUNT times",
	"OLD":       "a 64-bit number: decimal or 0x…",
	"NEW":       "a 64-bit number: decimal or 0x…",
	"DELTA":     "a 64-bit number: decimal, which may be negative, or 0x…",
	"SECONDS":   "a number from 0 to 3600; decimals are allowed",
	"REGISTER":  "a register's number: 64 bits, decimal or 0x and hexadecimal digits",
	"WRITER":    "the first digits of a writer, as tags and `reg keys` show them, or a whole key",
	"JOB":       "sum, count, grep, sha256, or one of your own; `job ls` lists them",
	"MODULE":    "a name for the job: up to 64 letters, digits, - _ and .; the first is a letter or digit",
	"INPUT":     "an address in the heap, _, or a register's number; heap:A and reg:N remove any doubt",
	"JSON":      "one JSON value, which may contain spaces; in -c, put it in 'single quotes' if it contains a ';'",
	"--args":    "passes the JSON after it to the job",
	"OPTION":    drillOptions(),
	"HOW":       monkeyOptions(),
	"NAME":      "output, timeout, color, errors, yes, timing, pager or receipts",
	"VALUE":     "table|json|csv for output, a duration such as 5s for timeout, auto|on|off for color, go-on|stop for errors, on|off for the others",
	"--yes":     "do not ask first",
	"--keep":    "keep the last COUNT that the cluster took by itself",
	"--power":   "simulate a power failure: what was not synced is dropped or torn",
	"--machine": "also the node's mapd, and so the pages that programs have there",
	"--once":    "print one picture, and end",
	"--follow":  "draw again whenever the picture changes, until the shell ends",
	"--for":     "end by itself after DURATION",
	"--seed":    "use NUMBER as the seed, to repeat an earlier choice",
	"GROUPS":    "node numbers with commas, and groups with |, as in 0,1|2,3,4; or one direction, as in 0,1>2",
	"A":         "a node's number; `nodes` lists them",
	"B":         "another node's number",
	"DURATION":  "a number with a unit: 50ms, 1.5s",
	"SHARE":     "the share of replies to lose: more than 0%, up to 100%",
	"PERCENT":   "the share of messages to lose: more than 0%, up to 100%",
	"OFFSET":    "a signed number with a unit: +2s, -500ms",
	"NUMBER":    "a whole number from 1",
	"FAULT":     "a fault's number; `faults` lists them. Or a kind: partition, slow, drop, disk, clock, lie. All faults by default",
	"LIE":       "old, other, silent or split",
	"disk":      "faults of disks; only full or only slow ones if you name the kind",
	diskKinds:   "only full disks, or only slow ones",
	"--wipe":    "delete the node's files first; it then copies everything from the other owners",
	"on|off":    "on or off",
	"off":       "end it",
	"r|w":       "r to read, shared with other nodes; w to write, exclusively",
	"LENGTH":    "a number with a unit, up to 30s: 500ms, 10s",
	"as":        "a name or a note follows",
	"--acks":    "how many owners must have each change of the allocation before it is acknowledged; by default as `up --acks` says",
	acksWords:   "most of the owners, or all of them",
	"net":       "all allocations",
	"all":       "with `lead`, all companies that the node owns; with `kill`, all nodes",
	nobody:      "nobody",
	"company":   "only allocations with a block in this company",
	"node":      "only allocations with a block that this node owns",
	graphKinds:  "what to draw; allocations by default",

	"--without": "leave these companies out; the heap cannot be restored from such a snapshot",
	"COMPANIES": "numbers of companies with commas, as in 3,4",
}

// acksWords are what can be chosen for an allocation.
const acksWords = "majority|all"

// diskKinds are the faults of disks.
const diskKinds = "full|slow"

// graphKinds are the pictures that a Grapher draws.
const graphKinds = "allocations|cluster|elections"

// verbs lists every command in the order of the help. It is a function, because help walks the table that holds it.
func verbs() []verb {
	return slices.Concat(heapVerbs(), documentVerbs(), transactionVerbs(), againVerbs(), leaseVerbs(), mapVerbs(), registerVerbs(), clusterVerbs(), memberVerbs(), faultVerbs(), drillVerbs(), receiptVerbs(), aliasVerbs(), shellVerbs())
}

func heapVerbs() []verb {
	return []verb{
		{name: "h", aliases: []string{"help", "?"}, forms: []string{"[COMMAND]"}, run: (*Shell).help,
			does:     "lists the commands, or explains one",
			more:     "`h errors` lists the error codes. `h CODE` explains one: what it means, whether anything was done, and what to do. The first letters of a long command are enough, if they fit no other. A ';' ends a command, and # begins a comment, unless the command takes the rest of the line as text.",
			examples: []string{"h", "h w", "h errors", "h unavailable"}},
		{name: "t", aliases: []string{"table"}, forms: []string{"[ADDRESS] [COUNT]", "company COMPANY [COUNT]", "node NODE [COUNT]"}, run: (*Shell).table, long: true,
			does:     "lists the allocations: address, size, blocks, state",
			more:     "Each block shows its company and the nodes that own it. With ADDRESS, the list starts there. A single number that is too small for an address is a COUNT. If there are leases, the list shows who holds them. A long list is printed as it arrives.",
			examples: []string{"t", "t 20", "t 0x500000001000 50", "t company 1", "t node 0"}},
		{name: "m", aliases: []string{"malloc"}, forms: []string{"SIZE [--acks majority|all]", "SIZE as LABEL [--acks majority|all]"}, run: (*Shell).malloc,
			does:     "allocates SIZE bytes and prints the address",
			each:     []string{"allocates SIZE bytes and prints the address", "does the same, and gives the allocation a name"},
			more:     "New memory reads as zero. With a name, the allocation can be called by it wherever an ADDRESS can stand, in every shell; see `name`. With `--acks all`, each change of this allocation is acknowledged only when every owner has it; with `--acks majority`, when most have it, also in a cluster that was started with `--acks all`.",
			examples: []string{"m 100", "m 4k", "m 1MiB", "m 100 as buffer", "m 100 --acks all"}},
		{name: "f", aliases: []string{"free"}, forms: []string{"ADDRESS"}, run: (*Shell).free,
			does:     "frees the allocation that starts at ADDRESS",
			more:     "If it is free already, the shell prints a warning, changes nothing, and counts the command as failed.",
			examples: []string{"f 0x500000001000", "f _"}},
		{name: "w", aliases: []string{"write"}, forms: []string{"ADDRESS SIZE DATA", "ADDRESS FILE [SIZE]"}, run: (*Shell).write, long: true,
			does: "writes text or a file into the heap",
			each: []string{
				"writes the first SIZE bytes of DATA",
				"writes a file, or its first SIZE bytes",
			},
			more:     "A write is refused before it starts if the allocation is too small, or if there are fewer than SIZE bytes to write. If the second word is a number, it is a size: write ./123 for a file named 123. In -c, a ';' outside quotes ends DATA. \"(write-back)\" in the answer means that only the node with the lease has the data so far; `sync` writes it back.",
			examples: []string{"w 0x500000001000 5 hello", "w _+16 11 hello world", "w _ ./photo.png", `w _ "a name with blanks" 4k`}},
		{name: "r", aliases: []string{"read"}, forms: []string{"ADDRESS SIZE", "ADDRESS FILE [SIZE]"}, run: (*Shell).read, long: true,
			does: "reads from the heap, to the screen or into a file",
			each: []string{
				"prints SIZE bytes: text as text, other data in hex",
				"reads into a file, up to SIZE or the allocation's end",
			},
			more:     "More than 4 MiB are always printed as a hex dump. An existing file is replaced only when all bytes have arrived.",
			examples: []string{"r 0x500000001000 5", "r _+16 11", "r _ copy.bin", "r _ ./123 4k"}},
		{name: "d", aliases: []string{"dump"}, forms: []string{"ADDRESS [FILE]", "net"}, run: (*Shell).dump, long: true,
			does: "dumps allocations in hex and text",
			each: []string{
				"dumps the allocation that holds ADDRESS",
				"dumps all allocations",
			},
			more:     "A * stands for repeated lines. With FILE, the dump goes into that file.",
			examples: []string{"d 0x500000001000", "d _ dump.txt", "d net"}},
		{name: "cas", forms: []string{"ADDRESS OLD NEW"}, run: (*Shell).compareAndSwap,
			does:     "sets 8 bytes to NEW if they are OLD, atomically",
			more:     "ADDRESS must be a multiple of 8. The 8 bytes are one little-endian number. If they are not OLD, nothing changes, and the shell prints what they are.",
			examples: []string{"cas 0x500000001000 0 1", "cas _ 1 0xff"}},
		{name: "add", forms: []string{"ADDRESS DELTA"}, run: (*Shell).fetchAdd,
			does:     "adds DELTA to 8 bytes atomically; prints the old value",
			more:     "ADDRESS must be a multiple of 8. The 8 bytes are one little-endian number, which wraps around.",
			examples: []string{"add 0x500000001000 1", "add _+8 -5"}},
		{name: "who", forms: []string{"ADDRESS"}, run: (*Shell).who,
			does:     "shows the company, owners and leader of an address",
			more:     "It also shows the allocation that holds the address, with its size and state.",
			examples: []string{"who 0x500000001000", "who _"}},
		nameVerb(),
		snapVerb(),
		kvVerb(),
	}
}

func registerVerbs() []verb {
	return []verb{
		{name: "reg", run: (*Shell).registers, long: true,
			forms: []string{"r REGISTER [FILE]", "w REGISTER TEXT", "load REGISTER FILE", "ls [NODE]", "at NODE REGISTER",
				"who REGISTER", "members", "spread NODE...", "evidence NODE FILE", "forgive NODE", "keys", "shut WRITER", "admit WRITER"},
			does: "registers: numbered values that need no leader",
			each: []string{
				"prints a register's value, or reads it into a file",
				"writes the rest of the line into a register",
				"writes a file into a register",
				"lists the registers that a node stores; by default this node",
				"prints what one node stores of a register; it may be older than what `reg r` prints",
				"shows where a register is kept: its shard, the epoch, its replicas, and the next replicas during a move; of a signed one also who has lied",
				"lists the nodes that keep registers",
				"moves all registers to exactly these nodes, and returns when they are there",
				"saves the proof that a node has lied in signed registers; `dmalloc verify FILE` checks it",
				"has the nodes drop their evidence against one",
				"lists the keys that write signed registers",
				"keeps a key from writing signed registers",
				"lets a key write again",
			},
			more:     "A quorum of replicas answers each read and write. A value has up to 1 MiB, a signed one 1023 KiB; text is printed as text, other data as a hex dump. TEXT begins after one space and may contain spaces. Use a file for an empty or binary value. In -c, a ';' outside quotes ends TEXT. A tag is the value's version: the time stamp, the first digits of the writer's id, and the writer's operation number. JSON and CSV show it in full.",
			examples: []string{"reg w 7 hello", "reg r 7", "reg w 1 20", "reg w 2 22", "reg load 8 photo.png", "reg r 8 copy.bin", "reg ls", "reg ls 1", "reg who 7", "reg members", "reg spread 0 1 2"}},
		{name: "job", run: (*Shell).jobs, long: true,
			forms: []string{"JOB INPUT... [--args JSON]", "add MODULE FILE", "rm MODULE", "ls"},
			does:  "jobs: programs that run where their data is",
			each: []string{
				"runs a job on the node that has most of its inputs",
				"adds a job of your own: a WebAssembly module",
				"removes a job that was added",
				"lists the jobs: the built-in ones and the modules",
			},
			more:     "A job must end within the time of a command (`set timeout`). A module cannot be named add, rm or ls. To add one named words: job add words words.wasm",
			examples: []string{"job sum 1 2", "job count 7", "job sha256 7 8", `job grep 7 --args {"pattern":"l+"}`, "job ls"}},
	}
}

func clusterVerbs() []verb {
	return []verb{
		{name: "kill", forms: []string{"ID [--for DURATION] [--power] [--machine] [--yes]", "all --power [--for DURATION] [--yes]"}, run: (*Shell).kill, long: true,
			does: "kills a node's process with SIGKILL",
			each: []string{
				"kills a node's process, or cuts its power",
				"cuts the power of all nodes at once, and restarts them",
			},
			more:     "It returns when other nodes lead the companies that the node led, and says how long that took. If a company would lose its majority, an interactive shell asks first. With --for, the launcher revives the node after that time. --power simulates a power failure: whatever the node has not synced is dropped or torn. `kill all --power` restarts the nodes after --for, by default after a second, and returns when they have caught up. To stop the cluster, use `exit`.",
			examples: []string{"kill 2", "kill 2 --yes", "kill 2 --for 5s", "kill 2 --power", "kill all --power --yes"}},
		{name: "revive", forms: []string{"ID [--wipe] [--yes]"}, run: (*Shell).revive, long: true,
			does:     "starts a dead node; returns when it has caught up",
			more:     "--wipe first deletes what the node keeps on its disk; an interactive shell asks before that.",
			examples: []string{"revive 2", "revive 2 --wipe --yes"}},
		{name: "pause", forms: []string{"ID [--for DURATION] [--machine] [--yes]"}, run: (*Shell).pause,
			does:     "freezes a node's process (SIGSTOP)",
			more:     "If a company would lose its majority, an interactive shell asks first.",
			examples: []string{"pause 1", "pause 1 --for 5s"}},
		{name: "resume", forms: []string{"ID"}, run: (*Shell).resume,
			does:     "continues a frozen process (SIGCONT)",
			examples: []string{"resume 1"}},
		{name: "nodes", forms: []string{""}, run: (*Shell).nodes,
			does:     "lists the nodes, and says which are alive",
			more:     "Each row has the process id, addresses and memory of the node. leads lists the companies that a node leads, and owns those that it has a replica of. detector is what the other nodes think of it, and for how long they have thought so.",
			examples: []string{"nodes"}},
		{name: "memory", forms: []string{""}, run: (*Shell).memory,
			does:     "shows what each node uses its memory for",
			more:     "resident is the memory that the operating system counts for the process, and limit is what it should stay below. pages are pages of the heap, up to heap_limit, which is what the node gives to the heap. cache has an upper limit, too: cache_limit. other is the rest: the program, buffers, and garbage that is not collected yet. mapped, where programs run, is what their pages take of the node's machine, outside its process.",
			examples: []string{"memory"}},
		{name: "status", forms: []string{""}, run: (*Shell).clusterStatus,
			does:     "says whether the cluster is healthy, or what to revive",
			more:     "The first line is the verdict; then comes what is missing. The shell asks every node directly, so it needs no majority, and takes at most a second.",
			examples: []string{"status"}},
		topVerb(),
		{name: "companies", forms: []string{""}, run: (*Shell).companies,
			does:     "lists the companies: addresses, owners, leader, use",
			more:     "A company is a shard of the heap: it holds the addresses from base to limit, and its owners are the nodes with its replicas.",
			examples: []string{"companies", "comp"}},
		{name: "leaders", forms: []string{""}, run: (*Shell).leaders,
			does:     "lists the elections: who led which company, and when",
			more:     "gap_ms is how long the company had no leader before that.",
			examples: []string{"leaders"}},
		leadVerb(),
		{name: "graph", forms: []string{"FILE [" + graphKinds + "] [--follow]"}, run: (*Shell).graph,
			does:     "draws the heap, cluster or elections into a DOT file",
			more:     "xdot shows the file, and reloads it by itself. With --follow, the shell goes on, and writes the file anew whenever the picture changes, until the shell ends or the same FILE is drawn without --follow. Up to 30 allocations are boxes with an id each, such as block_0x500000001000; more are drawn in lines, one a company, with neighbours folded.",
			examples: []string{"graph heap.dot", "graph cluster.dot cluster --follow", "graph elections.dot elections"}},
		{name: "sql", forms: []string{"QUERY"}, run: (*Shell).sql,
			does:     "queries this node's page table, read-only",
			more:     "The page table shows what is or was on this node; `t` shows everything. It has the tables allocations, blocks, leases and log, and what select * from sqlite_master lists.",
			examples: []string{"sql select * from sqlite_master", "sql select address, mode, holder from leases", "sql select holder, count(*) from leases group by holder"}},
		{name: "log", forms: []string{"[COMPANY] [COUNT]"}, run: (*Shell).log,
			does:     "lists the last operations, of one company or of all",
			more:     "Without COMPANY, it lists those of all companies that this node knows of. S1 means that node 1 led the company at the time. COUNT is 20 by default.",
			examples: []string{"log", "log 1", "log 1 100"}},
		{name: "trace", forms: []string{"[on|off]"}, run: (*Shell).trace,
			does:     "`trace on` prints every message that a command causes",
			more:     "Each line shows the time, the operation, source -> target, the final target, and the size.",
			examples: []string{"trace on", "trace off"}},
		{name: "sysdump", forms: []string{"FILE"}, run: (*Shell).sysdump, long: true,
			does:     "collects diagnostics of all nodes into one archive",
			more:     "The archive (.tar.gz) holds each node's status, logs, tables, metrics and goroutines, but no heap data and no secrets. It needs no majority. All nodes are asked at once, and each has 5 s to answer. problems.txt in the archive lists what could not be collected.",
			examples: []string{"sysdump cluster.tar.gz"}},
		{name: "stats", forms: []string{""}, run: (*Shell).stats,
			does:     "shows operations, latencies, and time by stage",
			more:     "p50 is the median, and p99 is what 99 of 100 operations stay below, in microseconds.",
			examples: []string{"stats"}},
	}
}

func shellVerbs() []verb {
	return []verb{
		{name: "set", forms: []string{"[NAME] [VALUE]"}, run: (*Shell).settings,
			does:     "shows or changes a setting of this shell",
			more:     "output: how results are printed. timeout: how long a command may take. color: auto uses colors on a terminal, on always, off never. errors: go-on runs the next command after an error, stop does not. yes: on answers yes to all questions. timing: on says after each command how long it took. pager: on shows what is longer than the screen in the program of $PAGER, which is less by default. An interactive shell begins with the settings of its start-up file, ~/.config/dmalloc/rc.",
			examples: []string{"set", "set output json", "set timeout 10s", "set errors stop", "set timing on", "set pager off"}},
		{name: "history", forms: []string{"[COUNT]"}, run: (*Shell).history,
			does:     "lists the last lines that you typed",
			more:     "An interactive shell keeps them between runs in DMALLOC_HISTORY or $XDG_STATE_HOME/dmalloc/history.",
			examples: []string{"history", "history 10"}},
		{name: "watch", whole: true, forms: []string{"LINE", "[DURATION] [--times COUNT] LINE"}, run: (*Shell).watch, long: true,
			does:     "repeats a command and shows what changed",
			more:     "It runs every 2 seconds, or every DURATION, until Ctrl-C. In a script it needs --times. Only a terminal shows the answers in one place with the changes marked; elsewhere they follow one another, with -o json one object for each.",
			examples: []string{"watch --times 2 nodes", "watch 500ms --times 3 companies"}},
		{name: "clear", whole: true, forms: []string{""}, run: (*Shell).clear,
			does:     "clears the screen of a terminal",
			examples: []string{"clear"}},
		{name: "sleep", forms: []string{"SECONDS"}, run: (*Shell).sleep, long: true,
			does:     "waits; for scripts",
			examples: []string{"sleep 0.1"}},
		{name: "echo", forms: []string{"TEXT"}, run: (*Shell).echo,
			does:     "prints TEXT; for scripts",
			examples: []string{"echo the heap before the kill"}},
		{name: "exit", aliases: []string{"quit", `\q`}, forms: []string{""}, run: (*Shell).exit,
			does:     "leaves the shell; so does Ctrl-D",
			examples: []string{"exit"}},
	}
}
