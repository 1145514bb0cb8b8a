package repl

import (
	"context"

	"dmalloc/client"
)

// retryFeature describes the commands of this package to the shell.
func retryFeature() Feature {
	return Feature{
		Verbs:  againVerbs(),
		Groups: map[string][]string{"atomic operations": {"again"}},
	}
}

// retryHeap is what these commands need of a cluster, in addition to repl.Heap.
type retryHeap interface {
	// Again resends the request that InDoubt identifies, so that it is applied once.
	Again(ctx context.Context) (client.Repeated, error)
}

func (s *Shell) retryHeap() retryHeap { return s.opt.Heap.(retryHeap) }
