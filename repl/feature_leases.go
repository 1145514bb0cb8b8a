package repl

import (
	"context"
	"time"

	"dmalloc/message"
)

// leasesFeature describes the commands of this package to the shell.
func leasesFeature() Feature {
	return Feature{
		Verbs:  leaseVerbs(),
		Groups: map[string][]string{"leases and caching": {"lease", "release", "leases", "sync"}},
		Values: map[string]string{
			"r|w":    "r for a shared read lease, w for an exclusive write lease",
			"LENGTH": "a duration of up to 30s, such as 500ms or 10s",
		},
	}
}

// leasesHeap is what these commands need of a cluster, in addition to repl.Heap.
type leasesHeap interface {
	// Lease makes the shell's node lease the pages of the block that contains a. A length of 0 selects the default.
	Lease(ctx context.Context, a message.Addr, mode string, length time.Duration) (message.Lease, error)
	// Release fails with Fenced if the shell's node has no lease at a.
	Release(ctx context.Context, a message.Addr) (message.Lease, error)
	// Sync flushes the block that contains a, or every block if a is 0.
	Sync(ctx context.Context, a message.Addr) (bytes uint64, err error)
}

func (s *Shell) leasesHeap() leasesHeap { return s.opt.Heap.(leasesHeap) }
