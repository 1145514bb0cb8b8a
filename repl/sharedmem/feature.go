package sharedmem

import "dmalloc/repl"

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:  mapVerbs(),
		Groups: map[string][]string{"shared memory": {"map", "unmap", "maps", "page", "hot"}},
	}
}
