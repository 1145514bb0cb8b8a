package sqlview

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"dmalloc/message"
)

// Document describes a document in one of this node's companies.
type Document struct {
	Name      string // NAMESPACE/ID
	Company   message.CompanyID
	Rev, Size uint64
	Dirty     bool // a live document whose current revision is not yet in the log
}

// mentions reports whether a query in lower case may read one of the tables. SQL cannot name a table without spelling it out.
func mentions(query string, tables ...string) bool {
	return slices.ContainsFunc(tables, func(name string) bool { return strings.Contains(query, name) })
}

// refresh rewrites the tables that a query mentions, except for those that loadExtents maintains. query must be in lower case.
func (t *Table) refresh(ctx context.Context, db *database, query string) error {
	t.mu.Lock()
	d := cmp.Or(t.directory, &message.Directory{})
	t.mu.Unlock()

	companies := t.sources()
	logged := db.logged // the newest log line in the database; it advances only if the transaction commits
	err := db.update(ctx, func(b *batch) {
		if mentions(query, "nodes") {
			b.nodes(d)
		}
		if mentions(query, "companies", "owners") {
			b.companies(d, companies)
		}
		if mentions(query, "leases") {
			b.leases(companies)
		}
		if mentions(query, "log") {
			logged = t.writeLog(b, logged)
		}
		if t.Watched != nil && mentions(query, "watches") {
			b.watches(t.Watched())
		}
		if t.Documents != nil && mentions(query, "documents") {
			t.writeDocuments(ctx, b)
		}
	})
	if err == nil {
		db.logged = logged
	}
	return err
}

// nodes rewrites the table nodes.
func (b *batch) nodes(d *message.Directory) {
	b.exec(sqlClearNodes)
	for i := range d.Nodes {
		n := &d.Nodes[i]
		b.exec(sqlPutNode, int64(n.ID), n.Host, n.Address, n.HTTP, sqlInt(n.Boot), sqlInt(n.Incarnation), n.Zone)
	}
}

// companies rewrites the tables companies and owners.
func (b *batch) companies(d *message.Directory, all []companyState) {
	b.exec(sqlClearOwners)
	for _, c := range all {
		base, limit := c.id.Base(), c.id.Limit()
		if listed := d.Company(c.id); listed != nil {
			base, limit = listed.Base, listed.Limit
			for _, o := range listed.Owners {
				b.exec(sqlPutOwner, int64(c.id), int64(o.Node), sqlInt(o.Replica), sqlBool(o.Joining))
			}
		}

		s := c.source.Summary()
		b.exec(
			sqlPutCompany,
			int64(c.id),
			sqlAddress(base),
			sqlAddress(limit),
			sqlInt(s.Capacity),
			sqlInt(s.Used),
			sqlNode(s.Leader),
			sqlInt(s.Term),
			sqlInt(s.Applied),
			sqlInt(d.Epoch),
			sqlBool(c.attached),
			sqlInt(c.dropped),
		)
	}
}

// leases rewrites the table leases.
func (b *batch) leases(all []companyState) {
	b.exec(sqlClearLeases)
	for _, c := range all {
		leases, err := c.source.Leases()
		b.err = cmp.Or(b.err, err)
		for _, l := range leases {
			b.exec(
				sqlPutLease,
				int64(c.id),
				sqlInt(uint64(l.Address)),
				sqlInt(l.Size),
				l.Mode,
				sqlInt(l.Token),
				sqlNode(l.Holder),
				sqlInt(l.Session),
				sqlInt(l.LengthMS),
				sqlBool(l.WriteBack),
				sqlBool(l.Mapped),
			)
		}
	}
}

// writeLog adds the log lines whose seq is greater than after, and removes those that were dropped. It returns the newest seq.
func (t *Table) writeLog(b *batch, after uint64) (newest uint64) {
	var ids []message.CompanyID
	t.mu.Lock()
	ids = slices.AppendSeq(ids, maps.Keys(t.companies))
	newest = t.seq
	t.mu.Unlock()

	for _, id := range ids {
		t.mu.Lock() // locked for one company at a time, because it blocks Changed, and with it the applying of entries
		log := &t.companies[id].log
		lines := log.after(after, t.maxLog)
		oldest := log.oldest()
		t.mu.Unlock()

		for i := range lines {
			l := &lines[i]
			b.exec(
				sqlPutLine,
				sqlInt(l.seq),
				int64(id),
				sqlInt(l.Index),
				int64(l.n),
				sqlNode(l.Actor),
				l.Operation,
				sqlInt(uint64(l.Address)),
				sqlInt(l.Size),
			)
		}
		b.exec(sqlTrimLog, int64(id), sqlInt(oldest))
		t.steps.Add(1)
	}
	return newest
}

// watches rewrites the table watches.
func (b *batch) watches(all []message.Watched) {
	b.exec(sqlClearWatches)
	for _, w := range all {
		name := strings.ToValidUTF8(w.Name, "�")
		b.exec(sqlPutWatch, name, int64(w.Company), int64(w.Watchers), sqlInt(w.Rev), sqlBool(w.Fresh))
	}
}

// writeDocuments rewrites the table documents. It fails the batch if ctx ends first.
func (t *Table) writeDocuments(ctx context.Context, b *batch) {
	b.exec(sqlClearDocs)
	t.roundRows.Store(0)
	for d, err := range t.Documents { // Documents is an iterator
		b.err = cmp.Or(b.err, err, ctx.Err())
		if b.err != nil {
			return
		}
		name := strings.ToValidUTF8(d.Name, "�")
		b.exec(sqlPutDoc, name, int64(d.Company), sqlInt(d.Rev), sqlInt(d.Size), sqlBool(d.Dirty))
		t.steps.Add(1)
		t.roundRows.Add(1)
	}
}
