package transfer

import (
	"context"
	"encoding/binary"
	"time"

	"dmalloc/client/documents"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/tables/tablefile"
	"dmalloc/message"
)

// The file formats.
const (
	CSV       = tablefile.CSV
	JSONLines = tablefile.JSONLines
)

// defaultTimeout is how long one step may wait for the cluster.
const defaultTimeout = 30 * time.Second

// TransferClient has the methods for import and export. client.Heap embeds it.
type TransferClient struct {
	store     *kv.Store
	documents *documents.DocumentClient
}

// New returns a TransferClient that works through store. It is for package client.
func New(store *kv.Store, dc *documents.DocumentClient) TransferClient {
	return TransferClient{store: store, documents: dc}
}

// catalog returns the current tables, or those of the snapshot in ctx.
func (tc TransferClient) catalog(ctx context.Context, timeout time.Duration) (*message.Directory, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return tc.store.Unkeyed().Catalog(ctx)
}

// fileSchema returns the types with which a table's rows are read from or written to a file.
func fileSchema(s *kv.Schema) tablefile.Schema {
	t, _ := s.NewestType() // the newest type also describes the values of all older ones
	return tablefile.Schema{Key: s.KeyCodec, Type: t}
}

// appendHead encodes a row's deadline and its place in the file. The sorter knows only keys and values, so these numbers are
// stored in front of the value.
func appendHead(b []byte, r tablefile.Row) []byte {
	b = binary.AppendUvarint(b, uint64(r.Deadline))
	b = binary.AppendUvarint(b, uint64(r.Line))
	return binary.AppendUvarint(b, uint64(r.Column))
}

// sortedRow decodes a key and a value from the sorter. The value begins with the three numbers of appendHead.
func sortedRow(key, b []byte) tablefile.Row {
	var head [3]uint64
	for i := range head {
		var n int
		head[i], n = binary.Uvarint(b)
		b = b[n:]
	}
	return tablefile.Row{
		Key:      key,
		Value:    b,
		Deadline: int64(head[0]),
		Line:     int(head[1]),
		Column:   int(head[2]),
	}
}

// pacer limits how often a loop over rows reports its progress and checks its context.
type pacer struct {
	rows  uint64 // the number of rows so far
	bytes int    // the work since the last report
}

// due counts a row, and reports whether a report is due.
func (p *pacer) due(size int) bool {
	const (
		rowCost  = 256     // the fixed work for a row, in bytes
		interval = 1 << 20 // the work between two reports
	)
	p.rows++
	p.bytes += size + rowCost
	if p.bytes < interval {
		return false
	}
	p.bytes = 0
	return true
}

// stopped returns the error for a context that has ended, or nil.
func stopped(ctx context.Context) error {
	switch ctx.Err() {
	case context.Canceled:
		return message.Errorf(message.Canceled, "canceled")
	case context.DeadlineExceeded:
		return message.Errorf(message.Timeout, "timed out")
	}
	return nil
}

// orIgnore returns progress, or a function that does nothing if progress is nil.
func orIgnore(progress func(string)) func(string) {
	if progress == nil {
		return func(string) {}
	}
	return progress
}
