package retry

import (
	"context"

	"dmalloc/client"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:  againVerbs(),
		Groups: map[string][]string{"atomic operations": {"again"}},
	}
}

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	// Again resends the client's last request whose outcome is unknown, so that it is applied once.
	Again(ctx context.Context) (client.Repeated, error)
}

func heap(s *repl.Shell) Heap { return s.Options.Heap.(Heap) }
