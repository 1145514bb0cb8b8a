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
	does     string   // one line
	each     []string // what each form does, a line each; nil where does says it
	more     string   // what else help says, and the manual
	examples []string
	run      func(s *Shell, c *call) (result, error)
	effects  []effect // what it changes: one element for each form, or one for all
	long     bool     // takes the time it needs; its pieces have deadlines of their own
	whole    bool     // cannot be abbreviated, so that existing abbreviations keep their meaning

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

const (
	acksWords  = "majority|all"                  // what can be chosen for an allocation
	diskKinds  = "full|slow"                     // the faults of disks
	graphKinds = "allocations|cluster|elections" // the pictures that a Grapher draws
)

// verbs joins the rows of all features, in the order of the help. Each feature keeps its rows in its own do_*.go file.
// It is a function, because help walks the table that holds it.
func verbs() []verb {
	return slices.Concat([]verb{helpVerb()}, heapVerbs(), []verb{nameVerb(), snapVerb(), kvVerb()}, documentVerbs(),
		transactionVerbs(), againVerbs(), leaseVerbs(), mapVerbs(), []verb{registerVerb(), jobVerb()}, clusterVerbs(),
		viewVerbs(), memberVerbs(), faultVerbs(), drillVerbs(), receiptVerbs(), aliasVerbs(), shellVerbs())
}
