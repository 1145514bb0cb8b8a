package snapshots

import "dmalloc/repl"

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:    []repl.Verb{snapVerb()},
		Groups:   map[string][]string{"snapshots": {"snap ls restore save load"}},
		Complete: map[string]func(repl.Completion) []string{"SNAPSHOT": repl.OfferFromDirectory(snapshotIDs)},
		Files: map[string]repl.FileUse{
			"snap save":    repl.FileSafe | repl.FileStdout,
			"snap load":    repl.FileSafe | repl.FileStdin,
			"snap restore": repl.FileSafe | repl.FileStdin,
		},
		Values: map[string]string{
			"SNAPSHOT": "a snapshot id as listed by `snap ls`, a prefix of one, or `last` for the one that this shell most recently took or loaded, or else the newest",
			"--since": "save incrementally, omitting the data in this base snapshot. The file can be loaded only into a cluster " +
				"that has the base",
			"NOTE":      "a description of the snapshot",
			"--keep":    "the number of scheduled snapshots to retain",
			"--from":    "only the keys from FROM on",
			"--limit":   "list at most COUNT keys, 100 by default",
			"--to":      "also write each scheduled snapshot as a file, on the host of every node",
			"DIR":       "an absolute path on the nodes' hosts",
			"off":       "cancel the schedule",
			"--without": "omit these companies. Such a partial snapshot cannot be restored",
			"COMPANIES": "comma-separated company numbers, as in 3,4, or the word registers",
		},
	}
}
