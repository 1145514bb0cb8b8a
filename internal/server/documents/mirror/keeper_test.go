package mirror

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/offline"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// side is a single-threaded model of a cluster with one document.
type side struct {
	t       *testing.T
	stored  []byte // nil if the document does not exist
	version uint64
	came    map[string]int // how often each entry was inserted
}

func (s *side) document() *document.Document {
	if s.stored == nil {
		return nil
	}
	d, err := document.ParseStored(s.stored)
	if err != nil {
		s.t.Fatal(err)
	}
	return &d.Document
}

func (s *side) edit(e *document.Edit) *offline.Step {
	before := s.document()
	e.Of = "d"
	next, report, err := document.Merge(s.stored, s.version, document.AppendEdit(nil, e))
	if err != nil {
		return &offline.Step{Kind: offline.Refused, ID: e.ID, Code: message.CodeOf(err), Text: err.Error()}
	}
	r, err := document.ParseReport(report, e)
	if err != nil {
		s.t.Fatal(err)
	}
	if next != nil {
		s.stored = next
		s.version++
		for _, x := range s.document().Entries {
			if before == nil || before.Index(x.ID) < 0 {
				s.came[x.ID]++
			}
		}
	}
	return &offline.Step{Kind: offline.Answered, ID: e.ID, Rev: s.version, Hash: r.Hash, Met: r.Met, Dropped: r.Dropped}
}

// users makes random edits to the document, as users of any namespace would.
func (s *side) users(r *rand.Rand, draw func() string, removed map[string]bool) {
	d := s.document()
	if d == nil {
		d = document.New("d")
	}
	next := d.Copy()
	next.Entries = slices.Clone(next.Entries)
	switch n := len(next.Entries); {
	case n == 0 || r.IntN(3) > 0:
		next.Entries = slices.Insert(next.Entries, r.IntN(n+1), document.Entry{ID: "e" + draw(), Sig: draw(), Body: json.RawMessage(`{"a":"` + draw() + `"}`)})
	case r.IntN(3) > 0:
		e := &next.Entries[r.IntN(n)]
		e.Sig, e.Body = draw(), json.RawMessage(`{"a":"`+draw()+`"}`)
	default:
		next.Entries = slices.Delete(next.Entries, 0, 1)
	}
	for _, e := range d.Entries {
		if next.Index(e.ID) < 0 {
			removed[e.ID] = true
		}
	}
	s.edit(&document.Edit{ID: "u" + draw(), Rev: s.version, Changes: offline.Changes(d, next)})
}

func text(d *document.Document) string {
	b, _ := json.Marshal(d)
	return string(b)
}

// MIRROR1, MIRROR2: two sites mirror a document, and users edit it on all three sides while replies and events are delayed or
// lost. All sides must converge, with complete entries, and no entry may be lost or resurrected.
func TestMirrors(t *testing.T) {
	slow.Skip(t)
	for seed := range uint64(300) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 3))
			ids := 0
			draw := func() string { ids++; return strconv.Itoa(ids) }
			removed := map[string]bool{}
			up := &side{t: t, version: 10, came: map[string]int{}}
			sites := []*side{{t: t, version: 10, came: map[string]int{}}, {t: t, version: 10, came: map[string]int{}}}
			notes := make([][]byte, len(sites))
			do := func(i int, s *offline.Step) *offline.Copy {
				x, was, err := parseNote("d", notes[i])
				if err != nil {
					t.Fatal(err)
				}
				d := sites[i].document()
				after, next := step(x, was, d, s, 1)
				if next != d {
					if next == nil {
						t.Fatalf("a document is gone that nobody has removed, after %+v", s)
					}
					if sites[i].stored, err = document.Put(sites[i].stored, next); err != nil {
						t.Fatal(err)
					}
					sites[i].version++
				}
				notes[i] = appendNote(next, after)
				return after
			}
			hear := func(i int) {
				if up.stored == nil {
					do(i, &offline.Step{Kind: offline.Removed, Rev: up.version})
					return
				}
				s, _ := document.ParseStored(up.stored)
				do(i, &offline.Step{Kind: offline.Heard, Rev: up.version, Hash: document.Hash(&s.Document), Edits: s.Edits(), Document: &s.Document})
			}
			send := func(i int, lossy bool) {
				x := do(i, &offline.Step{Kind: offline.LossSeen})
				if x.Ready() && x.Sent == nil {
					x = do(i, &offline.Step{Kind: offline.Taken, ID: "g" + draw()})
				}
				if x.Sent == nil || !x.Ready() || lossy && r.IntN(4) == 0 {
					return
				}
				if a := up.edit(x.Sent.Edit(0)); !lossy || r.IntN(4) > 0 {
					do(i, a)
				}
			}
			for range 120 {
				i := r.IntN(len(sites))
				switch r.IntN(6) {
				case 0:
					up.users(r, draw, removed)
				case 1, 2:
					sites[i].users(r, draw, removed)
				case 3:
					hear(i)
				default:
					send(i, true)
				}
			}
			for range 40 {
				for i := range sites {
					hear(i)
					send(i, false)
				}
			}
			want := up.document()
			for i, s := range sites {
				if got := s.document(); text(got) != text(want) {
					t.Errorf("site %d has %s, the other side %s", i, text(got), text(want))
				}
			}
			for i := 1; i <= ids; i++ {
				id := "e" + strconv.Itoa(i)
				if n := up.came[id]; n > 1 || n == 1 && !removed[id] && want.Index(id) < 0 {
					t.Errorf("entry %s came %d times, and is at %d", id, n, want.Index(id))
				}
			}
		})
	}
}
