package repl

import (
	"slices"

	"dmalloc/message"
)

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
	does     string   // one line, an imperative phrase
	each     []string // what each form does, a line each; nil where does says it
	more     string   // what else help says, and the manual
	examples []string
	run      func(s *Shell, c *call) (result, error)
	effects  []effect // what it changes: one element for each form, or one for all
	long     bool     // takes the time it needs; its pieces have deadlines of their own
	whole    bool     // cannot be abbreviated, so that existing abbreviations keep their meaning
	yields   bool     // an alias may have its name, because startup files had such aliases before the command existed

	subcommands []subcommand // set by with
}

// subcommand is a form that has a function of its own. The first word of the form selects it.
type subcommand struct {
	form, does string
	effect     effect
	run        func(*Shell, *call) (result, error)
}

// with returns v with the forms of these subcommands.
func (v verb) with(all []subcommand) verb {
	v.subcommands = all
	for _, x := range all {
		v.forms, v.each, v.effects = append(v.forms, x.form), append(v.each, x.does), append(v.effects, x.effect)
	}
	return v
}

// subcommand runs the subcommand that the first argument names.
func (s *Shell) subcommand(c *call) (result, error) {
	for _, x := range c.verb.subcommands {
		if ownWord(x.form) == c.args[0].text {
			return x.run(s, c)
		}
	}
	return result{}, c.usage("%s does not take %s", c.verb.name, message.Quote(c.args[0].text))
}

// labeledSubcommand also names the subcommand in the result, in the field "do".
func (s *Shell) labeledSubcommand(c *call) (result, error) {
	word := c.args[0].text
	r, err := s.subcommand(c)
	r.fields = append([]field{{"do", word}}, r.fields...)
	return r, err
}

