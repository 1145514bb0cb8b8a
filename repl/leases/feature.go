package leases

import "dmalloc/repl"

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:  leaseVerbs(),
		Groups: map[string][]string{"leases and caching": {"lease", "release", "leases", "sync"}},
		Values: map[string]string{
			"r|w":    "r for a shared read lease, w for an exclusive write lease",
			"LENGTH": "a duration of up to 30s, such as 500ms or 10s",
		},
	}
}
