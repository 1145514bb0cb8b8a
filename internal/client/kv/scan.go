package kv

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/replybudget"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The functions in this file scan one company, or merge the scans of several. They do not make them atomic: listing.go does.
//
// Keys are spread by their hash, so any company may have the next key of a range. merge keeps a cursor for each company, and builds
// a page from the rows read so far. A cursor is behind if it has stopped before the end of that page, because its company may have
// further keys that belong in the page. merge advances those cursors, and builds the page again, until none is behind.

// scanRequest asks one company for the first keys of a range.
type scanRequest struct {
	Range
	mode     message.ScanMode
	limit    int
	budget   uint64 // the most bytes of values that the reply should have
	coverage uint8  // how many companies the client is asking, so that one can refuse if the table has more: see [Schema.Coverage]
}

// sendScan sends one SCAN, to the snapshot in ctx if there is one. ctx must not carry a transaction.
func (st *Store) sendScan(ctx context.Context, c message.CompanyID, q scanRequest) (*message.Message, error) {
	m := message.NewScan(q.mode, q.From, q.Before, uint64(q.limit), q.budget)
	if q.coverage != 0 { // NewScan has encoded the range as one item, but without a Route, so encode it again
		items, _ := message.ParseItems(m.Data) // none if the range is malformed; the company then refuses the request
		for _, x := range items {
			x.Route = q.coverage
			m.Data = message.AppendItem(nil, &x)
		}
	}

	if p := scope.Snapshot(ctx); p != nil {
		return p.Scan(c, m)
	}
	a, err := replybudget.Do(ctx, st, c, m)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return nil, err
	}
	return a, nil
}

// scanStored returns the first rows of a range. resume is where the rest of the range begins, or nil if the rows cover all of it.
func (st *Store) scanStored(
	ctx context.Context,
	c message.CompanyID,
	q scanRequest,
) (rows []message.Row, resume []byte, err error) {
	a, err := st.sendScan(ctx, c, q)
	if err != nil {
		return nil, nil, err
	}

	page := a.ScanPage()
	rows, err = message.ParseScanRows(page.Mode, a.Data)
	if err != nil {
		return nil, nil, err
	}
	now := cmp.Or(page.NowMS, uint64(time.Now().UnixMilli())) // the leader's clock; a snapshot has none
	for i := range rows {
		rows[i].TTL = message.TimeLeft(rows[i].Deadline, now)
	}
	if page.More && len(rows) > 0 {
		resume = message.KeyAfter(rows[len(rows)-1].Key)
	}
	return rows, resume, nil
}

// cursor is the state of a scan of one company.
type cursor struct {
	company message.CompanyID
	rows    []message.Row // only the last can lack a value that was asked for
	resume  []byte        // where the scan continues; nil at the end of the range
	lacking bool          // the last row lacks its value, and resume is its key
	replies int           // the number of replies so far
}

// advance reads the next rows of a company into its cursor, in the view of ctx. q.From is ignored.
func (st *Store) advance(ctx context.Context, s *Schema, cur *cursor, q scanRequest) (err error) {
	q.From = cur.resume
	q.coverage = s.Coverage()
	if cur.lacking { // read the last row again, with a budget that its value fits into
		last := len(cur.rows) - 1
		q.budget = max(q.budget, cur.rows[last].Size)
		cur.rows = cur.rows[:last]
	}

	var rows []message.Row
	if tx := st.Tx(ctx); tx != nil {
		rows, cur.resume, err = tx.scanRows(s, cur.company, q)
	} else {
		rows, cur.resume, err = st.scanStored(ctx, cur.company, q)
	}
	if err != nil {
		cur.resume = q.From // so that a retry, as in ScanCompany, continues at the same key
		return err
	}

	// A reply whose budget runs out ends with a row that has the size of its value, but not the value.
	cur.lacking = q.mode == message.ScanValues && len(rows) > 0 && !rows[len(rows)-1].Complete()
	if cur.lacking {
		cur.resume = rows[len(rows)-1].Key
	}
	cur.rows = append(cur.rows, rows...)
	cur.replies++
	return nil
}

