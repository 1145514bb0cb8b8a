package locks

import "dmalloc/repl"

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:    lockVerbs(),
		Groups:   map[string][]string{"locking": {"lock", "unlock", "locks"}},
		Complete: map[string]func(repl.Completion) []string{"LOCK": repl.Offer(lockNames)},
		Begin:    requireLocks,
		Close:    unlockAll,

		Failed:      noteFailedLock,
		BarsChanges: lacksLock,
		Guard:       confirmLocks,

		Values: map[string]string{
			"LOCK":     "a lock name: any text of up to 255 bytes",
			"TOKEN":    "a fencing token, as printed by `lock` and `locks`",
			"HOLDER":   "any text of up to 255 bytes",
			"--holder": "the name that others see as the lock's holder; the default is HOST:PID",
			"--wait":   "if the lock is held, wait for up to DURATION",
			"--token":  "the token of a lock that another client has acquired",
		},
	}
}
