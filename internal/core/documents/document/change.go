package document

import (
	"math"
	"slices"
	"strings"
)

// Kind is the type of a Change.
type Kind uint8

const (
	Insert  Kind = iota + 1 // "+": adds an entry, unless its ID exists
	Remove                  // "-"
	Modify                  // "M": replaces the entry with the same ID
	Move                    // ">"
	SetHead                 // "HEAD_M"
	SetNext                 // "NEXT_M"
	kindEnd
)

var kinds = [...]string{Insert: "+", Remove: "-", Modify: "M", Move: ">", SetHead: "HEAD_M", SetNext: "NEXT_M"}

// String returns the kind's name in JSON.
func (k Kind) String() string {
	if k == 0 || k >= kindEnd {
		return "?"
	}
	return kinds[k]
}

// Change is one operation on a document. Was and After are annotations that Annotate adds. They preserve the writer's intent when
// the change is applied to a document that others have changed.
type Change struct {
	Kind  Kind
	Index int     // for + and >: the entry's new position, or End
	Entry Entry   // for + and M; - and > use only its ID
	Link  string  // for HEAD_M and NEXT_M; "" for none
	Was   string  // for M and -: the sig that the writer saw, or "" if unknown; for HEAD_M and NEXT_M: the previous link
	After *string // for + and >: the ID of the preceding entry, "" for the start, or nil if unknown; overrides Index
}

// End is the Index after all entries.
const End = math.MaxInt32

// entryOrder tracks the order of a document's entries while changes are applied, without copying the entries. It refers to an
// entry by a number, which is not its position: the n existing entries are 0 to n-1, and the entry that change i inserts or
// modifies is n+i. For example, if change 0 inserts an entry after the first of three, order becomes [0 3 1 2].
//
// S is the type of an ID, so that the entries may be either decoded or still in their stored bytes.
type entryOrder[S ~string | ~[]byte] struct {
	order []int32          // the entries' numbers, by position
	keyed bool             // the entries are sorted by ID
	id    func(n int32) S  // returns the ID of an entry
	hint  int              // position of the last entry found or placed; the next is often just after it
	index map[string]int32 // numbers by ID; nil if there are too few changes to justify it
}

const manyChanges = 32 // the number of changes at which an entryOrder builds its index

func newEntryOrder[S ~string | ~[]byte](entries, changes int, keyed bool, id func(n int32) S) *entryOrder[S] {
	s := &entryOrder[S]{order: make([]int32, entries, entries+min(changes, MaxChanges)), keyed: keyed, id: id}
	for i := range s.order {
		s.order[i] = int32(i)
	}
	if changes >= manyChanges {
		s.index = make(map[string]int32, entries+changes)
		for i := range s.order {
			s.index[string(id(int32(i)))] = int32(i)
		}
	}
	return s
}

// find returns the position of an entry, or -1.
func (s *entryOrder[S]) find(id string) int {
	// Search from the hint to the end, and then from the start. at is relative to from.
	from, at := min(s.hint, len(s.order)), 0
	if s.index != nil {
		n, exists := s.index[id]
		if !exists {
			return -1
		}
		at = slices.Index(s.order[from:], n)
		if at < 0 {
			at = slices.Index(s.order[:from], n)
			from = 0
		}
	} else {
		hasID := func(n int32) bool { return string(s.id(n)) == id }
		at = slices.IndexFunc(s.order[from:], hasID)
		if at < 0 {
			at = slices.IndexFunc(s.order[:from], hasID)
			from = 0
		}
	}

	if at < 0 {
		return -1
	}
	s.hint = from + at
	return s.hint
}

// do applies the change c, and reports whether it was applicable. at is the position of the entry that c names, as find returns
// it. n is the number for the new entry that an insertion or a modification carries.
func (s *entryOrder[S]) do(c *Change, at int, n int32) bool {
	missing := at < 0
	if missing != (c.Kind == Insert) { // an insertion needs a new ID, and all other changes need an existing one
		return false
	}

	switch c.Kind {
	case Insert:
		s.put(c, n)
	case Modify:
		s.order[at] = n
	case Remove:
		s.order = slices.Delete(s.order, at, at+1)
	case Move:
		if !s.keyed { // a keyed document is always sorted by ID, so a move has no effect there
			n = s.order[at]
			s.order = slices.Delete(s.order, at, at+1)
			s.put(c, n)
		}
		return true // the entry keeps its number, so the index is unchanged
	}

	if s.index != nil {
		delete(s.index, c.Entry.ID)
		if c.Kind != Remove {
			s.index[c.Entry.ID] = n
		}
	}
	return true
}

