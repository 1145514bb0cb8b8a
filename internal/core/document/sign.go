package document

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"dmalloc/message"
)

// Sign gives each entry the id and sig that it lacks. It also replaces the sig of an entry that was changed without getting a new
// one: a generated sig that does not fit the content, or the sig that the entry has in was with another body. was is the stored
// document, or nil. draw returns a new id.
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

// SignChanges does the same for the entries that changes bring.
func SignChanges(changes []Change, was *Document, draw func() string) []Change {
	signed := slices.Clone(changes)
	old := byID(was)
	for i := range signed {
		if c := &signed[i]; c.Kind == Insert || c.Kind == Modify && c.Entry.ID != "" {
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

func sign(e *Entry, old map[string]*Entry, draw func() string) {
	if e.ID == "" {
		e.ID = draw()
	}
	switch {
	case e.Sig == "":
		e.Sig = newSig(e, draw())
	case e.hasGeneratedSig() && !e.verified(), changedUnderSig(e, old[e.ID]):
		e.Sig = newSig(e, e.Sig)
	}
}

// changedUnderSig reports whether e has the sig of was, which may be nil, but another body.
func changedUnderSig(e, was *Entry) bool {
	return was != nil && was.Sig == e.Sig && !sameBody(was.Body, e.Body)
}

// markEdited returns d with new sigs for the entries that differ from those in was only by their bodies, so that Diff finds them.
func markEdited(d, was *Document) *Document {
	x, old := *d, byID(was)
	x.Entries = slices.Clone(d.Entries)
	for i := range x.Entries {
		if e := &x.Entries[i]; e.ID != "" && changedUnderSig(e, old[e.ID]) {
			e.Sig = newSig(e, e.Sig)
		}
	}
	return &x
}

// sameBody says whether two bodies mean the same: the order of members does not count. Numbers have to be written alike.
func sameBody(a, b json.RawMessage) bool {
	if string(a) == string(b) {
		return true
	}
	read := func(b json.RawMessage) (v any) {
		d := json.NewDecoder(strings.NewReader(string(b)))
		d.UseNumber()
		_ = d.Decode(&v)
		return v
	}
	x, y := read(a), read(b)
	return x != nil && reflect.DeepEqual(x, y)
}

// Check says why the document cannot be stored, nil if it can. Unlike Put, it reads the bodies of entries that Go programs have made.
func (d *Document) Check() error {
	for i := range d.Entries {
		if err := d.Entries[i].checkBody(); err != nil {
			return err
		}
	}
	return d.bounds()
}

// Check says why the edit cannot be done on any document, nil if it can. Unlike Merge, it reads the bodies of entries that Go programs
// have made.
func (e *Edit) Check() error {
	for i := range e.Changes {
		if err := e.Changes[i].Entry.checkBody(); err != nil {
			return err
		}
	}
	return e.bounds()
}

func (e *Entry) checkBody() error {
	if len(e.Body) == 0 {
		return nil
	}
	var members map[string]json.RawMessage
	if err := json.Unmarshal(e.Body, &members); err != nil || members == nil {
		return invalid("the body of entry %s is no JSON object: %s", message.Quote(e.ID), message.Quote(string(e.Body)))
	}
	for _, name := range []string{"_id", "_sig"} {
		if _, there := members[name]; there {
			return invalid("the body of entry %s has a member %s; it belongs beside the body", message.Quote(e.ID), name)
		}
	}
	return nil
}

// sort brings the entries of a keyed document into the order of their ids.
func (d *Document) sort() {
	slices.SortFunc(d.Entries, func(a, b Entry) int { return strings.Compare(a.ID, b.ID) })
}
