package pagetable

import (
	"context"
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

// refreshDocuments rewrites the tables watches and documents if the query mentions them. They change too often to be maintained
// incrementally.
func (t *Table) refreshDocuments(ctx context.Context, query string) error {
	query = strings.ToLower(query)
	watches := t.Watched != nil && strings.Contains(query, "watches")
	documents := t.Documents != nil && strings.Contains(query, "documents")
	if !watches && !documents {
		return nil
	}
	b, err := t.db.begin(ctx)
	if err == nil {
		defer b.rollback()
		if watches {
			b.exec(sqlClearWatches)
			for _, w := range t.Watched() {
				b.exec(sqlPutWatch, strings.ToValidUTF8(w.Name, "�"), int64(w.Company), int64(w.Watchers), sqlInt(w.Rev), sqlBool(w.Fresh))
			}
		}
		if documents {
			b.exec(sqlClearDocs)
			for d := range t.Documents {
				if ctx.Err() != nil {
					return t.interrupted(ctx)
				}
				b.exec(sqlPutDoc, strings.ToValidUTF8(d.Name, "�"), int64(d.Company), sqlInt(d.Rev), sqlInt(d.Size), sqlBool(d.Dirty))
			}
		}
		err = b.commit(ctx)
	}
	if err != nil {
		if ctx.Err() != nil {
			return t.interrupted(ctx)
		}
		return &message.Error{Op: "pagetable.Query", Code: message.Internal, Text: "cannot refresh the document tables", Err: err}
	}
	return nil
}
