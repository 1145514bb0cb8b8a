package repl

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
)

// sharedmemFeature describes the commands of this package to the shell.
func sharedmemFeature() Feature {
	return Feature{
		Verbs:  mapVerbs(),
		Groups: map[string][]string{"shared memory": {"map", "unmap", "maps", "page", "hot"}},
	}
}

// sharedmemHeap is what these commands need of a cluster, in addition to repl.Heap.
type sharedmemHeap interface {
	Map(ctx context.Context, name string, size uint64) (message.Mapped, error)
	MapAt(ctx context.Context, a message.Addr) (message.Mapped, error)
	Unmap(ctx context.Context, a message.Addr) error
	AcceptLoss(ctx context.Context, a message.Addr) error
	Maps(ctx context.Context) ([]message.Mapped, error)
	Page(ctx context.Context, a message.Addr) (client.SharedPage, error)
	Hot(ctx context.Context) ([]client.SharedPage, error)
}

func (s *Shell) sharedmemHeap() sharedmemHeap { return s.opt.Heap.(sharedmemHeap) }
