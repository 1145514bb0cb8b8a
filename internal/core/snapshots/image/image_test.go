package image

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

type tester interface {
	Helper()
	Fatal(...any)
	Fatalf(string, ...any)
}

func write(t tester, s Sink, pages map[uint64][]byte) *Name {
	t.Helper()
	m := NewMemory(s)
	for _, i := range slices.Sorted(maps.Keys(pages)) {
		if err := m.Page(i, pages[i]); err != nil {
			t.Fatal(err)
		}
	}
	root, any, err := m.End()
	if err != nil {
		t.Fatal(err)
	}
	if !any {
		return nil
	}
	return &root
}

// Written pages can be read back in full, one at a time, and as a difference from another state.
func TestMemory(t *testing.T) {
	number := rapid.OneOf(rapid.Uint64Range(0, 70), rapid.Uint64Range(1000, 1100), rapid.Uint64Range(0, message.WindowSize/message.PageSize-1))
	state := rapid.MapOfN(number, rapid.SliceOfN(rapid.ByteRange(0, 2), 0, 5), 0, 60)
	rapid.Check(t, func(t *rapid.T) {
		s, a := NewMemStore(), state.Draw(t, "a")
		b := maps.Clone(a)
		maps.Copy(b, rapid.MapOfN(number, rapid.SliceOfN(rapid.ByteRange(0, 2), 0, 5), 0, 4).Draw(t, "changes"))
		ra, rb := write(t, s, a), write(t, s, b)
		got := map[uint64][]byte{}
		if rb != nil {
			for p, err := range Pages(s, *rb) {
				if err != nil {
					t.Fatal(err)
				}
				got[p.Number] = p.Bytes
			}
		}
		trim := func(p []byte) []byte { return bytes.TrimRight(p, "\x00") }
		var differ []uint64
		for i := range b {
			if !bytes.Equal(trim(b[i]), got[i]) {
				t.Fatalf("page %d is %v, was %v", i, got[i], b[i])
			}
			if rb != nil {
				if p, err := PageAt(s, *rb, i); err != nil || !bytes.Equal(p, trim(b[i])) {
					t.Fatalf("page %d alone is %v, %v", i, p, err)
				}
			}
			if !bytes.Equal(trim(a[i]), trim(b[i])) {
				differ = append(differ, i)
			}
		}
		slices.Sort(differ)
		for _, pair := range [][2]*Name{{ra, rb}, {rb, ra}} {
			var said []uint64
			if err := Differ(s, pair[0], pair[1], func(i uint64) bool { said = append(said, i); return true }); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(said, differ) {
				t.Fatalf("%v differ, not %v", said, differ)
			}
		}
		if again := write(t, NewMemStore(), b); (again == nil) != (rb == nil) || again != nil && *again != *rb {
			t.Fatal("IMAGE2: the same state has another name")
		}
	})
}

func stream(t tester, s Sink, elements [][]byte) Name {
	t.Helper()
	w := NewStream(s)
	for _, e := range elements {
		if _, err := w.Write(e); err != nil {
			t.Fatal(err)
		}
		w.Mark()
	}
	name, err := w.End()
	if err != nil {
		t.Fatal(err)
	}
	return name
}

func TestStream(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	for _, row := range []struct{ elements, size int }{{0, 0}, {1, 1}, {1, 3 * maxChunk}, {100, 7}, {20_000, 9}, {300, 5000}, {3, maxChunk}, {200_000, 12}} {
		s := NewMemStore()
		var all [][]byte
		for range row.elements {
			e := make([]byte, row.size)
			for i := range e {
				e[i] = byte(dice.Uint32())
			}
			all = append(all, e)
		}
		root := stream(t, s, all)
		var got []byte
		if err := Read(s, root, func(p []byte) error { got = append(got, p...); return nil }); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, bytes.Join(all, nil)) {
			t.Errorf("%d elements of %d bytes came back as %d bytes", row.elements, row.size, len(got))
		}
		if row.elements < 10_000 {
			continue
		}
		before := s.Len()
		if before < row.elements*row.size/maxChunk || before > row.elements/10 {
			t.Errorf("%d elements of %d bytes are %d chunks", row.elements, row.size, before)
		}
		stream(t, s, slices.Insert(all, row.elements/3, []byte("another one")))
		if added := s.Len() - before; added > 8 { // IMAGE3: the chunk, the next one, and their parent lists
			t.Errorf("one more element among %d made %d chunks new", row.elements, added)
		}
	}
}

// Copy copies every dependency exactly once.
func TestCopyCopiesEachChunkOnce(t *testing.T) {
	from, to := NewMemStore(), NewMemStore()
	pages := map[uint64][]byte{}
	for i := range uint64(3000) {
		pages[i*3] = []byte{1, byte(i), byte(i >> 8)}
	}
	root := write(t, from, pages)
	if err := Copy(to, from, *root); err != nil {
		t.Fatal(err)
	}
	if !maps.EqualFunc(from.pieces, to.pieces, func(a, b Piece) bool { return a.Kind == b.Kind && bytes.Equal(a.Body, b.Body) }) {
		t.Errorf("%d chunks of %d arrived", to.Len(), from.Len())
	}
	pages[0] = []byte{7}
	root, before := write(t, from, pages), to.Len()
	if err := Copy(to, from, *root); err != nil || to.Len()-before != 4 { // the page and three trees
		t.Errorf("%d more chunks, %v", to.Len()-before, err)
	}
}

func FuzzPiece(f *testing.F) {
	f.Add(byte(Tree), []byte{0, 1, 0, 0, 0})
	f.Add(byte(List), append([]byte{1}, make([]byte, 40)...))
	f.Add(byte(Bytes), []byte("hello"))
	f.Fuzz(func(t *testing.T, kind byte, body []byte) {
		p := Piece{Kind(kind), body}
		names, err := p.Names()
		if err != nil {
			return
		}
		again := p
		switch p.Kind {
		case Tree:
			x, err := parseTree(body)
			if err != nil {
				t.Fatal(err)
			}
			again = x.piece()
		case List:
			x, err := ParseList(p)
			if err != nil {
				t.Fatal(err)
			}
			again = x.Piece()
		}
		if !bytes.Equal(again.Body, body) {
			t.Fatalf("IMAGE2: a chunk with %d names has two encodings", len(names))
		}
	})
}

// failingSource fails every Get after the first few.
type failingSource struct {
	Source
	left int // calls that still succeed
}

func (s *failingSource) Get(names []Name) ([]Piece, error) {
	if s.left == 0 {
		return nil, message.Errorf(message.Unavailable, "the store is gone")
	}
	s.left--
	return s.Source.Get(names)
}

// Pages ends at its first error, even if the loop goes on.
func TestPagesStopsAfterAnError(t *testing.T) {
	store := NewMemStore()
	root := write(t, store, map[uint64][]byte{0: {1}, width: {2}}) // two subtrees
	src := &failingSource{Source: store, left: 2}                  // the root, and its children

	var got []error
	for _, err := range Pages(src, *root) {
		got = append(got, err)
	}
	if len(got) != 1 || got[0] == nil {
		t.Errorf("Pages yielded %v, want one error and nothing else", got)
	}
}
