package document

import (
	"fmt"
	"math/rand"
	"testing"
)

// editor has a copy of a document, edits it, and sends one batch of changes at a time.
type editor struct {
	name  string
	doc   *Document // the visible document, including pending changes
	rev   uint64
	drawn int
}

func (s *editor) id() string {
	s.drawn++
	return fmt.Sprint(s.name, s.drawn)
}

// annotated returns d with its changes annotated relative to on.
func annotated(d, on *Document) *Document {
	if d.Base != nil {
		on = d.Base
	}
	x := *d
	x.Changes = Annotate(d.Changes, on)
	return &x
}

func (s *editor) edit(r *rand.Rand) (inserted, removed string) {
	next := s.doc.Copy()
	var e Entry
	if n := len(next.Entries); n > 0 {
		e = next.Entries[r.Intn(n)]
	}
	switch kind := r.Intn(6); {
	case e.ID == "" || kind < 3:
		inserted = s.id()
		next = next.InsertAt(r.Intn(len(next.Entries)+1), Entry{ID: inserted, Sig: s.id()})
	case kind == 3:
		removed = e.ID
		next = next.Delete(e.ID)
	case kind == 4:
		next = next.Edit(Entry{ID: e.ID, Sig: s.id()})
	default:
		next = next.Move(e.ID, r.Intn(len(next.Entries)))
	}
	on := s.doc // what the cluster had, if it has nothing of this copy yet
	s.doc = annotated(Commit(s.doc, next, s.id()), on)
	return inserted, removed
}

// send sends the oldest pending batch, which may be a retry.
func (s *editor) send(t *testing.T, p *page) {
	first := s.doc
	if first.Base != nil {
		first = first.Base
	}
	if !first.isAhead() {
		return
	}
	next, _, err := Merge(p.b, p.version, AppendEdit(nil, &Edit{ID: first.ChangesID, Of: "p", Rev: s.rev, Changes: first.Changes}))
	if err != nil {
		t.Fatal(err)
	}
	if next != nil {
		p.b = next
		p.version++
	}
}

// hear rebases the copy on the cluster's document.
func (s *editor) hear(t *testing.T, p *page) {
	now, err := ParseStored(p.b)
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range now.Edits() {
		s.doc = MarkSynced(s.doc, id)
	}
	s.doc, s.rev = annotated(Rebase(s.doc, &now.Document, s.id()), &now.Document), p.version
}

// Independently edited copies converge once they are connected and editing stops. No insertion is lost or duplicated, and a sole
// editor sees no change when the cluster replies.
func TestCopiesBecomeEqual(t *testing.T) {
	for seed := range int64(400) {
		r := rand.New(rand.NewSource(seed))
		b, err := Put(nil, short("a:1 b:1 c:1"))
		if err != nil {
			t.Fatal(err)
		}
		p := &page{t: t, b: b, version: 1}
		all := make([]*editor, 1+r.Intn(3))
		for i := range all {
			all[i] = &editor{name: string(rune('x' + i)), doc: short("a:1 b:1 c:1"), rev: 1}
		}
		inserted, removed := map[string]bool{}, map[string]bool{}
		for range 60 {
			s := all[r.Intn(len(all))]
			switch r.Intn(4) {
			case 0, 1:
				in, out := s.edit(r)
				inserted[in], removed[out] = true, true
			case 2:
				s.send(t, p)
			case 3:
				before := Hash(s.doc)
				if s.hear(t, p); len(all) == 1 && Hash(s.doc) != before {
					t.Fatalf("seed %d: somebody who is alone saw %q change", seed, brief(s.doc))
				}
			}
		}
		for range 3 {
			for _, s := range all {
				s.send(t, p)
				s.hear(t, p)
			}
		}
		now, _ := ParseStored(p.b)
		for _, s := range all {
			if s.hear(t, p); s.doc.isAhead() || brief(s.doc) != brief(&now.Document) {
				t.Fatalf("seed %d: %s has %q, and the cluster %q", seed, s.name, brief(s.doc), brief(&now.Document))
			}
		}
		for id := range inserted {
			if there := now.Index(id) >= 0; id != "" && !removed[id] && !there {
				t.Fatalf("seed %d: %s was inserted, never removed, and is not there: %q", seed, id, brief(&now.Document))
			}
		}
		if err := now.Check(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}
