package document

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"dmalloc/message"
)

// This file reads documents, changes and edits from JSON, with a walker (walk.go). A quota (limits.go) is the remaining allowance
// of a count or a size, and is used up while the input is read: w.spend subtracts from it, and fails the walker if it runs out.
// The variables entryCount, documentSize, editSize and so on hold the full allowances, and are copied before use.

// Parse decodes a JSON document in UTF-8 or UTF-16, with or without a byte order mark. It ignores _hash and __index, which are
// derived. Entries may lack _id and _sig (see Sign). A top-level array is a list of entries. Parse stops at the first entry,
// member or level that exceeds a limit.
func Parse(b []byte) (*Document, error) { return parse(b, false) }

// UnmarshalJSON is Parse without the limits on the number and size of entries and changes. It reads what MarshalJSON wrote, and an
// offline copy can show more than a cluster accepts. Use Parse for input from outside.
func (d *Document) UnmarshalJSON(b []byte) error {
	x, err := parse(b, true)
	if err == nil {
		*d = *x
	}
	return err
}

func parse(b []byte, unlimited bool) (*Document, error) {
	b, err := decodeValid(b)
	if err != nil {
		return nil, err
	}
	w := newWalker(b)
	w.unlimited = unlimited
	d := w.document(false) // false: it is not the __base of another
	return d, w.err
}

// document reads a document, or a bare list of entries. isBase means that it is the __base of another.
func (w *walker) document(isBase bool) *Document {
	d := &Document{}
	switch w.peek() {
	case '[':
		d.Entries = w.entries()
		return d
	case '{':
	default:
		w.fail(`a document must be an object such as {"_id":"groceries","entries":[{"text":"milk"}]}`)
		return d
	}

	w.object(func(name string) {
		name = name[1 : len(name)-1] // without the quotes
		switch name {
		case "_id":
			d.ID = w.text(name)
		case "_head":
			d.Head = w.text(name)
		case "_next":
			d.Next = w.text(name)
		case "_prev":
			d.Prev = w.text(name)
		case "_type":
			switch kind := w.text(name); kind {
			case "hash":
				d.Keyed = true
			case "", "array":
			default:
				w.failBehind("_type must be array or hash, not %s", message.Quote(kind))
			}
		case "entries":
			d.Entries = w.entries()
		case "__changes":
			d.Changes = w.changes(listCount, nil) // limits the number of changes, and the size of each entry separately
		case "__changes_id":
			d.ChangesID = w.text(name)
		case "__base":
			switch {
			case w.peek() != '{':
				w.expectNull(name, "a document")
			case isBase:
				w.fail("a __base cannot have a __base of its own")
			default:
				d.Base = w.document(true)
			}
		case "_hash", "__index", "__base_sync": // accepted, but not used
			w.skip()
		default:
			w.fail("unknown document field %s; store your own data in the entries", message.Quote(name))
		}
	})

	if d.Keyed {
		d.sort()
	}
	return d
}

// entries reads the entries of a document, from an array or from an object that has their IDs as names.
func (w *walker) entries() (all []Entry) {
	seen := map[string]bool{}
	count, size := entryCount, documentSize // copies of the quotas, which this call uses up
	add := func(id string) {
		if !w.spend(&count, 1) {
			return
		}
		e := w.entry(id, &size)
		if e.ID != "" && seen[e.ID] {
			w.failBehind("two entries have the _id %s; make each _id unique, or omit it from new entries", message.Quote(e.ID))
		}
		seen[e.ID] = true
		all = append(all, e)
	}

	switch w.peek() {
	case '[':
		w.list(func() { add("") })
	case '{': // keyed by ID, as is allowed for documents of type hash
		w.object(func(name string) {
			var id string
			_ = json.Unmarshal([]byte(name), &id) // cannot fail: name is a valid JSON string, with its quotes
			w.checkID("_id", id, w.next())
			add(id)
		})
	default:
		w.expectNull("entries", "an array")
	}
	return all
}

// entry reads an entry. If the entries are the members of an object, id is this member's name; otherwise it is empty. The
// entry's bytes are subtracted from the quota size. If size is nil, the limit for a single entry applies.
func (w *walker) entry(id string, size *quota) (e Entry) {
	e.ID = id
	if w.peek() != '{' {
		w.fail(`an entry must be an object such as {"text":"milk"}`)
		return e
	}
	if size == nil {
		alone := entrySize
		size = &alone
	}

	// Depth and size are counted from the start of the entry.
	outer := w.depth
	w.depth = 0
	w.size = size

	// The members other than _id and _sig form the body.
	var body []byte
	w.object(func(name string) {
		switch name {
		case `"_id"`:
			e.ID = w.id("_id")
		case `"_sig"`:
			e.Sig = w.id("_sig")
		default:
			if body == nil {
				body = append(body, '{')
			} else {
				body = append(body, ',')
			}
			body = append(body, name...)
			body = append(body, ':')
			body = w.value(body)
		}
	})

	w.depth = outer
	w.size = nil
	if body != nil && w.fits(size, len(body)) { // fits only tests the quota, and spend below also reduces it
		e.Body = append(body, '}')
	}
	w.spend(size, e.size())
	return e
}

