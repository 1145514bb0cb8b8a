package pagetable

import (
	"context"
	"database/sql"
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"dmalloc/message"
)

const (
	defaultRows = 10000   // rows in a result, unless the caller sets a limit
	maxBytes    = 8 << 20 // approximate size of a result; at either limit, it is truncated and More is set
	maxValue    = 1 << 20 // bytes of one value, or of one query
)

// Query flushes the pending changes and runs one read-only statement. It returns at most limit rows; 0 means 10000. Integers are
// returned as int64, or as text if a JSON number would lose digits. Blobs are returned as x'…', and infinities as text.
func (t *Table) Query(ctx context.Context, query string, limit int) (message.Rows, error) {
	if limit <= 0 {
		limit = defaultRows
	}
	query, err := singleStatement(query)
	if err != nil {
		return message.Rows{}, err
	}
	ctx, release, err := t.acquire(ctx)
	if err != nil {
		return message.Rows{}, err
	}
	defer release()
	if err := t.flush(ctx); err != nil {
		return message.Rows{}, err
	}
	if err := t.refreshDocuments(ctx, query); err != nil {
		return message.Rows{}, err
	}
	rows, err := t.db.query(ctx, query, limit)
	if err != nil {
		if ctx.Err() != nil {
			return message.Rows{}, t.interrupted(ctx)
		}
		return message.Rows{}, queryError(err, query)
	}
	return rows, nil
}

// interrupted returns the error for a context from acquire that is done.
func (t *Table) interrupted(ctx context.Context) error {
	if t.closing.Err() != nil {
		return closedError()
	}
	return contextError(ctx)
}

// queryError wraps SQLite's error. It adds hints for writes, and for typographic punctuation, which SQLite parses as letters.
func queryError(err error, query string) error {
	text := err.Error()
	if forbidden(err) {
		text += ": the page table is read-only, so only SELECT is allowed; use `m`, `f` and `w` to change the heap"
	}
	if i := strings.IndexAny(query, "“”„‘’‚«»\u00a0\u2007\u202f–—−"); i >= 0 {
		r, _ := utf8.DecodeRuneInString(query[i:])
		text += fmt.Sprintf("; the query contains %q, which only looks like SQL punctuation; retype it", r)
	}
	return message.Errorf(message.InvalidArgument, "invalid query: %s", strings.ToValidUTF8(text, "�"))
}

func (d *database) query(ctx context.Context, query string, limit int) (message.Rows, error) {
	out := message.Rows{Columns: []string{}, Rows: [][]any{}}
	rows, err := d.reads.QueryContext(ctx, query)
	if err != nil {
		return out, err
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		return out, err
	}
	for _, c := range columns {
		out.Columns = append(out.Columns, strings.ToValidUTF8(c, "�"))
	}
	size := 0
	for rows.Next() {
		if len(out.Rows) >= limit || size > maxBytes {
			out.More = true
			return out, nil
		}
		row, bytes, err := scan(rows, len(columns))
		if err != nil {
			return out, err
		}
		out.Rows = append(out.Rows, row)
		size += bytes
	}
	return out, rows.Err()
}

func scan(rows *sql.Rows, n int) ([]any, int, error) {
	row, to := make([]any, n), make([]any, n)
	for i := range row {
		to[i] = &row[i]
	}
	if err := rows.Scan(to...); err != nil {
		return nil, 0, err
	}
	size := 0
	for i := range row {
		row[i] = jsonValue(row[i])
		size += 16
		if s, ok := row[i].(string); ok {
			size += len(s)
		}
	}
	return row, size, nil
}

// jsonValue converts an SQL value to one that JSON can represent.
func jsonValue(v any) any {
	const exact = 1 << 53 // larger integers lose digits in parsers that use float64
	switch v := v.(type) {
	case int64:
		if v > exact || v < -exact {
			return strconv.FormatInt(v, 10)
		}
	case float64:
		if math.IsInf(v, 0) || math.IsNaN(v) {
			return strconv.FormatFloat(v, 'g', -1, 64)
		}
	case []byte:
		return "x'" + hex.EncodeToString(v) + "'"
	case string:
		return strings.ToValidUTF8(v, "�")
	}
	return v
}