// each calls f for all elements: concurrently, unless ctx carries a transaction or a snapshot, which allow only one goroutine.
func each[T any](ctx context.Context, all []T, f func(T) error) error {
	if !scope.Active(ctx) && len(all) > 1 {
		return wait.Each(all, f)
	}
	for _, x := range all {
		if err := f(x); err != nil {
			return err
		}
	}
	return nil
}

// request returns the first request for a page to one of n companies. Hashing spreads keys evenly, so it asks for a little more
// than the company's share.
func (o ListOptions) request(r Range, n int) scanRequest {
	share := o.Limit / n
	limit := min(share+share/4+16, o.Limit+1) // one row beyond the page tells where the next page begins
	q := scanRequest{Range: r, mode: message.ScanKeys, limit: limit}
	if o.Values {
		q.mode = message.ScanValues
		q.budget = uint64(MaxPageBytes / n)
	}
	return q
}

// merge reads one page from the companies. After the first round, it continues in those that may have more keys before the end of
// the page.
func (st *Store) merge(
	ctx context.Context,
	s *Schema,
	companies []message.CompanyID,
	r Range,
	o ListOptions,
) (page Page, cursors []*cursor, err error) {
	for _, c := range companies {
		cursors = append(cursors, &cursor{company: c, resume: r.From})
	}
	q := o.request(r, max(1, len(cursors)))

	behind := cursors // those that may have more keys for this page
	for len(behind) > 0 {
		err := each(ctx, behind, func(cur *cursor) error { return st.advance(ctx, s, cur, q) })
		if err != nil {
			return Page{}, nil, err
		}

		page = firstPage(cursors, o)
		behind = nil
		for _, cur := range cursors {
			if cur.resume != nil && (page.Next == nil || bytes.Compare(cur.resume, page.Next) < 0) {
				behind = append(behind, cur)
			}
		}
		q.limit = min(2*q.limit, o.Limit+1) // the companies that are behind have more than their share, so ask for more
	}
	return page, cursors, nil
}

// firstPage merges the rows that have been read so far, and cuts them off at the limits of a page.
func firstPage(cursors []*cursor, o ListOptions) Page {
	var all []message.Row
	for _, cur := range cursors {
		all = append(all, cur.rows...)
	}
	slices.SortFunc(all, func(a, b message.Row) int { return bytes.Compare(a.Key, b.Key) })
	// A key that moves between the replies of two companies is in both. Such a page fails validation, but a transaction
	// validates only at its commit, and must not see the key twice before that.
	all = slices.CompactFunc(all, func(a, b message.Row) bool { return bytes.Equal(a.Key, b.Key) })

	var size uint64
	for i := range all {
		size += all[i].Size
		tooLarge := o.Values && size > MaxPageBytes
		if i == o.Limit || tooLarge {
			return Page{Rows: all[:i], Next: all[i].Key}
		}
	}
	return Page{Rows: all}
}

// digest hashes keys and their versions, for a CheckKeys.
func digest(rows []message.Row) []byte {
	var row []byte
	sum := sha256.New()
	for i := range rows {
		row = message.AppendRow(row[:0], rows[i].Key, rows[i].Version)
		sum.Write(row)
	}
	return sum.Sum(nil)
}

// ScanCompany returns up to limit keys in [from, before) that one company has, in the view of ctx.
func (st *Store) ScanCompany(
	ctx context.Context,
	s *Schema,
	c message.CompanyID,
	from, before []byte,
	limit int,
) ([]message.Row, error) {
	cur := &cursor{company: c, resume: from}
	for cur.resume != nil && len(cur.rows) < limit {
		err := st.Covering(ctx, s, func(s *Schema) error {
			q := scanRequest{Range: Range{Before: before}, mode: message.ScanKeys, limit: limit - len(cur.rows)}
			return st.advance(ctx, s, cur, q)
		})
		if err != nil {
			return nil, err
		}
	}
	return cur.rows[:min(limit, len(cur.rows))], nil
}
