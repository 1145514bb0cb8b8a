package copy

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"dmalloc/client"
	"dmalloc/internal/core/documents/offline"
	"dmalloc/message"
)

// The copy lists the watched namespaces to learn which documents exist, and at which versions. To avoid transferring what it
// already knows, it divides each namespace into spans of IDs, asks the cluster whether each span is as the copy has it (compare),
// and fetches only the others (listSpan).

// comparer is an Upstream that can confirm a part of a listing without transferring it. *client.Heap and *Web are comparers.
type comparer interface {
	SameDocuments(ctx context.Context, ns, from, before string, rows []client.DocumentRow) (bool, error)
}

// span is the range [from, before) of a namespace's IDs, with the documents that the copy has in it. Empty bounds are open.
type span struct {
	from, before string
	rows         []client.DocumentRow
	same         bool  // the cluster has exactly these
	err          error // set if the comparison has run out of time
}

// listing is the state of whole namespaces in the cluster.
type listing struct {
	spaces map[string]bool   // the namespaces that were listed
	revs   map[string]uint64 // of all their documents, by name
}

// agrees reports whether the listing shows a document as the copy has it: at the same version, or absent.
func (l listing) agrees(name string, x *offline.Copy) bool {
	if !x.Asked || x.Stale {
		return false
	}
	if x.Rev != l.revs[name] {
		return false
	}
	// A document is only known to be absent if its namespace was listed.
	ns, _, _ := strings.Cut(name, "/")
	return x.Rev != 0 || l.spaces[ns]
}

// list lists the watched namespaces, watches their new documents, and reports whether there are any. It transfers only the spans in
// which the cluster differs from the copy.
func (c *Copy) list(ctx context.Context) (l listing, foundNew bool, err error) {
	c.mu.Lock()
	l = listing{spaces: maps.Clone(c.spaces), revs: make(map[string]uint64, len(c.docs))}
	c.mu.Unlock()

	for ns := range l.spaces {
		for _, s := range c.compare(ctx, ns) {
			if s.err != nil {
				return listing{}, foundNew, s.err
			}
			if s.same {
				for _, r := range s.rows {
					l.revs[ns+"/"+r.ID] = r.Rev
				}
				continue
			}
			added, err := c.listSpan(ctx, ns, &s, l.revs)
			foundNew = foundNew || added
			if err != nil {
				return listing{}, foundNew, err
			}
		}
	}
	return l, foundNew, nil
}

// compare divides a namespace into spans, and finds out which of them are unchanged. If there is nothing to compare, it returns
// one span that covers the whole namespace.
func (c *Copy) compare(ctx context.Context, ns string) []span {
	up, ok := c.up.(comparer)
	if !ok {
		return []span{{}}
	}
	known := c.known(ns)
	if len(known) == 0 {
		return []span{{}}
	}

	// Each span has one page of the known documents. It ends where the next begins, so together they cover all IDs.
	var spans []span
	for rows := range slices.Chunk(known, listPageSize) {
		spans = append(spans, span{rows: rows})
		if i := len(spans) - 1; i > 0 {
			spans[i-1].before = rows[0].ID
			spans[i].from = rows[0].ID
		}
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var wg sync.WaitGroup // at most MaxDocuments/listPageSize goroutines
	for i := range spans {
		s := &spans[i]
		wg.Go(func() {
			same, err := up.SameDocuments(ctx, ns, s.from, s.before, s.rows)
			s.same = same && err == nil
			if ctx.Err() != nil { // after any other error the span is listed in full, which fails too if the error persists
				s.err = err
			}
		})
	}
	wg.Wait()
	return spans
}

// known returns the listing of a namespace according to the copy.
func (c *Copy) known(ns string) []client.DocumentRow {
	prefix := ns + "/"
	c.mu.Lock()
	rows := make([]client.DocumentRow, 0, len(c.docs))
	for name, x := range c.docs {
		id, inNamespace := strings.CutPrefix(name, prefix)
		if !inNamespace {
			continue
		}
		current := x.Asked && !x.Stale
		exists := !x.Gone && x.Rev != 0
		if current && exists {
			rows = append(rows, client.DocumentRow{ID: id, Rev: x.Rev})
		}
	}
	c.mu.Unlock()
	slices.SortFunc(rows, func(a, b client.DocumentRow) int { return strings.Compare(a.ID, b.ID) })
	return rows
}

// listSpan adds the versions of a span's documents to revs, watches those that are new, and reports whether there are any.
func (c *Copy) listSpan(ctx context.Context, ns string, s *span, revs map[string]uint64) (foundNew bool, err error) {
	from := s.from
	for {
		pageCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		rows, next, err := c.up.Documents(pageCtx, ns, from, listPageSize)
		cancel()
		if message.CodeOf(err) == message.Missing { // the namespace may be created later
			return foundNew, nil
		}
		if err != nil {
			return foundNew, err
		}

		names := make([]string, len(rows))
		for i, r := range rows {
			names[i] = ns + "/" + r.ID
			revs[names[i]] = r.Rev
		}
		added, err := c.watch(names)
		foundNew = foundNew || added
		if err != nil {
			return foundNew, err
		}

		pastSpan := s.before != "" && next >= s.before
		if next == "" || pastSpan {
			return foundNew, nil
		}
		from = next
	}
}
