package receipts

import (
	"context"

	"dmalloc/client"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Files:  map[string]repl.FileUse{"receipt": repl.FileReport, repl.KeysVerb: repl.FileReport},
		Verbs:  receiptVerbs(),
		Groups: map[string][]string{"receipts": {"receipt", "keys"}},
	}
}

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	Receipt(ctx context.Context, of client.LeafID) (client.Receipt, error)
	// Keys returns the contents of a key file.
	Keys(ctx context.Context) ([]byte, error)
}

// heap returns the shell's cluster, with the methods that this package needs.
func heap(s *repl.Shell) Heap { return s.Options.Heap.(Heap) }
