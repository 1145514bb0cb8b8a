package document

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

// There are few IDs, so that changes often hit existing entries.
var (
	ids   = rapid.SampledFrom([]string{"a", "b", "c", "d", "e", "f", "g", "h"})
	links = rapid.SampledFrom([]string{"", "p", "q"})
)

func drawEntry(t *rapid.T, id string) Entry {
	e := Entry{ID: id, Sig: strconv.Itoa(rapid.IntRange(1, 3).Draw(t, "sig"))}
	if n := rapid.IntRange(0, 2).Draw(t, "body"); n > 0 {
		e.Body = json.RawMessage(fmt.Sprintf(`{"n":%d}`, n))
	}
	return e
}

func drawDocument(t *rapid.T, keyed bool) *Document {
	d := &Document{ID: "p", Head: links.Draw(t, "head"), Next: links.Draw(t, "next"), Keyed: keyed}
	for _, id := range rapid.SliceOfNDistinct(ids, 0, 8, rapid.ID).Draw(t, "ids") {
		d.Entries = append(d.Entries, drawEntry(t, id))
	}
	if keyed {
		d.sort()
	}
	return d
}

func drawChanges(t *rapid.T) []Change {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Change {
		c := Change{Kind: Kind(rapid.IntRange(int(Insert), int(SetNext)).Draw(t, "kind"))}
		switch c.Kind {
		case Insert, Modify:
			c.Entry = drawEntry(t, ids.Draw(t, "id"))
		case Remove, Move:
			c.Entry.ID = ids.Draw(t, "id")
		default:
			c.Link = links.Draw(t, "link")
		}
		if c.Kind == Insert || c.Kind == Move {
			c.Index = rapid.IntRange(0, 9).Draw(t, "index")
			if rapid.Bool().Draw(t, "after") {
				after := rapid.SampledFrom([]string{"", "a", "b", "c", "x"}).Draw(t, "before")
				c.After = &after
			}
		} else if rapid.Bool().Draw(t, "noted") {
			c.Was = rapid.SampledFrom([]string{"1", "2", "3", "p"}).Draw(t, "was")
		}
		return c
	}), 0, 12).Draw(t, "changes")
}

// naiveReplay is a simple reference implementation of Replay.
func naiveReplay(d *Document, changes []Change) *Document {
	x := *d
	x.Entries = slices.Clone(d.Entries)
	for _, c := range changes {
		at := x.Index(c.Entry.ID)
		var e Entry
		switch {
		case c.Kind == SetHead:
			x.Head = c.Link
			continue
		case c.Kind == SetNext:
			x.Next = c.Link
			continue
		case (at < 0) != (c.Kind == Insert):
			continue
		case c.Kind == Modify:
			x.Entries[at] = c.Entry
			continue
		case c.Kind == Insert:
			e = c.Entry
		default:
			e = x.Entries[at]
			x.Entries = slices.Delete(x.Entries, at, at+1)
		}
		if c.Kind == Remove {
			continue
		}
		to := min(c.Index, len(x.Entries))
		if c.After != nil && *c.After == "" {
			to = 0
		} else if c.After != nil && x.Index(*c.After) >= 0 {
			to = x.Index(*c.After) + 1
		}
		x.Entries = slices.Insert(x.Entries, to, e)
		if x.Keyed {
			x.sort()
		}
	}
	return &x
}

func equal(a, b *Document) bool {
	return a.Head == b.Head && a.Next == b.Next && (len(a.Entries) == 0 && len(b.Entries) == 0 || reflect.DeepEqual(a.Entries, b.Entries))
}

// DOCUMENT1, DOCUMENT2, DOCUMENT7.
func TestDiffAndReplay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		keyed := rapid.Bool().Draw(t, "keyed")
		a, b := drawDocument(t, keyed), drawDocument(t, keyed)
		for i := range b.Entries { // equal sigs mean equal entries
			if at := a.Index(b.Entries[i].ID); at >= 0 && a.Entries[at].Sig == b.Entries[i].Sig {
				b.Entries[i] = a.Entries[at]
			}
		}
		before, after := string(a.AppendJSON(nil, true)), string(b.AppendJSON(nil, true))
		changes := Diff(a, b)
		for _, c := range [][]Change{changes, Annotate(changes, a)} {
			got := Replay(a, c)
			if !equal(got, b) || Hash(got) != Hash(b) {
				t.Fatalf("%s make %s, not %s", AppendChanges(nil, c), got.AppendJSON(nil, false), after)
			}
			got.Entries = append(got.Entries, Entry{})
			got.Entries[0].ID = "mine"
		}
		if string(a.AppendJSON(nil, true)) != before || string(b.AppendJSON(nil, true)) != after {
			t.Fatalf("a document has changed that was handed out: %s", a.AppendJSON(nil, true))
		}
	})
}

