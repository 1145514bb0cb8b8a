package keyed

import (
	"context"
	"io"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
)

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	// FindSnapshot returns the snapshot that a word names: the beginning of its ID, or `last`.
	FindSnapshot(ctx context.Context, begin string) (message.Snapshot, error)
	// Past opens a snapshot, which can be read until ctx ends.
	Past(ctx context.Context, id string) (*client.Past, error)
	ExportTable(ctx context.Context, name string, w io.Writer, o client.ExportOptions) (client.Exported, error)
	ImportTable(ctx context.Context, name string, r io.Reader, o client.ImportOptions) (client.Imported, error)
}

// heap returns the shell's heap, wrapped in the open transaction if there is one.
func heap(s *repl.Shell) Heap {
	h := s.Options.Heap.(Heap)
	if s.Tx != nil {
		return inTransaction{h, s.Tx}
	}
	return h
}

// inTransaction is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type inTransaction struct {
	Heap
	tx *repl.OpenTx
}

func (b inTransaction) ExportTable(context.Context, string, io.Writer, client.ExportOptions) (client.Exported, error) {
	return client.Exported{}, repl.NotInTransaction("export")
}

func (b inTransaction) ImportTable(context.Context, string, io.Reader, client.ImportOptions) (client.Imported, error) {
	return client.Imported{}, repl.NotInTransaction("import")
}
