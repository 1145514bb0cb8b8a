package retry

import "dmalloc/repl"

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:  againVerbs(),
		Groups: map[string][]string{"atomic operations": {"again"}},
	}
}