// Replay matches naiveReplay, with and without an index (DOCUMENT3).
func TestReplayMatchesNaiveReplay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d, changes := drawDocument(t, rapid.Bool().Draw(t, "keyed")), drawChanges(t)
		want := naiveReplay(d, changes)
		if got := Replay(d, changes); !equal(got, want) {
			t.Fatalf("%s make of %s %s, not %s", AppendChanges(nil, changes), d.AppendJSON(nil, false), got.AppendJSON(nil, false), want.AppendJSON(nil, false))
		}
		idle := make([]Change, manyChanges) // enough changes to get an index
		for i := range idle {
			idle[i] = Change{Kind: SetHead, Link: d.Head}
		}
		if got := Replay(d, append(idle, changes...)); !equal(got, want) {
			t.Fatalf("with an index %s make of %s %s, not %s", AppendChanges(nil, changes), d.AppendJSON(nil, false), got.AppendJSON(nil, false), want.AppendJSON(nil, false))
		}
	})
}

// Merge on stored bytes matches Replay on a document, and reports the skipped changes (DOCUMENT1, DOCUMENT3).
func TestMergeIsReplay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := drawDocument(t, rapid.Bool().Draw(t, "keyed"))
		stored, err := Put(nil, d)
		if err != nil {
			t.Fatal(err)
		}
		e := &Edit{ID: "e1", Of: "p", Rev: 7, Changes: drawChanges(t)}
		next, report, err := Merge(stored, 7, AppendEdit(nil, e))
		if err != nil {
			t.Fatal(err)
		}
		s, err := ParseStored(next)
		if err != nil {
			t.Fatal(err)
		}
		for i := range e.Changes { // a sig that is there already changes nothing
			if c := &e.Changes[i]; c.Kind == Modify {
				if at := d.Index(c.Entry.ID); at >= 0 && d.Entries[at].Sig == c.Entry.Sig {
					c.Entry.Body = d.Entries[at].Body
				}
			}
		}
		want := naiveReplay(d, e.Changes)
		r, err := ParseReport(report, e)
		if err != nil {
			t.Fatal(err)
		}
		if Hash(&s.Document) != r.Hash {
			t.Fatalf("the report says %s of a document with hash %s", r.Hash, Hash(&s.Document))
		}
		if Hash(want) != r.Hash {
			t.Fatalf("%s make of %s %s, not %s", AppendChanges(nil, e.Changes), d.AppendJSON(nil, false), s.AppendJSON(nil, false), want.AppendJSON(nil, false))
		}
		if err := s.Check(); err != nil {
			t.Fatalf("the document is not valid: %v", err)
		}
		if again, report, err := Merge(next, 8, AppendEdit(nil, e)); err != nil || again != nil || report[4] != 1 { // DOCUMENT4
			t.Fatalf("the same edit changes something again: %x, %x, %v", again, report, err)
		}
	})
}

// Every permutation of a few entries is sorted with at most two moves per entry, and the fallback also terminates.
func TestMoves(t *testing.T) {
	var all func(p []int32, k int)
	all = func(p []int32, k int) {
		if k == len(p) {
			for _, most := range []int{8 * len(p), 1} {
				q := slices.Clone(p)
				if moved := moves(q, most, nil); !slices.IsSorted(q) || len(moved) > 2*len(p) {
					t.Fatalf("%v becomes %v in %d moves", p, q, len(moved))
				}
			}
			return
		}
		for i := k; i < len(p); i++ {
			p[k], p[i] = p[i], p[k]
			all(p, k+1)
			p[k], p[i] = p[i], p[k]
		}
	}
	for n := range int32(8) {
		p := make([]int32, n)
		for i := range p {
			p[i] = int32(i)
		}
		all(p, 0)
	}
}

// DOCUMENT7, when no entry changes and the old slice has spare capacity.
func TestReplaySharesNoCapacity(t *testing.T) {
	d := &Document{ID: "p", Entries: make([]Entry, 1, 2)}
	if next := Replay(d, nil); cap(next.Entries) != 1 {
		t.Error("what is appended to one document would be appended to the other")
	}
}
