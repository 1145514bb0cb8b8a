package repl

import (
	"context"

	"dmalloc/client"
)

// receiptsFeature describes the commands of this package to the shell.
func receiptsFeature() Feature {
	return Feature{
		Verbs:  receiptVerbs(),
		Groups: map[string][]string{"receipts": {"receipt", "keys"}},
	}
}

// receiptsHeap is what these commands need of a cluster, in addition to repl.Heap.
type receiptsHeap interface {
	Receipt(ctx context.Context, of client.LeafID) (client.Receipt, error)
	// Keys returns the contents of a key file.
	Keys(ctx context.Context) ([]byte, error)
}

func (s *Shell) receiptsHeap() receiptsHeap { return s.opt.Heap.(receiptsHeap) }
