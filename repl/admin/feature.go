package admin

import (
	"slices"

	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs: slices.Concat(processVerbs(), clusterVerbs(), viewVerbs(), memberVerbs()),
		Groups: map[string][]string{
			"basic commands":  {"kill", "revive"},
			"monitoring":      {"status", "top", "nodes", "companies", "log", "stats", "memory", "trace", "graph", "sql", "sysdump"},
			"fault injection": {"pause", "resume"},
			"administration":  {"node", "replicas", "lead", "verify", "recover", "upgrade"}, // verify is in package drills
		},
		Files: map[string]repl.FileUse{
			"graph":   repl.FileSafe | repl.FileStdout | repl.FileReport, // it replaces only graphs
			"sysdump": repl.FileReport,
		},
		Close: func(s *repl.Shell) {
			unfollow(s)
			closeViewers(s)
		},
		Values: map[string]string{
			"HOST":      "a host name or IP address, as in the hostfile",
			"ZONE":      "the name of an availability zone or rack",
			"--zone":    "the zone of HOST, if the hostfile gives it none",
			"--last":    "print the previous trace without running its command again",
			"QUERY":     "one SELECT statement, which takes the rest of the line",
			"--power":   "simulate a power failure: writes that were not fsynced are lost or torn",
			"--machine": "include the node's mapd process, which holds the pages of programs on that machine",
			"--once":    "print one frame and exit",
			"--follow":  "rewrite the file whenever the graph changes, until the shell exits",
			"--wipe":    "start the node with an empty disk, so that it copies its data from the other owners",
			"on|off":    "turn it on or off",
			"registers": "only the registers, and no company",
			"all":       "every node that the command applies to",
			"lead all":  "every company that the node owns",
			nobody:      "no preferred leader",
			graphKinds:  "the graph to draw; the default is allocations",
		},
	}
}
