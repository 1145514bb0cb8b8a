package tables

import (
	"cmp"
	"context"
	"iter"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// MaxTableList is the largest number of keys on one page of a listing.
const MaxTableList = kv.MaxPage

// TableQuery selects the keys of a listing.
type TableQuery struct {
	// Prefix selects the keys that begin with it; "" selects all. For bytes and content keys it has any number of hexadecimal
	// digits. For composite keys it has the leading columns, of which the last may be partial if it is text or bytes: "build"
	// matches build,1 and builder,1, and "build," only the former. Keys of type int have no prefixes.
	Prefix string
	From   string // skips the keys that are less than this key or partial key
	End    string // skips this key or partial key and all greater ones; "" skips none
	Limit  int    // the largest number of keys on a page, up to MaxTableList; 0 means MaxTableList
	// Values adds the values to the rows, except for a file that is stored in chunks. A page then ends early if its values would
	// exceed 4 MiB.
	Values bool
}

// TableList lists up to limit keys in order, starting at the first key that is not less than from; "" starts at the beginning.
// It is TableScan without a prefix and without values.
func (tc *TableClient) TableList(
	ctx context.Context,
	name, from string,
	limit int,
) (rows []TableRow, next string, err error) {
	if limit < 1 {
		return nil, "", limitError(limit)
	}
	return tc.TableScan(ctx, name, TableQuery{From: from, Limit: limit})
}

func limitError(limit int) error {
	return message.Errorf(message.InvalidArgument,
		"the limit of a listing must be between 1 and %d keys, not %d", MaxTableList, limit)
}

// TableScan returns one page of keys in order, which shows the table as it was at one instant. next is the key that follows the
// page, to pass as From, or empty at the end.
func (tc *TableClient) TableScan(
	ctx context.Context,
	name string,
	q TableQuery,
) (rows []TableRow, next string, err error) {
	err = tc.store.WithTable(ctx, name, func(s *kv.Schema) error {
		r, err := q.keyRange(s)
		if err != nil {
			return err
		}

		var after []byte // the stored key that follows the page; nil at the end
		rows, after, err = scanPage(ctx, tc.store, s, r, q)
		if err != nil || after == nil {
			next = ""
			return err
		}
		next, err = s.KeyText(after)
		return err
	})
	return rows, next, err
}

// TableRows iterates over all keys that q selects, in order. It reads them in pages of q.Limit keys, as the loop asks for
// them. Each page is from one instant; in a transaction or a snapshot, all are.
func (tc *TableClient) TableRows(ctx context.Context, name string, q TableQuery) iter.Seq2[TableRow, error] {
	readPage := func(ctx context.Context, s *kv.Schema, r kv.Range) ([]TableRow, []byte, error) {
		return scanPage(ctx, tc.store, s, r, q)
	}
	return iterate(ctx, tc.store, name, q.keyRange, readPage)
}

// TableCount returns the number of keys that begin with a prefix (see [TableQuery]), as of one instant. Outside a
// transaction or a snapshot, its cost does not depend on that number.
func (tc *TableClient) TableCount(ctx context.Context, name, prefix string) (uint64, error) {
	return tc.count(ctx, name, TableQuery{Prefix: prefix}.keyRange)
}

// selector returns the range of stored keys that a call applies to, given the table's schema.
type selector func(*kv.Schema) (kv.Range, error)

func (tc *TableClient) count(ctx context.Context, name string, keys selector) (n uint64, err error) {
	err = tc.store.WithTable(ctx, name, func(s *kv.Schema) error {
		r, err := keys(s)
		if err == nil {
			n, err = tc.store.Count(ctx, s, r)
		}
		if err == nil && n == 0 { // a dropped table also has no keys
			err = tc.store.CheckExists(ctx, s)
		}
		return err
	})
	return n, err
}

// keyRange is the selector of a query.
func (q TableQuery) keyRange(s *kv.Schema) (kv.Range, error) {
	r, err := s.PrefixRange(q.Prefix)
	if err != nil {
		return r, err
	}
	from, err := s.StoredBound(q.From)
	if err != nil || q.End == "" {
		return r.StartingAt(from), err
	}
	end, err := s.StoredBound(q.End)
	return r.StartingAt(from).EndingAt(end), err
}

// iterate yields the elements of all pages of a range. readPage returns the first elements of a range, and the stored key that
// follows them. The schema is looked up for each page, because a long iteration may meet values of a newer type.
func iterate[T any](
	ctx context.Context,
	st *kv.Store,
	name string,
	keys selector,
	readPage func(context.Context, *kv.Schema, kv.Range) ([]T, []byte, error),
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		// All pages must come from the same side of any restore.
		ctx := multistep.Begin(ctx)
		var tableID string // set once a page has been read
		var from []byte    // the first key of the next page
		for {
			var page []T
			err := st.WithTable(ctx, name, func(s *kv.Schema) error {
				if tableID != "" && s.ID != tableID {
					return message.Errorf(message.Missing, "table %s was dropped while it was being listed", name)
				}
				r, err := keys(s)
				if err != nil {
					return err
				}
				elements, next, err := readPage(ctx, s, r.StartingAt(from))
				if err == nil {
					tableID = s.ID
					page = elements
					from = next
				}
				return err
			})
			if err != nil {
				yield(*new(T), err)
				return
			}

			for _, x := range page {
				if !yield(x, nil) {
					return
				}
			}
			if from == nil {
				return
			}
		}
	}
}

