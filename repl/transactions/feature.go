package transactions

import "dmalloc/repl"

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:  transactionVerbs(),
		Groups: map[string][]string{"transactions": {"begin", "commit", "abort"}},
		Values: map[string]string{
			"--lock": "commit only if this lock is still held",
		},

		Failed:      noteFailedBegin,
		BarsChanges: lacksTransaction,
	}
}
