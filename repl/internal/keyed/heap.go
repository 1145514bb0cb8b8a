package keyed

import (
	"context"
	"io"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/repl"
)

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

func (b inTransaction) ExportTable(context.Context, string, io.Writer, client.ExportOptions) (client.Exported, error) {
	return client.Exported{}, repl.NotInTransaction("export")
}

func (b inTransaction) ImportTable(context.Context, string, io.Reader, client.ImportOptions) (client.Imported, error) {
	return client.Imported{}, repl.NotInTransaction("import")
}
