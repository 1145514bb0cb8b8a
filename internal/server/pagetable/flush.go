package pagetable

import (
	"cmp"
	"context"
	"slices"

	"dmalloc/message"
)

// recordsPerPage is how many records a rebuild reads each time that it takes the owner's lock.
const recordsPerPage = 1000

// flushWork holds the pending changes of one company that a flush has taken.
type flushWork struct {
	id           message.CompanyID
	source       Source
	attached     bool
	everAttached bool
	rebuild      bool
	dirty        map[message.Addr]struct{}
	tokens       map[uint64]struct{}
	lines        []line
	flushed      uint64 // seq of the company's newest line
	oldest       uint64 // seq of the oldest line kept
	dropped      uint64
}

// Flush writes the pending changes to SQLite. Query calls it implicitly.
func (t *Table) Flush(ctx context.Context) error {
	ctx, release, err := t.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	return t.flush(ctx)
}

// flush is Flush for a caller that has acquired the database.
func (t *Table) flush(ctx context.Context) error {
	all, d := t.takePending()
	next, err := t.write(ctx, all, d)
	if err != nil {
		t.restorePending(all)
		if ctx.Err() != nil {
			return t.interrupted(ctx)
		}
		return &message.Error{Op: "pagetable.Flush", Code: message.Internal, Text: "cannot refresh the page table", Err: err}
	}
	t.stored, t.storedDirectory = next, d
	t.bytes.Store(t.db.size())
	t.finishFlush(all)
	return nil
}

// takePending removes the pending changes and returns them, sorted by company, with the current directory.
func (t *Table) takePending() ([]flushWork, *message.Directory) {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make([]flushWork, 0, len(t.companies))
	for id, c := range t.companies {
		w := flushWork{id: id, source: c.source, attached: c.attached, everAttached: c.everAttached, rebuild: c.rebuild, dirty: c.dirty, tokens: c.tokens,
			lines: c.log.after(c.log.flushed, t.maxLog), flushed: c.log.last.seq, oldest: c.log.oldest(), dropped: c.log.dropped}
		c.rebuild, c.dirty, c.tokens = false, nil, nil
		all = append(all, w)
	}
	slices.SortFunc(all, func(a, b flushWork) int { return cmp.Compare(a.id, b.id) })
	return all, t.directory
}

// restorePending puts changes back after a failed flush (PAGETABLE6).
func (t *Table) restorePending(all []flushWork) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, w := range all {
		c := t.companies[w.id]
		if w.rebuild {
			c.markRebuild()
		}
		for a := range w.dirty {
			c.markAddress(a, t.maxDirty)
		}
		for token := range w.tokens {
			c.markLease(token, t.maxDirty)
		}
	}
}

// finishFlush records which log lines SQLite now has, and releases the Sources of detached companies.
func (t *Table) finishFlush(all []flushWork) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, w := range all {
		c := t.companies[w.id]
		c.log.flushed = w.flushed
		if !w.attached && !c.attached && !c.rebuild { // otherwise it may have been attached again during the flush
			c.source = nil
		}
	}
}

// write runs a flush in one transaction, and returns the new rows of the table companies.
func (t *Table) write(ctx context.Context, all []flushWork, d *message.Directory) (map[message.CompanyID]companyRow, error) {
	next := map[message.CompanyID]companyRow{}
	for i := range all {
		if w := &all[i]; w.everAttached {
			next[w.id] = t.companyRow(w, d)
		}
	}
	b, err := t.db.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer b.rollback()
	if d != nil && (d != t.storedDirectory || len(next) != len(t.stored)) {
		b.nodes(d)
		b.owners(d, next)
	}
	for i := range all {
		w := &all[i]
		if w.source != nil && w.rebuild {
			b.rebuild(ctx, w)
			b.allLeases(ctx, w)
		} else if w.source != nil {
			b.update(ctx, w)
			b.changedLeases(ctx, w)
		}
		b.log(w)
		if s, owned := next[w.id]; owned {
			if old, known := t.stored[w.id]; !known || old != s {
				b.company(w.id, s)
			}
		}
	}
	return next, b.commit(ctx)
}