// put inserts entry n at the position that c specifies.
func (s *entryOrder[S]) put(c *Change, n int32) {
	at := min(max(c.Index, 0), len(s.order))
	switch {
	case s.keyed:
		at, _ = slices.BinarySearchFunc(s.order, c.Entry.ID, func(n int32, id string) int {
			return strings.Compare(string(s.id(n)), id)
		})
	case c.After == nil: // there is no annotation, so Index applies
	case *c.After == "":
		at = 0
	default:
		if before := s.find(*c.After); before >= 0 { // if that entry has been removed, Index applies
			at = before + 1
		}
	}
	s.order = slices.Insert(s.order, at, n)
	s.hint = at
}

// Replay applies changes in their order and returns the new document. It skips a change that does not fit: inserting an entry
// whose ID exists, or changing, moving or removing one that is missing.
func Replay(d *Document, changes []Change) *Document { return replay(d, changes, nil) }

// replay is Replay under a guard. The result is incomplete if the guard has stopped it.
func replay(d *Document, changes []Change, g *guard) *Document {
	x := *d
	x.Entries = slices.Clip(x.Entries) // appending to the new document must not write into the old one (DOCUMENT7)
	existing := len(d.Entries)
	entry := func(n int32) *Entry {
		if int(n) < existing {
			return &d.Entries[n]
		}
		return &changes[int(n)-existing].Entry
	}

	var s *entryOrder[string] // created at the first change of an entry
	for i := range changes {
		c := &changes[i]
		switch c.Kind {
		case SetHead:
			x.Head = c.Link
			continue
		case SetNext:
			x.Next = c.Link
			continue
		}
		if s == nil {
			s = newEntryOrder(existing, len(changes), d.Keyed, func(n int32) string { return entry(n).ID })
		}
		at := s.find(c.Entry.ID)
		s.do(c, at, int32(existing+i))
		if !g.step(len(s.order)) { // the guard's limit is exceeded, or its caller has given up
			break
		}
	}

	if s != nil {
		x.Entries = make([]Entry, len(s.order))
		for i, n := range s.order {
			x.Entries[i] = *entry(n)
		}
	}
	return &x
}

// Annotate returns the changes, which were made to the document on, with annotations of what their writer saw: the previous sigs
// and the preceding entries. An entry placed at the end gets the Index End, so it also follows entries that others have appended.
// Existing annotations are kept.
func Annotate(changes []Change, on *Document) []Change { return annotate(changes, on, nil) }

// annotate is Annotate under a guard.
func annotate(changes []Change, on *Document, g *guard) []Change {
	noted := slices.Clone(changes)
	head, next := on.Head, on.Next
	existing := len(on.Entries)
	entry := func(n int32) *Entry {
		if int(n) < existing {
			return &on.Entries[n]
		}
		return &changes[int(n)-existing].Entry
	}
	s := newEntryOrder(existing, len(changes), on.Keyed, func(n int32) string { return entry(n).ID })
	// note records what the writer saw, unless the change says so already.
	note := func(c *Change, was string) {
		if c.Was == "" {
			c.Was = was
		}
	}

	// Replay the changes, so that each is annotated with the state that the earlier ones have left.
	for i := range noted {
		c := &noted[i]
		switch c.Kind {
		case SetHead:
			note(c, head)
			head = c.Link
			continue
		case SetNext:
			note(c, next)
			next = c.Link
			continue
		}

		at := s.find(c.Entry.ID)
		if at >= 0 && (c.Kind == Modify || c.Kind == Remove) {
			note(c, entry(s.order[at]).Sig)
		}
		applied := s.do(c, at, int32(existing+i))
		if !g.step(len(s.order)) {
			break
		}

		// Record the entry's new position, unless it has no meaning or is annotated already.
		placed := applied && (c.Kind == Insert || c.Kind == Move)
		if !placed || c.After != nil || on.Keyed {
			continue
		}
		before := "" // the ID of the preceding entry, or "" at the start
		// s.do has set hint to the entry's new position. The last entry gets End instead of a predecessor (see Annotate).
		if s.hint == len(s.order)-1 {
			c.Index = End
			continue
		}
		if s.hint > 0 {
			before = entry(s.order[s.hint-1]).ID
		}
		c.After = &before
	}
	return noted
}
