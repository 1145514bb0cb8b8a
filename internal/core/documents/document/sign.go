package document

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// Sign gives each entry the ID and sig that it lacks. was is the stored document, or nil. draw returns a new random ID.
//
// Sign also replaces the sig of an entry that was changed without getting a new one. It detects that in two ways: a sig that
// dmalloc generated no longer matches the entry's content (signature.go), or was has the entry with the same sig but another
// body.
func Sign(d, was *Document, draw func() string) *Document {
	x := *d
	x.Entries = slices.Clone(d.Entries)
	old := byID(was)
	for i := range x.Entries {
		sign(&x.Entries[i], old, draw)
	}
	if x.Keyed {
		x.sort()
	}
	return &x
}

// SignChanges is Sign for the entries in changes.
func SignChanges(changes []Change, was *Document, draw func() string) []Change {
	signed := slices.Clone(changes)
	old := byID(was)
	for i := range signed {
		c := &signed[i]
		if c.Kind == Insert || (c.Kind == Modify && c.Entry.ID != "") { // a Modify without an ID stays invalid, for Check to refuse
			sign(&c.Entry, old, draw)
		}
	}
	return signed
}

func byID(d *Document) map[string]*Entry {
	if d == nil {
		return nil
	}
	all := make(map[string]*Entry, len(d.Entries))
	for i := range d.Entries {
		all[d.Entries[i].ID] = &d.Entries[i]
	}
	return all
}

// sign applies the rules of Sign to one entry. old has the stored entries by ID.
func sign(e *Entry, old map[string]*Entry, draw func() string) {
	if e.ID == "" {
		e.ID = draw()
	}
	switch {
	case e.Sig == "":
		e.Sig = newSig(e, draw())
	case e.hasGeneratedSig() && !e.verified(), changedUnderSig(e, old[e.ID]): // the two signs of a change that Sign describes
		e.Sig = newSig(e, e.Sig) // the old sig is the seed, so the new one needs no randomness
	}
}

// changedUnderSig reports whether e has the same sig as was, but another body. was may be nil.
func changedUnderSig(e, was *Entry) bool {
	return was != nil && was.Sig == e.Sig && !sameBody(was.Body, e.Body)
}

// markEdited returns d with new sigs for the entries that differ from those in was only by their bodies, so that Diff finds them.
func markEdited(d, was *Document) *Document {
	x := *d
	old := byID(was)
	x.Entries = slices.Clone(d.Entries)
	for i := range x.Entries {
		if e := &x.Entries[i]; e.ID != "" && changedUnderSig(e, old[e.ID]) {
			e.Sig = newSig(e, e.Sig)
		}
	}
	return &x
}

// Check returns an error if the document cannot be stored. Unlike Put, it parses the entry bodies, which Go programs can set
// freely.
func (d *Document) Check() error {
	if err := d.bounds(); err != nil { // the IDs, sigs and sizes
		return refusal.RewordError(err)
	}
	for i := range d.Entries {
		if err := d.Entries[i].checkBody(); err != nil {
			return err
		}
	}
	return nil
}

// Check returns an error if the edit is invalid for every document. Unlike Merge, it parses the entry bodies, which Go programs
// can set freely.
func (e *Edit) Check() error {
	if err := e.bounds(); err != nil {
		return refusal.RewordError(err)
	}
	for i := range e.Changes {
		if err := e.Changes[i].Entry.checkBody(); err != nil {
			return err
		}
	}
	return nil
}

// checkBody refuses a body that Parse would refuse, because mirrors and offline copies could not read the document.
func (e *Entry) checkBody() error {
	if len(e.Body) == 0 {
		return nil
	}
	w := newWalker(e.Body)
	if !json.Valid(e.Body) || !utf8.Valid(e.Body) || w.peek() != '{' {
		return invalid("the body of entry %s is not a JSON object in UTF-8: %s", message.Quote(e.ID), excerpt(e.Body))
	}
	var scratch []byte
	w.object(func(name string) {
		if name == `"_id"` || name == `"_sig"` {
			w.fail("the field %s belongs in Entry.ID or Entry.Sig, not in the body", name)
		}
		scratch = w.value(scratch[:0]) // reading the value checks its depth, and that it has no duplicate members
	})
	if w.err != nil {
		return invalid("the body of entry %s: %v", message.Quote(e.ID), w.err)
	}
	return nil
}

// sort orders the entries of a keyed document by ID.
func (d *Document) sort() {
	slices.SortFunc(d.Entries, func(a, b Entry) int { return strings.Compare(a.ID, b.ID) })
}
