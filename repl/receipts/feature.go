package receipts

import "dmalloc/repl"

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Files:  map[string]repl.FileUse{"receipt": repl.FileReport, repl.KeysVerb: repl.FileReport},
		Verbs:  receiptVerbs(),
		Groups: map[string][]string{"receipts": {"receipt", "keys"}},
	}
}
