package pagetable

import (
	"context"
	"maps"
	"slices"

	"dmalloc/message"
)

// allLeases rewrites all leases of a company, as rebuild does for extents.
func (b *batch) allLeases(ctx context.Context, w *flushWork) {
	b.exec(sqlClearLeases, int64(w.id))
	from, token := message.Addr(0), uint64(0)
	for b.err == nil {
		page := w.source.Leases(from, token, recordsPerPage)
		for i := range page {
			l := &page[i]
			if l.Address < from || l.Address == from && l.Token < token {
				return // a Source that is out of order could make this loop run forever
			}
			b.lease(w.id, l)
			from, token = l.Address, l.Token+1
		}
		if len(page) < recordsPerPage {
			return
		}
		b.check(ctx)
	}
}

// changedLeases updates the leases that were granted or have ended.
func (b *batch) changedLeases(ctx context.Context, w *flushWork) {
	for i, token := range slices.Sorted(maps.Keys(w.tokens)) {
		if i%recordsPerPage == 0 {
			b.check(ctx)
		}
		if b.err != nil {
			return
		}
		if l, ok := w.source.Lease(token); ok {
			b.lease(w.id, &l)
		} else {
			b.exec(sqlDropLease, int64(w.id), sqlInt(token))
		}
	}
}

func (b *batch) lease(id message.CompanyID, l *message.Lease) {
	b.exec(sqlPutLease, int64(id), sqlInt(uint64(l.Address)), sqlInt(l.Size), l.Mode, sqlInt(l.Token), sqlNode(l.Holder), sqlInt(l.Session), sqlInt(l.LengthMS), sqlBool(l.WriteBack))
}
