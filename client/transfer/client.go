package transfer

import (
	"context"
	"encoding/binary"
	"time"

	"dmalloc/client/documents"
	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/kv"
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
	return TransferClient{store, dc}
}

// catalog returns the current tables, or those of the snapshot in ctx.
func (tc TransferClient) catalog(ctx context.Context, timeout time.Duration) (*message.Directory, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return idempotency.Unkeyed(tc.store).Catalog(ctx)
}

func fileSchema(s *kv.Schema) tablefile.Schema {
	t, _ := s.NewestType() // which describes the values of all older types too
	return tablefile.Schema{Key: s.KeyCodec, Type: t}
}

// appendHead encodes what the sorter stores in front of a row's value.
func appendHead(b []byte, r tablefile.Row) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.Deadline)), uint64(r.Line)), uint64(r.Column))
}

// sortedRow decodes a pair of the sorter.
func sortedRow(key, b []byte) tablefile.Row {
	var head [3]uint64
	for i := range head {
		var n int
		head[i], n = binary.Uvarint(b)
		b = b[n:]
	}
	return tablefile.Row{Key: key, Value: b, Deadline: int64(head[0]), Line: int(head[1]), Column: int(head[2])}
}

// pacer spaces the reports of progress, and the checks of the context, in a loop over rows.
type pacer struct {
	rows  uint64
	bytes int
}

// due counts a row, and reports whether a report is due.
func (p *pacer) due(size int) bool {
	const rowCost, interval = 256, 1 << 20
	p.rows++
	if p.bytes += size + rowCost; p.bytes < interval {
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

func orIgnore(progress func(string)) func(string) {
	if progress == nil {
		return func(string) {}
	}
	return progress
}
