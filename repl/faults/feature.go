package faults

import (
	"dmalloc/internal/core/faults"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs: faultVerbs(),
		Groups: map[string][]string{
			"fault injection": {"partition", "slow", "drop", "disk", "clock", "lie", "corrupt", "faults", "heal"},
		},
		Complete: map[string]func(repl.Completion) []string{
			"LIE": func(repl.Completion) []string { return faults.Lies() },
		},
		Values: map[string]string{
			"--seed":  "the random seed, to reproduce an earlier run",
			"GROUPS":  "groups of node numbers, as in 0,1|2,3,4, or a one-way partition, as in 0,1>2",
			"A":       "the node at one end of the link",
			"B":       "the node at the other end of the link",
			"SHARE":   "the percentage of replies to drop, above 0% and up to 100%",
			"PERCENT": "the percentage of messages to drop, above 0% and up to 100%",
			"OFFSET":  "a signed duration, such as +2s or -500ms",
			"NUMBER":  "a positive integer",
			"FAULT":   "a fault number as listed by `faults`, or a kind: partition, slow, drop, disk, clock, lie or hold. The default is all faults",
			"LIE":     "old, other, silent or split",
			"disk":    "disk faults",
			diskKinds: "only full disks, or only slow disks",
		},
	}
}
