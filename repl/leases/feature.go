package leases

import (
	"context"
	"time"

	"dmalloc/message"
	"dmalloc/repl"
)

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

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	// Lease makes the shell's node lease the pages of the block that contains a. A length of 0 selects the default.
	Lease(ctx context.Context, a message.Addr, mode string, length time.Duration) (message.Lease, error)
	// Release fails with Fenced if the shell's node has no lease at a.
	Release(ctx context.Context, a message.Addr) (message.Lease, error)
	// Sync flushes the block that contains a, or every block if a is 0.
	Sync(ctx context.Context, a message.Addr) (bytes uint64, err error)
}

// heap returns the shell's cluster, with the methods that this package needs.
func heap(s *repl.Shell) Heap { return s.Options.Heap.(Heap) }