// values describes the placeholders, options and literal words that forms contain.
var values = map[string]string{
	"ADDRESS":     "a hexadecimal (0x…) or decimal address, an allocation's name (see `name`), or _ for the last address that m, t or d printed. Append +N for an offset, as in _+16",
	"SIZE":        "a number of bytes, such as 100, 4k or 1MiB",
	"DATA":        "the rest of the line, after one space; it may contain spaces",
	"FILE":        "a file name. Quote it if it contains spaces, * or ?, and write ./123 if it looks like a number",
	"ID":          "a node number, as listed by `nodes`",
	"NODE":        "a node number, as listed by `nodes`",
	"COMPANY":     "a company number, as listed by `companies`",
	"SNAPSHOT":    "a snapshot id as listed by `snap ls`, a prefix of one, or `last` for the newest snapshot",
	"--since":     "save incrementally, omitting the data in this base snapshot. The file can be loaded only into a cluster that has the base",
	"TABLE":       "a table name, as listed by `kv tables`",
	"KEYS":        "the key type: text, int, bytes, a list of columns such as name:text,revision:int, or content (the SHA-256 hash of the value)",
	"TYPE":        "the value type: null, bool, int, float, text, bytes, any, [TYPE], `{\"NAME\":TYPE}`, `{\"*\":TYPE}` or \"ref TABLE\". A trailing ? makes a field optional",
	"KEY":         "a key, such as alice, or op,3 for a key with several columns. A content key can be abbreviated to its first digits",
	"VERSION":     "the expected version of the key, such as 812 or 1:17, or 0 if the key must not exist",
	"--if":        "make the change only if the key is at VERSION",
	"LOCK":        "a lock name: any text of up to 255 bytes",
	"TOKEN":       "a fencing token, as printed by `lock` and `locks`",
	"HOLDER":      "any text of up to 255 bytes",
	"--holder":    "the name that others see as the lock's holder; the default is HOST:PID",
	"--wait":      "if the lock is held, wait for up to DURATION",
	"--lock":      "commit only if this lock is still held",
	"--token":     "the token of a lock that another client has acquired",
	"--ttl":       "expire after TTL",
	"TTL":         "a time to live, such as 500ms, 30s, 15m, 12h or 7d",
	"--format":    "the file's format. By default, .jsonl, .ndjson and .json select JSON Lines, names of other formats such as .tsv, .xlsx and .gz are refused, and the rest select CSV",
	"--snapshot":  "read from this snapshot instead of the current heap",
	"--create":    "if the table does not exist, create it with types that fit the file",
	"COLUMNS":     "the file's columns that hold the key, such as id or job,step",
	"--decimal":   "the decimal mark in the file, which decides what a number such as 1,234 means",
	"csv|jsonl":   "CSV or JSON Lines",
	"point|comma": "a decimal point or a decimal comma",
	"--key":       "take the key from these columns",
	"--encoding":  "read the file in this encoding",
	"ENCODING":    "the encoding of a file that is not Unicode, such as windows-1252 or shift_jis",
	"FROM":        "the key or key prefix to start at (not a pattern)",
	"PREFIX":      "the beginning of a key: text, hexadecimal digits, or leading columns. With several columns, op also matches open,3; write op, to match the column exactly",
	"--prefix":    "only the keys that begin with PREFIX",
	"--values":    "also show the values",
	"NOTE":        "a description of the snapshot",
	"COUNT":       "a positive integer",
	"TOOL":        toolForms(),
	"DOCUMENT":    "a document name of the form NAMESPACE/ID, as listed by `doc ls`",
	"TARGET":      "another document in the same namespace, or - to remove the link",
	"ENTRY":       "an entry id, a prefix of one, or a position such as @0 (the first entry). `doc r` shows ids and positions",
	"AT":          "a position in the document, starting at 0",
	"PAGER":       "the storage backend: cluster (the default) logs every edit; live acknowledges edits from memory and logs them once a second; readonly rejects edits; remote mirrors another cluster; sim mirrors another namespace over a simulated unreliable link; custom lets your own program supply documents and approve edits",
	"remote":      "the pager for a namespace that both clusters can edit. The copies converge whenever the other cluster is reachable",
	"--url":       "the cluster whose namespace of the same name is mirrored. Its host must be in the nodes' --pager-hosts list",
	"URL":         "the HTTP address of a node in another cluster, such as http://hq.example:8000, or a comma-separated list of addresses",
	"next|head":   "the link to set: to the next document, or to the first document of the list",
	"NAMESPACE":   "a namespace name, as listed by `ns ls`",
	"--options":   "options for the pager, as JSON",
	"HOST":        "a host name or IP address, as in the hostfile",
	"COMMAND":     "a command name, such as w or kv",
	"SUBCOMMAND":  "one of the command's subcommands, such as put in `h kv put`",
	"TOPIC":       "a term or command group (`h topics` lists them), an error code (`h errors` lists them), or `keys` for the keyboard shortcuts",
	"LABEL":       "a name of up to 64 characters (a to z, digits, - and _) that starts with a letter",
	"QUERY":       "one SELECT statement, which takes the rest of the line",
	"TEXT":        "the rest of the line",
	"LINE":        "a command with its arguments",
	"WORD":        "an alias name: a letter followed by letters, digits, - or _",
	"=":           "must have a space on each side",
	"--times":     "stop after COUNT runs",
	"OLD":         "the expected value, a 64-bit integer in decimal or hexadecimal (0x…)",
	"NEW":         "the new value, a 64-bit integer in decimal or hexadecimal (0x…)",
	"DELTA":       "a 64-bit integer in decimal, which may be negative, or in hexadecimal (0x…)",
	"SECONDS":     "a number from 0 to 3600, which may have a fraction",
	"REGISTER":    "a 64-bit register number, in decimal or hexadecimal (0x…)",
	"WRITER":      "a writer's key, or its first digits as shown in tags and by `reg keys`",
	"JOB":         "sum, count, grep, sha256 or a module that you added, as listed by `job ls`",
	"MODULE":      "a job name of up to 64 characters (letters, digits, -, _ and .) that starts with a letter or digit",
	"INPUT":       "a heap address, _, or a register number. Write heap:A or reg:N to be explicit",
	"JSON":        "one JSON value, which may contain spaces. With -c, put it in 'single quotes' if it contains a ';'",
	"--args":      "arguments for the job, as JSON",
	"OPTION":      drillOptions(),
	"HOW":         monkeyOptions(),
	"NAME":        "output, timeout, color, errors, yes, timing, pager or receipts",
	"VALUE":       "table|json|csv for output, a duration such as 5s for timeout, auto|on|off for color, go-on|stop for errors, on|off for the others",
	"--yes":       "do not ask for confirmation",
	"--keep":      "the number of scheduled snapshots to retain",
	"--to":        "also write each scheduled snapshot as a file, on the host of every node",
	"DIR":         "an absolute path on the nodes' hosts",
	"--power":     "simulate a power failure: writes that were not fsynced are lost or torn",
	"--machine":   "include the node's mapd process, which holds the pages of programs on that machine",
	"--once":      "print one frame and exit",
	"--follow":    "rewrite the file whenever the graph changes, until the shell exits",
	"--for":       "end automatically after DURATION",
	"--seed":      "the random seed, to reproduce an earlier run",
	"GROUPS":      "groups of node numbers, as in 0,1|2,3,4, or a one-way partition, as in 0,1>2",
	"A":           "the node at one end of the link",
	"B":           "the node at the other end of the link",
	"DURATION":    "a duration with a unit, such as 50ms or 1.5s",
	"SHARE":       "the percentage of replies to drop, above 0% and up to 100%",
	"PERCENT":     "the percentage of messages to drop, above 0% and up to 100%",
	"OFFSET":      "a signed duration, such as +2s or -500ms",
	"NUMBER":      "a positive integer",
	"FAULT":       "a fault number as listed by `faults`, or a kind: partition, slow, drop, disk, clock or lie. The default is all faults",
	"LIE":         "old, other, silent or split",
	"disk":        "disk faults",
	diskKinds:     "only full disks, or only slow disks",
	"--wipe":      "delete the node's files first, so that it copies its data from the other owners",
	"on|off":      "turn it on or off",
	"off":         "cancel the schedule",
	"r|w":         "r for a shared read lease, w for an exclusive write lease",
	"LENGTH":      "a duration of up to 30s, such as 500ms or 10s",
	"as":          "introduces a name or a note",
	"--acks":      "how many owners must store each change to the allocation before it is acknowledged. The default is the cluster's --acks setting",
	acksWords:     "a majority of the owners, or all of them",
	"net":         "all allocations",
	"all":         "for `kill`, every node; for `lead`, every company that the node owns",
	nobody:        "no preferred leader",
	"company":     "only allocations that have a block in this company",
	"node":        "only allocations that have a block on this node",
	graphKinds:    "the graph to draw; the default is allocations",
	"--without":   "omit these companies. Such a partial snapshot cannot be restored",
	"COMPANIES":   "comma-separated company numbers, as in 3,4, or the word registers",
}

const (
	acksWords  = "majority|all"                  // what can be chosen for an allocation
	diskKinds  = "full|slow"                     // the faults of disks
	graphKinds = "allocations|cluster|elections" // the pictures that a Grapher draws
)

// verbs joins the rows of all features, in the order of completion; groups has the order of the help. Each feature keeps its rows in its own do_*.go file.
// It is a function, because help walks the table that holds it.
func verbs() []verb {
	return slices.Concat([]verb{helpVerb()}, heapVerbs(), []verb{nameVerb(), snapVerb(), kvVerb()}, documentVerbs(),
		transactionVerbs(), lockVerbs(), againVerbs(), leaseVerbs(), mapVerbs(), []verb{registerVerb(), jobVerb()}, clusterVerbs(),
		viewVerbs(), memberVerbs(), faultVerbs(), drillVerbs(), receiptVerbs(), aliasVerbs(), shellVerbs())
}
