package documents

import (
	"encoding/hex"
	"slices"
	"strings"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/sqlview"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// keysPerBatch bounds how many keys are listed under the replica's lock, which blocks applying entries.
const keysPerBatch = 1000

// List yields the documents of all local replicas, for the SQL table "documents". It ends with an error if one is withdrawn.
func (s *Service) List(yield func(sqlview.Document, error) bool) {
	// Skip the namespaces that are being removed, of which only a part may be left.
	namespaces := slices.DeleteFunc(s.host.Directory().Namespaces(), s.isBeingRemoved)
	for _, r := range s.host.Replicas() {
		// Fetch the cache's dirty documents before reading the replica. One that is written back in between is then seen in at
		// least one of the two places.
		dirty := s.dirtyRows(r.ID)
		for i := range namespaces {
			if !listNamespace(r, &namespaces[i], dirty, yield) {
				return
			}
		}
	}
}

// isBeingRemoved reports whether some local replica has marked a namespace as dropped, and so may have deleted part of it.
func (s *Service) isBeingRemoved(ns message.Table) bool {
	id, err := hex.DecodeString(ns.ID)
	if err != nil || len(id) != message.TableID {
		return false
	}
	return slices.ContainsFunc(s.host.Replicas(), func(r *owner.Replica) (dropped bool) {
		_ = service.View(r, func(c *company.Company) { _, dropped = c.Placement(string(id)) }) // listNamespace reports the error
		return dropped
	})
}

// listNamespace yields a namespace's documents in one company, and reports whether yield wants more. Rows in dirty
// override the replica's.
func listNamespace(
	r *owner.Replica, ns *message.Table, dirty map[string]message.Row, yield func(sqlview.Document, error) bool,
) bool {
	id, badID := hex.DecodeString(ns.ID)
	key, badKey := tables.ParseKey(ns.Key)
	if badID != nil || badKey != nil { // the definition is invalid, so no client can have stored a document
		return true
	}

	// The namespace's documents have the keys in [first, end).
	first := string(append(id, message.TableKeys))
	end := string(append(id, message.TableKeys+1))
	emit := func(row message.Row, dirty bool) (more bool) {
		name, err := key.Text(row.Key[len(first):])
		if err != nil { // the key is not a document's name, so skip it
			return true
		}
		return yield(sqlview.Document{
			Name:    ns.Name + "/" + name,
			Company: r.ID,
			Rev:     row.Version,
			Size:    row.Size,
			Dirty:   dirty,
		}, nil)
	}

	// List the dirty documents first, and then the replica's other documents, in batches.
	for k, row := range dirty {
		if row.Version == 0 || !strings.HasPrefix(k, first) { // deleted, or in another namespace
			continue
		}
		if !emit(row, true) {
			return false
		}
	}

	for from := first; ; {
		var rows []message.Row
		if err := service.View(r, func(c *company.Company) { rows = c.Keys(from, end, keysPerBatch) }); err != nil {
			yield(sqlview.Document{}, err)
			return false
		}
		for _, row := range rows {
			if _, replaced := dirty[string(row.Key)]; replaced {
				continue
			}
			if !emit(row, false) {
				return false
			}
		}
		if len(rows) < keysPerBatch {
			return true
		}
		from = string(rows[len(rows)-1].Key) + "\x00" // the smallest key after the last one
	}
}
