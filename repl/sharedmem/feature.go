package sharedmem

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:  mapVerbs(),
		Groups: map[string][]string{"shared memory": {"map", "unmap", "maps", "page", "hot"}},
	}
}

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	Map(ctx context.Context, name string, size uint64) (message.Mapped, error)
	MapAt(ctx context.Context, a message.Addr) (message.Mapped, error)
	Unmap(ctx context.Context, a message.Addr) error
	AcceptLoss(ctx context.Context, a message.Addr) error
	Maps(ctx context.Context) ([]message.Mapped, error)
	Page(ctx context.Context, a message.Addr) (client.SharedPage, error)
	Hot(ctx context.Context) ([]client.SharedPage, error)
}

// heap returns the shell's cluster, with the methods that this package needs.
func heap(s *repl.Shell) Heap { return s.Options.Heap.(Heap) }
