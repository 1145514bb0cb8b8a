package document

import (
	"encoding/json/jsontext"
	"strconv"
)

// MarshalJSON encodes the document with its hash and the positions of its entries (__index).
func (d Document) MarshalJSON() ([]byte, error) { return d.AppendJSON(nil, true), nil }

// AppendJSON appends the document with its hash and, if index is set, the positions of its entries.
func (d *Document) AppendJSON(b []byte, index bool) []byte {
	b = appendQuoted(append(b, `{"_id":`...), d.ID)
	if d.Keyed {
		b = append(b, `,"_type":"hash"`...)
	}
	b = appendLink(append(b, `,"_head":`...), d.Head)
	b = appendLink(append(b, `,"_next":`...), d.Next)
	if d.Prev != "" {
		b = appendQuoted(append(b, `,"_prev":`...), d.Prev)
	}

	b = append(b, `,"_hash":"`...)
	b = append(b, Hash(d)...)
	b = append(b, `","entries":[`...)
	for i := range d.Entries {
		b = d.Entries[i].appendJSON(comma(b, i))
	}
	b = append(b, ']')

	if index {
		b = d.appendIndex(append(b, `,"__index":`...))
	}
	if d.isAhead() { // a local copy with pending changes
		b = AppendChanges(append(b, `,"__changes":`...), d.Changes)
		b = appendQuoted(append(b, `,"__changes_id":`...), d.ChangesID)
	}
	if d.Base != nil {
		b = d.Base.AppendJSON(append(b, `,"__base":`...), index)
	}
	return append(b, '}')
}

// appendIndex appends an object that maps entry IDs to positions.
func (d *Document) appendIndex(b []byte) []byte {
	b = append(b, '{')
	for i := range d.Entries {
		b = append(appendQuoted(comma(b, i), d.Entries[i].ID), ':')
		b = strconv.AppendInt(b, int64(i), 10)
	}
	return append(b, '}')
}

// comma appends the separator that precedes element i of a list.
func comma(b []byte, i int) []byte {
	if i > 0 {
		b = append(b, ',')
	}
	return b
}

// MarshalJSON encodes the entry as it appears in a document.
func (e Entry) MarshalJSON() ([]byte, error) { return e.appendJSON(nil), nil }

func (e *Entry) appendJSON(b []byte) []byte {
	b = appendQuoted(append(b, `{"_id":`...), e.ID)
	if e.Sig != "" {
		b = appendQuoted(append(b, `,"_sig":`...), e.Sig)
	}
	if len(e.Body) > 2 { // more than {}
		b = append(b, ',')
		return append(b, e.Body[1:]...) // the body's closing brace ends the entry
	}
	return append(b, '}')
}

// AppendChanges writes changes as a JSON list.
func AppendChanges(b []byte, changes []Change) []byte {
	b = append(b, '[')
	for i := range changes {
		b = changes[i].appendJSON(comma(b, i))
	}
	return append(b, ']')
}

// MarshalJSON encodes the change as a list that starts with its kind and ends with its annotation, such as
// ["+",0,{"_id":"x","_sig":"k3"}].
func (c Change) MarshalJSON() ([]byte, error) { return c.appendJSON(nil), nil }

func (c *Change) appendJSON(b []byte) []byte {
	b = append(b, '[')
	b = appendQuoted(b, c.Kind.String())
	b = append(b, ',')

	// First comes the position or the link, and then the entry or its ID. An insertion and a move have both parts.
	switch c.Kind {
	case Insert, Move:
		b = append(strconv.AppendInt(b, int64(c.Index), 10), ',')
	case SetHead, SetNext:
		b = appendLink(b, c.Link)
	}
	switch c.Kind {
	case Insert, Modify:
		b = c.Entry.appendJSON(b)
	case Remove, Move:
		b = appendQuoted(b, c.Entry.ID)
	}

	if c.Was != "" {
		b = appendQuoted(append(b, ','), c.Was)
	}
	if c.After != nil {
		b = appendLink(append(b, ','), *c.After)
	}
	return append(b, ']')
}

// MarshalJSON encodes a conflict as {"change":["M",…],"entry":{…}}: the change, and the content that it found. A change of a link
// has link instead of entry. "refused" is added if the change was not applied.
func (m Met) MarshalJSON() ([]byte, error) {
	b := m.Change.appendJSON([]byte(`{"change":`))
	if m.Change.Kind == SetHead || m.Change.Kind == SetNext {
		b = appendLink(append(b, `,"link":`...), m.Link)
	} else {
		b = m.Entry.appendJSON(append(b, `,"entry":`...))
	}
	if m.Refused {
		b = append(b, `,"refused":true`...)
	}
	return append(b, '}'), nil
}

// appendLink writes a text, or null if it is empty.
func appendLink(b []byte, s string) []byte {
	if s == "" {
		return append(b, "null"...)
	}
	return appendQuoted(b, s)
}

// appendQuoted writes a text as JSON, with no more escapes than JSON needs. An invalid byte becomes U+FFFD.
func appendQuoted(b []byte, s string) []byte {
	b, _ = jsontext.AppendQuote(b, s)
	return b
}
