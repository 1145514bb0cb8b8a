package offline

import (
	"encoding/json"
	"slices"

	"dmalloc/internal/core/documents/document"
)

// strippedBody replaces an omitted entry body. It is not valid JSON, so it cannot be mistaken for a real one.
const strippedBody = "{?}"

// Strip returns the copy without the entry bodies that d also has. A caller that stores both d and the copy then stores each
// body only once. Strip leaves Sent intact.
func (c *Copy) Strip(d *document.Document) *Copy {
	return c.mapEntries(d, func(e, match *document.Entry) {
		if match != nil && len(e.Body) > len(strippedBody) {
			e.Body = json.RawMessage(strippedBody)
		}
	})
}

// Fill restores the bodies that Strip omitted, from the entries of d. If an entry of d has changed since, its body cannot be
// restored and the placeholder stays, so the caller should check Whole.
func (c *Copy) Fill(d *document.Document) *Copy {
	return c.mapEntries(d, func(e, match *document.Entry) {
		if string(e.Body) == strippedBody && match != nil {
			e.Body = match.Body
		}
	})
}

// Whole reports whether the visible document has all of its bodies.
func (c *Copy) Whole() bool {
	return !slices.ContainsFunc(c.shown.Entries, func(e document.Entry) bool { return string(e.Body) == strippedBody })
}

// mapEntries returns a copy in which f has edited each entry of Document and of the unsent changes. match is the entry of d with
// the same ID and sig, and so with the same content, or nil.
func (c *Copy) mapEntries(d *document.Document, f func(e, match *document.Entry)) *Copy {
	type key struct{ id, sig string }
	all := make(map[key]*document.Entry, len(d.Entries))
	for i := range d.Entries {
		all[key{d.Entries[i].ID, d.Entries[i].Sig}] = &d.Entries[i]
	}

	x := *c
	own := *c.Document
	own.Entries = slices.Clone(own.Entries)
	for i := range own.Entries {
		f(&own.Entries[i], all[key{own.Entries[i].ID, own.Entries[i].Sig}])
	}

	x.Document = &own
	x.Next = slices.Clone(c.Next)
	for i := range x.Next {
		f(&x.Next[i].Entry, all[key{x.Next[i].Entry.ID, x.Next[i].Entry.Sig}])
	}
	return x.normalize() // recomputes the visible document
}
