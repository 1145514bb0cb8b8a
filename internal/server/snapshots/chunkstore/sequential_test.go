package chunkstore

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// commitRandom stores n chunks under a label. Their lengths vary, and every other one can be compressed.
func commitRandom(t testing.TB, s *Store, label string, n int) (names []image.Name) {
	t.Helper()
	random, d := rand.NewChaCha8([32]byte{label[0]}), s.Draft()
	for i := range n {
		body := make([]byte, message.PageSize-i%100)
		_, _ = random.Read(body[:len(body)>>(i%2)]) // it never fails
		name, err := image.Put(d, image.Piece{Kind: image.Bytes, Body: body})
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, name)
	}
	if err := d.Commit(label, nil, names...); err != nil {
		t.Fatal(err)
	}
	return names
}

func openDefault(t testing.TB, files vfs.FS) *Store {
	t.Helper()
	s, err := Open(Config{Dir: "store", Files: files})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// A read in the order of writing needs only the first chunk's entry.
func TestSequentialReadNeedsOneLookup(t *testing.T) {
	s := openDefault(t, vfs.NewMem())
	defer s.Close()
	names := commitRandom(t, s, "first", 200)
	for _, n := range names[1:] {
		if err := dbOf(s.db).Delete(key('i', n[:]), pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	got, err := s.Get(names)
	if err != nil {
		t.Fatal(err)
	}
	for i, p := range got {
		if p.Name() != names[i] {
			t.Fatalf("CHUNKSTORE3: chunk %d is another one", i)
		}
	}
	for p, err := range s.Chunks(names) {
		if err != nil || !bytes.Equal(p.Body, got[0].Body) {
			t.Fatalf("Chunks differs from Get, %d chunks before the end: %v", len(got), err)
		}
		got = got[1:]
	}
}

// Whatever is in a header's place, as in an older pack, readers get the right chunks (CHUNKSTORE3).
func FuzzHeader(f *testing.F) {
	f.Add(uint8(0), []byte("other bytes!"))
	f.Add(uint8(4), []byte{2})
	f.Add(uint8(5), []byte{0xff, 0xff, 0xff})
	f.Add(uint8(8), []byte{0xff, 0xff, 0xff, 0xff})
	f.Add(uint8(8), []byte{0, 1, 0, 0})
	f.Add(uint8(8), []byte{0, 0, 0, 0})
	s := openDefault(f, vfs.NewMem())
	defer s.Close()
	names := commitRandom(f, s, "first", 4)
	f.Fuzz(func(t *testing.T, at uint8, damage []byte) {
		for _, n := range names[1:3] {
			e, _, err := s.storedEntry(n)
			header := appendHeader(nil, n, e)
			if copy(header[at%headerBytes:], damage); err == nil {
				_, err = s.packs.active.file.WriteAt(header, int64(e.offset-headerBytes))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		got, err := s.Get(names)
		for i := range names {
			if err != nil || got[i].Name() != names[i] {
				t.Fatalf("chunk %d: %v", i, err)
			}
		}
	})
}

// The filter answers for most new chunks, and never hides a stored one, whether it was written before or after the filter was built.
func TestFilterAndLastRemoval(t *testing.T) {
	files := vfs.NewMem()
	s := openDefault(t, files)
	names := commitRandom(t, s, "first", 14_000)
	if s.filter.words == nil || s.filter.misses > 100 {
		t.Errorf("the filter has %d words, and %d lookups have passed it in vain", len(s.filter.words), s.filter.misses)
	}
	for _, n := range names {
		if !s.filter.mayContain(n) {
			t.Fatalf("the filter hides chunk %s", n)
		}
	}
	commitRandom(t, s, "second", 10)
	commitRandom(t, s, "third", 20)
	for _, step := range []struct {
		label string
		left  int
	}{{"second", 14_020}, {"third", 14_000}, {"first", 0}} {
		if _, err := s.Remove(step.label); err != nil || checkConsistent(t, s) != step.left {
			t.Fatalf("without %s, want %d chunks: %v", step.label, step.left, err)
		}
	}
	if s.packs.bytes() > 0 {
		t.Errorf("%d bytes of packs are left", s.packs.bytes())
	}
	commitRandom(t, s, "first", 100)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = openDefault(t, files)
	defer s.Close()
	if n := checkConsistent(t, s); n != 100 {
		t.Errorf("%d of 100 chunks that were stored again are there", n)
	}
}
