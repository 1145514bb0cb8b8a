package tables

import (
	"dmalloc/internal/client/api"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// csvOption is an option of `kv import` that says how a CSV file is written.
type csvOption struct{ form, help string }

var csvOptions = []csvOption{
	{"--delimiter DELIMITER", "comma, semicolon, tab, pipe, space or a character"},
	{
		"--quote double|single|backslash|escape|none",
		"how cells are quoted; backslash means double quotes with \\\" inside them, " +
			"and escape the text format of PostgreSQL and MySQL",
	},
	{"--header NUMBER", "the line that names the columns, or none"},
	{"--comment START", "skip the lines that begin with START, such as \"#\", or none"},
	{"--null MARKERS", "the cells that mean a missing value, such as NA,n/a"},
	{"--decimal point|comma", "the decimal mark, which decides what 1,234 means. With --create, it also makes 1.10 a number"},
}

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	csvHelp := "any of the following. " +
		"The import detects what they do not say, and stops if the file can be read in more than one way"
	for _, o := range csvOptions {
		csvHelp += "\n  " + o.form + ": " + o.help
	}

	return repl.Feature{
		Verbs:      []repl.Verb{kvVerb()},
		Groups:     map[string][]string{"key-value tables": {"kv table put get ls rm"}},
		Complete:   map[string]func(repl.Completion) []string{"TABLE": repl.OfferFromDirectory(tableNames)},
		Files:      map[string]repl.FileUse{"kv put": repl.FileSafe, "kv import": repl.FileStdin},
		Close:      func(s *repl.Shell) { stopKeyWatches(s, "") }, // "": on all tables
		OptionSets: map[string][]string{"CSV": format.Map(csvOptions, func(o csvOption) string { return o.form })},
		Values: map[string]string{
			"TABLE": "a table name, as listed by `kv tables`",
			"KEYS": "the key type: text, int, bytes, a list of columns such as name:text,revision:int, or content (the SHA-256 " +
				"hash of the value)",
			"TYPE": "the value type: null, bool, int, float, text, bytes, any, [TYPE], `{\"NAME\":TYPE}`, `{\"*\":TYPE}` or " +
				"\"ref TABLE\". A trailing ? makes a field optional",
			"KEY": "a key, such as alice, or op,3 for a key with several columns. A content key can be abbreviated to its " +
				"first digits",
			"VERSION": "the expected version of the key, such as 812 or 1:17, or 0 if the key must not exist",
			"--if":    "make the change only if the key is at VERSION",
			"--format": "the file's format. By default, .jsonl, .ndjson and .json select JSON Lines, names of other formats such " +
				"as .tsv, .xlsx and .gz are refused, and the rest select CSV",
			"--create":  "if the table does not exist, create it with types that fit the file",
			"COLUMNS":   "the file's columns that hold the key, such as id or job,step, or @row for row numbers",
			"--expires": "delete each key at the time in COLUMN",
			"COLUMN":    "a column or member of the file, or none. With --create, only the column expires of an export is the default",
			"CSV":       csvHelp,
			"csv|jsonl": "CSV or JSON Lines",
			"--key":     "take the key from these columns",
			"PREFIX": "the beginning of a key: text, hexadecimal digits, or leading columns. With several columns, op also " +
				"matches open,3; write op, to match the column exactly",
			"--prefix": "only the keys that begin with PREFIX",
			"--end":    "only the keys before END",
			"END":      "the key or key prefix to stop at, which is not listed",
			"--values": "also show the values",
		},
	}
}

// heap returns the shell's cluster, as seen from the open transaction if there is one.
func heap(s *repl.Shell) api.Heap {
	h := s.Options.Heap
	if s.Tx != nil {
		return inTransaction{h, s.Tx}
	}
	return h
}

// inTransaction is the heap between `begin` and `commit`. A method that it does not override (in transaction.go) bypasses the
// transaction.
type inTransaction struct {
	api.Heap
	tx *repl.OpenTx
}