// UnmarshalJSON decodes an entry as it appears in a document.
func (e *Entry) UnmarshalJSON(b []byte) error {
	b, err := decodeValid(b)
	if err == nil {
		w := newWalker(b)
		*e = w.entry("", nil)
		err = w.err
	}
	return err
}

// changes reads a list of changes, whose number the quota count limits. Their entries are charged to size, which may be nil: see
// entry.
func (w *walker) changes(count quota, size *quota) (all []Change) {
	if w.peek() != '[' {
		w.expectNull("changes", "an array")
		return nil
	}
	w.list(func() {
		if w.spend(&count, 1) {
			all = append(all, w.change(size))
		}
	})
	return all
}

// change reads a change as MarshalJSON writes it.
func (w *walker) change(size *quota) (c Change) {
	if w.peek() != '[' {
		w.fail(`a change must be an array such as ["-","x1"] or ["+",0,{"text":"milk"}]`)
		return c
	}
	i := 0
	w.list(func() {
		w.part(&c, i, size)
		i++
	})
	if minParts := c.parts(); i < minParts {
		w.failBehind("a %s change requires %d elements, not %d", c.Kind, minParts, i)
	}
	return c
}

// parts returns the number of elements in the change's JSON, without the annotation.
func (c *Change) parts() int {
	if c.Kind == Insert || c.Kind == Move {
		return 3
	}
	return 2
}

// part reads element i of a change's JSON array into c. The elements are the kind, the position (only for Insert and Move), the
// entry, ID or link, and an optional annotation.
func (w *walker) part(c *Change, i int, size *quota) {
	// The order matters: the last three cases see only the element that holds the entry, the ID or the link.
	switch {
	case i == 0:
		word := w.text("the type of a change")
		for k := Insert; k < kindEnd; k++ {
			if k.String() == word {
				c.Kind = k
			}
		}
		if c.Kind == 0 {
			w.failBehind("unknown change type %s: expected +, -, M, >, HEAD_M or NEXT_M", message.Quote(word))
		}
	case i == c.parts(): // the annotation
		note := w.text("the annotation at the end of a change")
		if c.Kind == Insert || c.Kind == Move {
			c.After = &note
		} else {
			c.Was = note
		}
	case i > c.parts():
		w.fail("a %s change has too many elements", c.Kind)
	case i == 1 && c.parts() == 3: // the position of an insertion or a move
		from := w.next()
		n, err := strconv.ParseUint(string(w.skip()), 10, 64)
		if err != nil {
			w.failAt(from, `expected a position after "%s": an integer, counting from 0`, c.Kind)
		}
		c.Index = int(min(n, math.MaxInt32))
	case c.Kind == Insert || c.Kind == Modify:
		c.Entry = w.entry("", size)
	case c.Kind == Remove || c.Kind == Move:
		c.Entry.ID = w.text("the _id of an entry")
	default:
		c.Link = w.text("a link")
	}
}

// UnmarshalJSON reads a change as MarshalJSON writes it.
func (c *Change) UnmarshalJSON(b []byte) error {
	b, err := decodeValid(b)
	if err == nil {
		w := newWalker(b)
		*c = w.change(nil)
		err = w.err
	}
	return err
}

// ParseChanges reads a list of changes, as Parse reads a document.
func ParseChanges(b []byte) ([]Change, error) {
	b, err := decodeValid(b)
	if err != nil {
		return nil, err
	}
	w := newWalker(b)
	all := w.changes(listCount, nil)
	return all, w.err
}

// ParseRequest decodes an edit request: {"rev":"812","changes":[…],"changes_id":"…"}. changes_id and rev are optional.
func ParseRequest(b []byte) (*Edit, error) {
	b, err := decodeValid(b)
	if err != nil {
		return nil, err
	}

	w := newWalker(b)
	e := &Edit{}
	hasChanges := false
	if w.peek() != '{' {
		w.fail(`an edit must be an object such as {"changes":[["+",0,{"text":"milk"}]]}`)
		return nil, w.err
	}
	w.object(func(name string) {
		name = name[1 : len(name)-1] // without the quotes
		switch name {
		case "changes":
			size := editSize
			e.Changes = w.changes(editCount, &size)
			hasChanges = true
		case "changes_id":
			e.ID = w.text(name)
		case "rev":
			e.Rev = w.rev()
		default:
			w.fail("unknown edit field %s; the fields are changes, changes_id and rev", message.Quote(name))
		}
	})
	if !hasChanges {
		w.failBehind(`the edit has no "changes" field`)
	}
	return e, w.err
}

// rev reads a version: digits, with quotes or without, or "GENERATION:NUMBER".
func (w *walker) rev() uint64 {
	from := w.next()
	s := string(w.skip())
	if len(s) > 2 && s[0] == '"' {
		s = s[1 : len(s)-1]
	}
	v, err := strconv.ParseUint(s, 10, 64)
	if strings.Contains(s, ":") {
		v, err = message.ParseIndex(s)
	}
	if err != nil && s != "null" {
		w.failAt(from, "rev must be a document version (a string of digits), not %s", message.Quote(s))
	}
	return v
}
