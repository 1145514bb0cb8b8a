package memory

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/message"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs: append(heapVerbs(), nameVerb()),
		Groups: map[string][]string{
			"basic commands":      {"t", "m", "f", "w", "r", "d"},
			"names and addresses": {"name", "who"},
			"atomic operations":   {"cas", "add"},
		},
		Files: map[string]repl.FileUse{"w": repl.FileSafe},
		Values: map[string]string{
			"DATA":         "the rest of the line, after one space; it may contain spaces",
			"OLD":          "the expected value, a 64-bit integer in decimal or hexadecimal (0x…)",
			"NEW":          "the new value, a 64-bit integer in decimal or hexadecimal (0x…)",
			"DELTA":        "a 64-bit integer in decimal, which may be negative, or in hexadecimal (0x…)",
			"--acks":       "how many owners must store each change to the allocation before it is acknowledged. The default is the cluster's --acks setting",
			"--if-missing": "if an allocation of this size already has the name, print its address and change nothing",
			acksWords:      "a majority of the owners, or all of them",
			"net":          "all allocations",
			"company":      "only allocations that have a block in this company",
			"node":         "only allocations that have a block on this node",
		},
	}
}

// heap returns the shell's heap, wrapped in the open transaction if there is one.
func heap(s *repl.Shell) api.Heap {
	h := s.Options.Heap
	if s.Tx != nil {
		return inTransaction{h, s.Tx}
	}
	return h
}

// inTransaction is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type inTransaction struct {
	api.Heap
	tx *repl.OpenTx
}

// CompareAndSwap is a pending change only if it swaps, so it sets Pending itself instead of telling Do in advance.
func (b inTransaction) CompareAndSwap(
	ctx context.Context, a message.Addr, old, new uint64,
) (current uint64, swapped bool, err error) {
	err = b.tx.Do(false, func(tx repl.Transaction) error {
		current, swapped, err = tx.CompareAndSwap(ctx, a, old, new)
		b.tx.Pending = swapped
		return err
	})
	return current, swapped, err
}

// MallocWith is not reported as a pending change, because its result is the address, which scripts read.
func (b inTransaction) MallocWith(
	ctx context.Context, size uint64, o client.MallocOptions,
) (x message.Allocation, err error) {
	err = b.tx.Do(false, func(tx repl.Transaction) error {
		x, err = tx.Malloc(ctx, size, o)
		return err
	})
	return x, err
}

// MakeBlock is refused, because `abort` would free a block that another client may have been given.
func (b inTransaction) MakeBlock(context.Context, uint64, client.MallocOptions) (message.Allocation, bool, error) {
	return message.Allocation{}, false, repl.NotInTransaction("use --if-missing")
}

func (b inTransaction) Name(context.Context, string, message.Addr) error {
	return repl.NotInTransaction("name an allocation")
}

func (b inTransaction) Unname(context.Context, string) error {
	return repl.NotInTransaction("remove a name")
}
