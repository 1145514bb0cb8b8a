package repl

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
)

// memoryFeature describes the commands of this package to the shell.
func memoryFeature() Feature {
	return Feature{
		Verbs: append(heapVerbs(), nameVerb()),
		Groups: map[string][]string{
			"basic commands":      {"t", "m", "f", "w", "r", "d"},
			"names and addresses": {"name", "who"},
			"atomic operations":   {"cas", "add"},
		},
		Files: map[string]FileUse{"w": FileSafe},
		Values: map[string]string{
			"DATA":    "the rest of the line, after one space; it may contain spaces",
			"OLD":     "the expected value, a 64-bit integer in decimal or hexadecimal (0x…)",
			"NEW":     "the new value, a 64-bit integer in decimal or hexadecimal (0x…)",
			"DELTA":   "a 64-bit integer in decimal, which may be negative, or in hexadecimal (0x…)",
			"--acks":  "how many owners must store each change to the allocation before it is acknowledged. The default is the cluster's --acks setting",
			acksWords: "a majority of the owners, or all of them",
			"net":     "all allocations",
			"company": "only allocations that have a block in this company",
			"node":    "only allocations that have a block on this node",
		},
	}
}

// memoryHeap is what these commands need of a cluster, in addition to repl.Heap.
type memoryHeap interface {
	// MallocWith leaves nothing allocated if the name cannot be assigned.
	MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error)
	Name(ctx context.Context, name string, a message.Addr) error
	Unname(ctx context.Context, name string) error
	CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error)
	FetchAdd(ctx context.Context, a message.Addr, delta uint64) (old uint64, err error)
}

func (s *Shell) memoryHeap() memoryHeap {
	h := s.opt.Heap.(memoryHeap)
	if s.begun != nil {
		return memoryTx{h, s.begun}
	}
	return h
}

// memoryTx is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type memoryTx struct {
	memoryHeap
	tx *begun
}

func (b memoryTx) CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error) {
	err = b.tx.do(false, func(tx Transaction) error {
		current, swapped, err = tx.CompareAndSwap(ctx, a, old, new)
		b.tx.later = swapped
		return err
	})
	return current, swapped, err
}

func (b memoryTx) MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (x message.Allocation, err error) {
	err = b.tx.do(false, func(tx Transaction) error {
		x, err = tx.Malloc(ctx, size, o)
		return err
	})
	return x, err
}

func (b memoryTx) Name(context.Context, string, message.Addr) error {
	return apart("name an allocation")
}

func (b memoryTx) Unname(context.Context, string) error { return apart("remove a name") }
