package sqlview

import (
	"context"
	"maps"
	"math"
	"slices"
	"strconv"

	"dmalloc/message"
)

// This file copies the extents of the replicas into SQLite. There may be millions, so the work is divided at three levels:
//
//	round  takes the ranges that are dirty when it begins (takeDirty), and keeps them in database.stale until they are loaded
//	step   is one call of loadExtents and one SQL transaction, after which other queries get a turn
//	page   is one call of reload, which replaces the rows at the start of a range with the replica's current records
//
// Addresses that change during a round become dirty again, and are left to the next one.

const (
	recordsPerPage = 1000 // the most records that are read at once under the replica's lock
	firstPage      = 4    // records in a range's first read, because most ranges hold only one; each later read doubles this
	pagesPerStep   = 16   // pages that are written in one transaction, during which other queries wait
)

// staleRange is a range of a company's addresses whose rows must be read again.
type staleRange struct {
	company     message.CompanyID
	first, last message.Addr
	page        int // how many records to read next
}

// loadExtents does one step toward bringing the tables extents and spans up to date, and reports whether the given round is
// complete. A round takes all dirty ranges and reloads them. Concurrent queries share the work, and each waits for the first
// round that begins after its call (SQLVIEW2).
func (t *Table) loadExtents(ctx context.Context, db *database, round uint64) (done bool, err error) {
	if db.loaded >= round {
		return true, nil
	}
	if len(db.stale) == 0 { // no round is in progress, so begin one
		db.stale = t.takeDirty()
		t.roundRows.Store(0)
	}

	err = db.update(ctx, func(b *batch) {
		for i := 0; i < pagesPerStep && len(db.stale) > 0 && b.err == nil; i++ {
			r := &db.stale[0]
			rows, more := b.reload(t.source(r.company), r)
			t.roundRows.Add(uint64(rows))
			if !more {
				db.stale = db.stale[1:]
			}
		}
	})
	t.steps.Add(1) // shows progress to a client that waits

	if err == nil && len(db.stale) == 0 { // the round is complete
		db.stale = nil
		db.loaded = t.rounds.Load()
	}
	return db.loaded >= round, err
}

// takeDirty begins a round. It returns the dirty ranges in order, so that adjacent rows share SQLite's pages.
func (t *Table) takeDirty() (all []staleRange) {
	taken := map[message.CompanyID]dirtySet{}
	t.mu.Lock()
	t.rounds.Add(1)
	for id, c := range t.companies {
		if c.source != nil {
			taken[id] = c.dirty
			c.dirty = dirtySet{tracking: true} // empty, and later changes are recorded
		}
	}
	t.mu.Unlock()

	for _, id := range slices.Sorted(maps.Keys(taken)) {
		d := taken[id]
		if !d.tracking { // changes were not tracked, so all addresses must be loaded
			all = append(all, staleRange{company: id, first: 0, last: math.MaxInt64, page: recordsPerPage})
		}
		for _, n := range slices.Sorted(maps.Keys(d.ranges)) { // range n has the addresses a with a>>d.shift == n
			first := n << d.shift
			last := (n+1)<<d.shift - 1
			all = append(all, staleRange{company: id, first: first, last: last, page: firstPage})
		}
	}
	return all
}

// reload replaces the rows at the start of r, and advances r. It reads, deletes and inserts at most one page of records. It
// returns the number of records that it has inserted, and whether addresses of r are left.
func (b *batch) reload(s Source, r *staleRange) (rows int, more bool) {
	id := int64(r.company)
	first := sqlInt(uint64(r.first))

	// Choose the last address of this call, so that neither the records to insert nor the rows to delete exceed one page.
	last := r.last
	page, err := s.Extents(r.first, r.page)
	if err != nil {
		b.err = err
		return 0, true
	}
	if len(page) == r.page { // more records may follow
		last = min(last, max(r.first, page[len(page)-1].Address)) // max makes r advance even if s returns records out of order
	}
	if last-r.first >= recordsPerPage { // otherwise the range cannot have more rows than a page
		// stored is the address of the existing row that would fill a page, if there are that many.
		if stored, ok := b.number(sqlNthExtent, id, first, recordsPerPage-1); ok {
			last = min(last, message.Addr(stored))
		}
	}

	b.exec(sqlDropExtents, id, first, sqlInt(uint64(last)))
	b.exec(sqlDropSpans, id, first, sqlInt(uint64(last)))

	// Insert the records up to last. The plain ones are collected in a JSON object from address to size, because one statement that
	// reads it is much faster than one for each row.
	var plain []byte
	for ; rows < len(page) && page[rows].Address <= last; rows++ {
		if e := &page[rows]; e.isPlain(r.company) {
			plain = append(plain, `,"`...)
			plain = strconv.AppendUint(plain, uint64(e.Address), 10)
			plain = append(plain, `":`...)
			plain = strconv.AppendInt(plain, sqlInt(e.Size), 10)
		} else {
			b.extent(r.company, e)
		}
	}
	if len(plain) > 0 {
		b.exec(sqlPutPlain, id, "{"+string(plain[1:])+"}") // without the leading comma
	}

	r.first = last + 1
	r.page = min(2*r.page, recordsPerPage)
	return rows, last < r.last
}

// isPlain reports whether e is an ordinary allocation of one block, which its address and size describe completely.
func (e *Extent) isPlain(id message.CompanyID) bool {
	oneBlock := e.Home == e.Address && e.HomeCompany == id && len(e.Blocks) < 2
	settled := e.State == message.Allocated && e.Txn.IsZero()
	return oneBlock && settled && e.Acks == message.AcksDefault
}

// extent writes the row of an extent that is not plain, and the rows of its blocks if it has several.
func (b *batch) extent(id message.CompanyID, e *Extent) {
	if e.State == message.Free {
		return
	}

	var home, homeCompany, txn, acks any // nil is stored as NULL
	if e.Home != 0 {
		home = sqlAddress(e.Home)
	}
	if e.HomeCompany != 0 {
		homeCompany = int64(e.HomeCompany)
	}
	if !e.Txn.IsZero() {
		txn = e.Txn.Client.String() + "/" + decimal(e.Txn.Seq)
	}
	if e.Acks != message.AcksDefault {
		acks = e.Acks.String()
	}

	at := sqlInt(uint64(e.Address))
	b.exec(sqlPutExtent, int64(id), at, sqlInt(e.Size), e.State.String(), home, homeCompany, txn, acks)
	if len(e.Blocks) < 2 {
		return
	}
	for n, k := range e.Blocks {
		b.exec(
			sqlPutSpan,
			int64(id),
			at,
			int64(n),
			sqlInt(uint64(k.Address)),
			sqlInt(k.Size),
			int64(k.Company),
			sqlInt(uint64(k.Behind)),
		)
	}
}
