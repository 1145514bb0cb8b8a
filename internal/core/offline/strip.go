package offline

import (
	"encoding/json"
	"slices"

	"dmalloc/internal/core/document"
)

// left stands for the body of an entry that was left out. It is no JSON, so no body is like it.
const strippedBody = "{?}"

// Strip leaves out the bodies of entries that d has, too: a copy takes little room where d is kept beside it. Edits that are sent stay whole.
func (c *Copy) Strip(d *document.Document) *Copy {
	return c.mapEntries(d, func(e, is *document.Entry) {
		if is != nil && len(e.Body) > len(strippedBody) {
			e.Body = json.RawMessage(strippedBody)
		}
	})
}

// Fill puts back the bodies that Strip has left out. d may have changed since; Whole says whether what is shown has all its bodies.
func (c *Copy) Fill(d *document.Document) *Copy {
	return c.mapEntries(d, func(e, is *document.Entry) {
		if string(e.Body) == strippedBody && is != nil {
			e.Body = is.Body
		}
	})
}

// Whole says whether no body is left out of what is shown.
func (c *Copy) Whole() bool {
	return !slices.ContainsFunc(c.shown.Entries, func(e document.Entry) bool { return string(e.Body) == strippedBody })
}

// bodies has f change entries. is is the same one in d, nil if that has none or another one.
func (c *Copy) mapEntries(d *document.Document, f func(e, is *document.Entry)) *Copy {
	type key struct{ id, sig string }
	all := make(map[key]*document.Entry, len(d.Entries))
	for i := range d.Entries {
		all[key{d.Entries[i].ID, d.Entries[i].Sig}] = &d.Entries[i]
	}
	x, own := *c, *c.Document
	own.Entries = slices.Clone(own.Entries)
	for i := range own.Entries {
		f(&own.Entries[i], all[key{own.Entries[i].ID, own.Entries[i].Sig}])
	}
	x.Document, x.Next = &own, slices.Clone(c.Next)
	for i := range x.Next {
		f(&x.Next[i].Entry, all[key{x.Next[i].Entry.ID, x.Next[i].Entry.Sig}])
	}
	return x.normalize()
}
