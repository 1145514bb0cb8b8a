package repl

import (
	"context"
	"io"

	"dmalloc/client"
	"dmalloc/message"
)

// keyedHeap is what these commands need of a cluster, in addition to repl.Heap.
type keyedHeap interface {
	FindSnapshot(ctx context.Context, begin string) (message.Snapshot, error)
	// Past opens a snapshot, which can be read until ctx ends.
	Past(ctx context.Context, id string) (*client.Past, error)
	ExportTable(ctx context.Context, name string, w io.Writer, o client.ExportOptions) (client.Exported, error)
	ImportTable(ctx context.Context, name string, r io.Reader, o client.ImportOptions) (client.Imported, error)
}

func (s *Shell) keyedHeap() keyedHeap {
	h := s.opt.Heap.(keyedHeap)
	if s.begun != nil {
		return keyedTx{h, s.begun}
	}
	return h
}

// keyedTx is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type keyedTx struct {
	keyedHeap
	tx *begun
}

func (b keyedTx) ExportTable(context.Context, string, io.Writer, client.ExportOptions) (client.Exported, error) {
	return client.Exported{}, apart("export")
}

func (b keyedTx) ImportTable(context.Context, string, io.Reader, client.ImportOptions) (client.Imported, error) {
	return client.Imported{}, apart("import")
}
