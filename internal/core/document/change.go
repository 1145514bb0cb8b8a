package document

import (
	"math"
	"slices"
	"strings"
)

// Kind is what a change does.
type Kind uint8

const (
	Insert  Kind = iota + 1 // "+": an entry, if there is none with its id
	Remove                  // "-"
	Modify                  // "M": the entry takes the place of the one with its id
	Move                    // ">"
	SetHead                 // "HEAD_M"
	SetNext                 // "NEXT_M"
	kindEnd
)

var kinds = [...]string{Insert: "+", Remove: "-", Modify: "M", Move: ">", SetHead: "HEAD_M", SetNext: "NEXT_M"}

// String is the kind as JSON has it.
func (k Kind) String() string {
	if k == 0 || k >= kindEnd {
		return "?"
	}
	return kinds[k]
}

// Change is one thing that is done to a document. Was and After are notes of its writer, which Annotate adds: with them it means
// the same on a document that others have changed.
type Change struct {
	Kind  Kind
	Index int     // of + and >: where the entry stands afterwards; End: behind all others
	Entry Entry   // of + and M; - and > have only its ID
	Link  string  // of HEAD_M and NEXT_M; "": none
	Was   string  // of M and -: the sig that the writer saw, "" if that is not said. Of HEAD_M and NEXT_M: the link that was there
	After *string // of + and >: the id of the entry before it, "" at the beginning; nil if that is not said. It goes before Index
}

// End is an Index behind all entries, however many there are.
const End = math.MaxInt32

// sheet is the order of a document's entries while changes are made on it. Entries are numbers: those that were there count from
// 0, and that of a change is the number of the change behind them.
type entryOrder[S ~string | ~[]byte] struct {
	order []int32
	keyed bool
	id    func(n int32) S
	hint  int              // where the last entry was found: the next one is often close behind it
	index map[string]int32 // numbers by id; nil while there are too few changes for it to pay
}

const manyChanges = 32 // from so many on a sheet has an index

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

// find is where an entry stands, -1 if it is not there.
func (s *entryOrder[S]) find(id string) int {
	from, at := min(s.hint, len(s.order)), 0
	if s.index != nil {
		n, there := s.index[id]
		if !there {
			return -1
		}
		if at = slices.Index(s.order[from:], n); at < 0 {
			from, at = 0, slices.Index(s.order[:from], n)
		}
	} else {
		is := func(n int32) bool { return string(s.id(n)) == id }
		if at = slices.IndexFunc(s.order[from:], is); at < 0 {
			from, at = 0, slices.IndexFunc(s.order[:from], is)
		}
	}
	if at < 0 {
		return -1
	}
	s.hint = from + at
	return s.hint
}

// do makes a change of entries and says whether it could be done. find has said where its entry stands, and n is the number of the one
// that the change brings.
func (s *entryOrder[S]) do(c *Change, at int, n int32) bool {
	if (at < 0) != (c.Kind == Insert) {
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
		if !s.keyed {
			n = s.order[at]
			s.order = slices.Delete(s.order, at, at+1)
			s.put(c, n)
		}
		return true
	}
	if s.index != nil {
		if delete(s.index, c.Entry.ID); c.Kind != Remove {
			s.index[c.Entry.ID] = n
		}
	}
	return true
}

// put places an entry that is not there.
func (s *entryOrder[S]) put(c *Change, n int32) {
	at := min(max(c.Index, 0), len(s.order))
	switch {
	case s.keyed:
		at, _ = slices.BinarySearchFunc(s.order, c.Entry.ID, func(n int32, id string) int { return strings.Compare(string(s.id(n)), id) })
	case c.After == nil:
	case *c.After == "":
		at = 0
	default:
		if before := s.find(*c.After); before >= 0 {
			at = before + 1
		}
	}
	s.order = slices.Insert(s.order, at, n)
	s.hint = at
}

// Replay applies changes in their order and returns the new document. It skips a change that does not fit: inserting an entry whose id
// exists, or changing, moving or removing one that is missing.
func Replay(d *Document, changes []Change) *Document { return replay(d, changes, nil) }

// replay is Replay under a guard. The result is incomplete if the guard has stopped it.
func replay(d *Document, changes []Change, g *guard) *Document {
	x := *d
	x.Entries = slices.Clip(x.Entries) // whoever appends to the new document must not write into the old one: DOCUMENT7
	there := len(d.Entries)
	entry := func(n int32) *Entry {
		if int(n) < there {
			return &d.Entries[n]
		}
		return &changes[int(n)-there].Entry
	}
	var s *entryOrder[string]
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
			s = newEntryOrder(there, len(changes), d.Keyed, func(n int32) string { return entry(n).ID })
		}
		if s.do(c, s.find(c.Entry.ID), int32(there+i)); !g.step(len(s.order)) {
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

// Annotate returns the changes with notes of what their writer saw: the sigs that were there, and the entries before. What was put at the
// end goes to the end, also behind what others have put there. on is the document on which the changes were made. Notes that are there
// stay.
func Annotate(changes []Change, on *Document) []Change { return annotate(changes, on, nil) }

func annotate(changes []Change, on *Document, g *guard) []Change {
	noted := slices.Clone(changes)
	head, next, there := on.Head, on.Next, len(on.Entries)
	entry := func(n int32) *Entry {
		if int(n) < there {
			return &on.Entries[n]
		}
		return &changes[int(n)-there].Entry
	}
	s := newEntryOrder(there, len(changes), on.Keyed, func(n int32) string { return entry(n).ID })
	note := func(c *Change, was string) {
		if c.Was == "" {
			c.Was = was
		}
	}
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
		done := s.do(c, at, int32(there+i))
		if !g.step(len(s.order)) {
			break
		}
		if !done || c.After != nil || on.Keyed || c.Kind != Insert && c.Kind != Move {
			continue
		}
		before := "" // do has left near where it put the entry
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
