package httpdrill

import (
	"net/http"
	"slices"

	"dmalloc/internal/core/documents/document"
)

const routeGetDocument = "GET /v1/documents/{ns}/{id}"

// expectEntries checks the texts of a document's entries. With none, the document must not exist.
func (s *session) expectEntries(namespace, id string, want []string) {
	if len(want) == 0 {
		s.call(to(routeGetDocument, namespace, id), http.StatusNotFound)
		return
	}
	var d struct{ Entries []struct{ Text string } }
	s.get(to(routeGetDocument, namespace, id), &d)
	var got []string
	for _, e := range d.Entries {
		got = append(got, e.Text)
	}
	s.expect(slices.Equal(got, want), "document %s/%s has entries %q, but the acknowledged changes should result in %q", namespace, id, got, want)
}

func putDocument(namespace, id, text string) request {
	return to(routePutDocument, namespace, id).with(`{"entries":[{"_id":"first","text":%q}]}`, text)
}

// insertEntry inserts at the front. The entry has no id, so a second execution would insert a second entry.
func insertEntry(namespace, id, text string) request {
	return to(routePatchDocument, namespace, id).with(`{"changes":[["+",0,{"text":%q}]]}`, text)
}

// documents makes, replaces, edits and removes documents, with and without conditions (HTTPDRILL5).
func documents(s *session) {
	ns := s.name + "-documents"
	s.change(to(routeMakeNamespace, ns).with("{}"), http.StatusOK)
	s.atEnd(func() { s.change(to(routeDropNamespace, ns), http.StatusNoContent) })
	var entries []string
	s.model = func() { s.expectEntries(ns, "d", entries) }

	created := s.change(putDocument(ns, "d", "one").ifAbsent(), http.StatusOK)
	entries = []string{"one"}
	exists := s.change(putDocument(ns, "d", "refused").ifAbsent(), http.StatusPreconditionFailed)
	edited := s.change(insertEntry(ns, "d", "two").ifMatch(created.etag), http.StatusOK)
	entries = []string{"two", "one"}
	s.change(putDocument(ns, "d", "stale").ifMatch(created.etag), http.StatusPreconditionFailed)
	s.change(to(routeDropDocument, ns, "d").ifMatch(created.etag), http.StatusPreconditionFailed)
	s.verify()

	removed := s.change(to(routeDropDocument, ns, "d").ifMatch(edited.etag), http.StatusNoContent)
	entries = nil
	s.repeat(created)
	s.repeat(exists)
	s.repeat(edited)
	s.verify()

	posted := s.change(to(routePostDocument, ns).with(`{"entries":[{"text":"posted"}]}`), http.StatusCreated)
	s.change(putDocument(ns, "d", "three"), http.StatusOK)
	entries = []string{"three"}
	s.repeat(removed)
	s.repeat(posted)
	s.expectEntries(ns, posted.fields.ID, []string{"posted"})
	var page struct{ Documents []struct{ ID string } }
	s.get(to("GET /v1/documents/{ns}", ns), &page)
	s.expect(len(page.Documents) == 2, "namespace %s contains documents %v, but only d and %s were created", ns, page.Documents, posted.fields.ID)
}

// busyDocument repeats an insert after more edits than the document itself remembers.
func busyDocument(s *session) {
	ns, id := s.w.namespace(), s.name+"-busy"
	s.change(putDocument(ns, id, "edited"), http.StatusOK)
	s.atEnd(func() { s.change(to(routeDropDocument, ns, id), http.StatusNoContent) })
	inserted := s.change(insertEntry(ns, id, "once"), http.StatusOK)
	edit := func(c *session) {
		for range document.HistoryLen/contenders + 1 {
			c.change(to(routePatchDocument, ns, id).with(`{"changes":[["M",{"_id":"first","text":"edited","n":%d}]]}`, c.rng.Uint32()), http.StatusOK)
		}
	}
	s.concurrently(edit, edit, edit)
	s.repeat(inserted)
	s.expectEntries(ns, id, []string{"once", "edited"})
}
