package transfer

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"dmalloc/client/tables"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/tables/tablefile"
	"dmalloc/internal/sys/spool"
	"dmalloc/message"
)

// ExportOptions configures an export. The zero value is valid.
type ExportOptions struct {
	Format   string              // "csv" or "jsonl"; the default is CSV for a table, and JSON Lines for a namespace
	Timeout  time.Duration       // how long each step may wait for the cluster; the default is 30 s
	Progress func(string)        // receives reports of progress; calls do not overlap
	Begin    func(format string) // is called when all rows have been read, before the first write
}

// Exported describes a finished export.
type Exported struct {
	Format string `json:"format"`
	Keys   uint64 `json:"keys"` // or documents
	Bytes  uint64 `json:"bytes"`
}

// ExportTable writes all keys of a table, or all documents of a namespace, to w in key order. They are from one instant during the
// call, or from the snapshot if ctx comes from client.WithPast. Writers wait for a few round trips, however large the table is.
//
// The rows pass through a temporary file, and nothing is written to w until all have been read. ExportTable refuses a transaction,
// and a content-addressed table (whose keys are the hashes of its values) that has a value of more than message.MaxValue bytes.
func (tc TransferClient) ExportTable(
	ctx context.Context,
	name string,
	w io.Writer,
	o ExportOptions,
) (e Exported, err error) {
	if tc.store.InTx(ctx) {
		return e, message.Errorf(message.InvalidArgument,
			"cannot export inside a transaction; export before it begins or after it ends")
	}

	st := tc.store.Unkeyed() // an export changes no data, so it needs no idempotency key
	timeout := cmp.Or(o.Timeout, defaultTimeout)
	d, err := tc.catalog(ctx, timeout)
	if err != nil {
		return e, err
	}
	if d.Table(name) == nil && scope.Snapshot(ctx) != nil {
		return e, message.Errorf(message.Missing, "table %s does not exist in the snapshot", message.Quote(name))
	}
	s, err := st.FindAny(d, name) // the schema of a table or of a namespace
	if err != nil {
		return e, err
	}
	e.Format, err = tablefile.FormatFor(o.Format, fileSchema(s))
	if err != nil {
		return e, err
	}

	// Read all rows before writing any (TRANSFER1).
	rows := &collector{
		ctx:      ctx,
		name:     name,
		progress: orIgnore(o.Progress),
		sorter:   spool.Sorter{Account: spool.NewAccount(ctx)},
	}
	defer rows.Reset()                         // releases the sorter's temporary space
	s, err = st.ReadAll(ctx, s, timeout, rows) // the schema that it returns may be newer, and describes the rows
	if err == nil {
		err = rows.sorter.Flush() // now, so that a disk error is reported before the output begins
	}
	if err != nil {
		return e, spoolError(rows.sorter.Account, err)
	}

	if o.Begin != nil {
		o.Begin(e.Format)
	}
	out := &countingWriter{w: w}
	err = rows.writeTo(out, e.Format, fileSchema(s))
	e.Keys = rows.count
	e.Bytes = out.n
	return e, spoolError(rows.sorter.Account, err)
}

// collector is the kv.RowSink of an export. It adds the rows to an external sort.
type collector struct {
	ctx       context.Context
	name      string
	progress  func(string)
	sorter    spool.Sorter
	count     uint64
	deadlines bool // some row has a deadline, so a CSV file needs a column for them
}

// Reset discards all rows.
func (c *collector) Reset() {
	c.sorter.Close()
	c.count = 0
	c.deadlines = false
}

// Add adds rows to the sort, without the table ID and the key space that precede their keys.
func (c *collector) Add(rows []message.Row) error {
	var head []byte
	for _, r := range rows {
		key := r.Key[message.TableID+1:] // message.TableID is the length of the ID, and the key space takes one byte
		if tables.IsChunked(r.Kind) {    // a value of more than message.MaxValue bytes, which is stored in several chunks
			return message.Errorf(message.Unsupported,
				"cannot export table %s: the value of key %x is larger than the limit of %d bytes for a row; "+
					"save large values with `kv get`, or the whole heap with `snap save`", c.name, key, message.MaxValue)
		}
		head = appendHead(head[:0], tablefile.Row{Deadline: int64(r.Deadline)}) // the sorter stores it in front of the value
		if err := c.sorter.Add(key, head, r.Value); err != nil {
			return err
		}
		c.deadlines = c.deadlines || r.Deadline != 0
	}
	c.count += uint64(len(rows))
	c.progress(fmt.Sprintf("%d rows read", c.count))
	return stopped(c.ctx)
}

// writeTo writes the rows to out in key order.
func (c *collector) writeTo(out io.Writer, format string, s tablefile.Schema) error {
	w, err := tablefile.NewWriter(out, format, s, c.deadlines)
	if err != nil {
		return err
	}

	var p pacer // counts the rows, and says when a report of progress is due
	err = c.sorter.Each(func(key, value []byte) error {
		if p.due(len(value)) {
			c.progress(fmt.Sprintf("%d of %d rows written", p.rows, c.count))
			if err := stopped(c.ctx); err != nil {
				return err
			}
		}
		return w.Write(sortedRow(key, value))
	})
	if err != nil {
		return err
	}
	return w.Flush()
}

// countingWriter counts the bytes that are written to w.
type countingWriter struct {
	w io.Writer
	n uint64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += uint64(n)
	return n, err
}