// companyRow computes a company's row in the table companies. Without a Source, it keeps the last Summary.
func (t *Table) companyRow(w *flushWork, d *message.Directory) companyRow {
	s := companyRow{base: w.id.Base(), limit: w.id.Limit(), attached: w.attached, dropped: w.dropped, Summary: Summary{Leader: message.NoNode}}
	if w.source != nil {
		s.Summary = w.source.Summary()
	} else if old, ok := t.stored[w.id]; ok {
		s.Summary = old.Summary
	}
	if d != nil {
		s.epoch = d.Epoch
		if c := d.Company(w.id); c != nil {
			s.base, s.limit = c.Base, c.Limit
		}
	}
	return s
}

// rebuild rewrites all extents of a company. The owner keeps running, and marks what it changes as dirty again (PAGETABLE3).
func (b *batch) rebuild(ctx context.Context, w *flushWork) {
	b.exec(sqlClearExtents, int64(w.id))
	b.exec(sqlClearSpans, int64(w.id))
	for from := message.Addr(0); b.err == nil; {
		page := w.source.Extents(from, recordsPerPage)
		for i := range page {
			if page[i].Address < from {
				return // a Source that is out of order could make this loop run forever
			}
			b.extent(w.id, &page[i])
			if from = page[i].Address + 1; from == 0 {
				return
			}
		}
		if len(page) < recordsPerPage {
			return
		}
		b.check(ctx)
	}
}

// update rewrites the dirty extents.
func (b *batch) update(ctx context.Context, w *flushWork) {
	addrs := make([]message.Addr, 0, len(w.dirty))
	for a := range w.dirty {
		addrs = append(addrs, a)
	}
	slices.Sort(addrs) // adjacent rows share SQLite pages
	for i, a := range addrs {
		if i%recordsPerPage == 0 {
			b.check(ctx)
		}
		if b.err != nil {
			return
		}
		b.exec(sqlDropSpans, int64(w.id), sqlInt(uint64(a)))
		if e, ok := w.source.Extent(a); ok && e.State != message.Free {
			b.extent(w.id, &e)
		} else {
			b.exec(sqlDropExtent, int64(w.id), sqlInt(uint64(a)))
		}
	}
}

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
		b.exec(sqlPutSpan, int64(id), at, int64(n), sqlInt(uint64(k.Address)), sqlInt(k.Size), int64(k.Company), sqlInt(uint64(k.Behind)))
	}
}

func (b *batch) log(w *flushWork) {
	if len(w.lines) == 0 {
		return
	}
	for i := range w.lines {
		l := &w.lines[i]
		b.exec(sqlPutLine, sqlInt(l.seq), int64(w.id), sqlInt(l.Index), int64(l.n), sqlNode(l.Actor), l.Operation, sqlInt(uint64(l.Address)), sqlInt(l.Size))
	}
	b.exec(sqlTrimLog, int64(w.id), sqlInt(w.oldest))
}

func (b *batch) company(id message.CompanyID, s companyRow) {
	b.exec(sqlPutCompany, int64(id), sqlAddress(s.base), sqlAddress(s.limit), sqlInt(s.Capacity), sqlInt(s.Used), sqlNode(s.Leader), sqlInt(s.Term),
		sqlInt(s.Applied), sqlInt(s.epoch), sqlBool(s.attached), sqlInt(s.dropped))
}

func (b *batch) nodes(d *message.Directory) {
	b.exec(sqlClearNodes)
	for i := range d.Nodes {
		n := &d.Nodes[i]
		b.exec(sqlPutNode, int64(n.ID), n.Host, n.Address, n.HTTP, sqlInt(n.Boot), sqlInt(n.Incarnation))
	}
}

// owners rewrites the table owners, for the companies that this node owns or has owned.
func (b *batch) owners(d *message.Directory, here map[message.CompanyID]companyRow) {
	b.exec(sqlClearOwners)
	for i := range d.Companies {
		c := &d.Companies[i]
		if _, ok := here[c.ID]; !ok {
			continue
		}
		for _, o := range c.Owners {
			b.exec(sqlPutOwner, int64(c.ID), int64(o.Node), sqlInt(o.Replica), sqlBool(o.Joining))
		}
	}
}
