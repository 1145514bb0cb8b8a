package sqlview

import (
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	defaultRows = 10000   // rows in a result, unless the caller sets a limit
	maxBytes    = 8 << 20 // approximate size of a result; at either limit, it is truncated and More is set
	maxValue    = 1 << 20 // bytes of one value, or of one query
)

// Query refreshes the tables that one read-only statement names, and runs it. It returns at most limit rows; 0 means 10000.
// Integers are returned as int64, or as text if a JSON number would lose digits. Blobs are returned as x'…', and infinities as text.
func (t *Table) Query(ctx context.Context, query string, limit int) (message.Rows, error) {
	if limit <= 0 {
		limit = defaultRows
	}
	query, err := singleStatement(query)
	if err != nil {
		return message.Rows{}, err
	}

	round := t.rounds.Load() + 1 // the first round of loadExtents that begins after this call (SQLVIEW2)
	for {
		if rows, done, err := t.step(ctx, query, limit, round); done || err != nil {
			return rows, err
		}
	}
}

// step acquires the database and loads some of the extents that the query needs. If none are left, it runs the query, and done is
// true. Query calls it repeatedly, so that other queries can use the database in between.
func (t *Table) step(
	ctx context.Context,
	query string,
	limit int,
	round uint64,
) (rows message.Rows, done bool, err error) {
	ctx, release, err := t.acquire(ctx)
	if err != nil {
		return rows, false, err
	}
	defer release()
	defer wait.Signal(t.used) // tells Run to keep the database for a while

	if t.db == nil {
		db, err := openDatabase()
		if err != nil {
			return rows, false, &message.Error{Op: "pagetable.Query", Code: message.Internal, Text: "cannot start SQLite", Err: err}
		}
		t.db = db
	}

	// Bring the tables that the query mentions up to date. The four tables named here are all derived from the extents. Loading
	// those may take many steps, so the other tables are refreshed only in the last one.
	lower := strings.ToLower(query)
	extents := mentions(lower, "extents", "spans", "allocations", "blocks")
	done = true
	if extents {
		done, err = t.loadExtents(ctx, t.db, round)
	}
	if done && err == nil {
		err = t.refresh(ctx, t.db, lower)
	}
	if err != nil {
		return rows, false, t.refreshError(ctx, err)
	}
	t.bytes.Store(t.db.size())
	if !done {
		return rows, false, nil
	}

	// Run the query. While it runs, Progress reads s.
	s := &statement{begin: time.Now()}
	if extents || mentions(lower, "documents") { // only these tables grow with the data
		s.allowance = time.Duration(t.bytes.Load()) * timePerByte
	}
	t.running.Store(s)
	defer t.running.Store(nil)

	rows, err = t.db.query(ctx, query, limit)
	if err == nil {
		return rows, true, nil
	}
	if ctx.Err() != nil {
		return message.Rows{}, false, t.interrupted(ctx)
	}
	return message.Rows{}, false, queryError(err, query)
}

// refreshError converts the error of a refresh. If SQLite has failed, the next query starts over with a new database (SQLVIEW6).
func (t *Table) refreshError(ctx context.Context, err error) error {
	if errors.Is(err, ctx.Err()) {
		return t.interrupted(ctx)
	}
	_ = t.freeDatabase()
	if message.CodeOf(err) == message.Retry { // from a Source
		return err
	}
	if outOfMemory(err) {
		return message.Errorf(message.OutOfMemory,
			"the rows that this query needs do not fit in the page table's %s; use `t` to list allocations, "+
				"or `doc ls` to list documents",
			message.SizeText(heapLimit))
	}
	return &message.Error{Op: "pagetable.Query", Code: message.Internal, Text: "cannot refresh the page table", Err: err}
}

// timePerByte is a statement's allowance for each byte of the database. That is about 20 µs for each row, many times what a scan
// takes.
const timePerByte = 500 * time.Nanosecond

// statement is a running SQL statement. A client keeps waiting for as long as a query makes progress, but the driver does not
// report progress, and a statement may be endless. So Progress treats the statement as advancing until its allowance of time is
// used up.
type statement struct {
	begin     time.Time
	allowance time.Duration
}

// Progress returns a number that changes while the Table advances any query, and describes the current work.
func (t *Table) Progress() (uint64, string) {
	if s := t.running.Load(); s != nil {
		return t.steps.Load() + uint64(min(time.Since(s.begin), s.allowance)), "running a query"
	}
	return t.steps.Load(), fmt.Sprintf("loading the page table: %d rows", t.roundRows.Load())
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

// query runs a statement on the read-only connection, and returns at most limit rows.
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

// scan reads the current row, which has n columns. It also returns the row's approximate size in bytes.
func scan(rows *sql.Rows, n int) ([]any, int, error) {
	row := make([]any, n)
	to := make([]any, n)
	for i := range row {
		to[i] = &row[i]
	}
	if err := rows.Scan(to...); err != nil {
		return nil, 0, err
	}

	size := 0
	for i := range row {
		row[i] = jsonValue(row[i])
		size += 16 // a rough size for any value, to which a string adds its length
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