// listRange is Store.ListRange, but fails for a dropped table instead of returning an empty page.
func listRange(ctx context.Context, st *kv.Store, s *kv.Schema, r kv.Range, o kv.ListOptions) (kv.Page, error) {
	page, err := st.ListRange(ctx, s, r, o)
	// A caller can put a Listing into ctx, which lets a listing skip the companies that are down. If it has skipped one, the
	// Listing has an error, and an empty page is no sign that the table was dropped.
	if err == nil && len(page.Rows) == 0 && listing.From(ctx).Err() == nil {
		err = st.CheckExists(ctx, s)
	}
	return page, err
}

// scanPage reads the first page of a range. next is the stored key that follows the page, or nil at the end of the range.
func scanPage(
	ctx context.Context,
	st *kv.Store,
	s *kv.Schema,
	r kv.Range,
	q TableQuery,
) (rows []TableRow, next []byte, err error) {
	if q.Limit < 0 || q.Limit > MaxTableList {
		return nil, nil, limitError(q.Limit)
	}

again:
	for {
		// With Partial, a listing that tolerates outages skips the companies that are down.
		options := kv.ListOptions{Limit: cmp.Or(q.Limit, MaxTableList), Values: q.Values, Partial: true}
		page, err := listRange(ctx, st, s, r, options)
		if err != nil {
			return nil, nil, err
		}

		rows = make([]TableRow, 0, len(page.Rows))
		size := 0
		for _, x := range page.Rows {
			// The size of a chunked value is in its manifest, which a listing without values does not return. Read it separately.
			if IsChunked(x.Kind) && !q.Values {
				k, err := st.Get(ctx, s, x.Key) // the key is the value's hash, so every version has the same size
				if err != nil {
					return nil, nil, err
				}
				if k.Version == 0 { // the key was removed after the page was read, so read the page again
					continue again
				}
				x.Value = k.Data
			}

			row, err := listedRow(s, x, q.Values)
			if err != nil {
				return nil, nil, err
			}
			size += len(row.Value)                       // JSON can be much longer than the stored value
			if size > kv.MaxPageBytes && len(rows) > 0 { // the first row is always returned, so that the listing advances
				return rows, x.Key, nil
			}
			rows = append(rows, row)
		}
		return rows, page.Next, nil
	}
}

// listedRow converts a row of a listing. If the value is chunked, x must have its manifest.
func listedRow(s *kv.Schema, x message.Row, withValue bool) (row TableRow, err error) {
	row = TableRow{Version: x.Version, Type: x.Kind &^ chunkedFlag, Size: x.Size, LeftMS: uint64(x.TTL.Milliseconds())}
	row.Key, err = s.KeyText(x.Key)
	if err != nil {
		return row, err
	}
	if IsChunked(x.Kind) {
		m, err := parseManifest(x.Value)
		row.Size = m.size
		return row, err
	}
	if !withValue {
		return row, nil
	}

	t, err := s.TypeOf(x.Kind)
	if err != nil {
		return row, err
	}
	if t.IsBytes() {
		row.Bytes = nonNil(x.Value)
	}
	row.Value, err = t.ToJSON(x.Value)
	return row, err
}
