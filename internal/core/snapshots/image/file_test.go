package image

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// bundle stores a list of one memory tree per set of pages, and a stream.
func bundle(t tester, s *MemStore, pages ...map[uint64][]byte) Name {
	t.Helper()
	var l ListPiece
	for _, p := range pages {
		if n := write(t, s, p); n != nil {
			l.Names = append(l.Names, *n)
		}
	}
	stream := NewStream(s)
	for i := range 50_000 {
		_, _ = stream.Write([]byte{byte(i), byte(i >> 8), byte(i * i)})
		stream.Mark()
	}
	n, err := stream.End()
	if err != nil {
		t.Fatal(err)
	}
	l.Names = append(l.Names, n)
	l.Text = []byte("a record")
	root, err := Put(s, l.Piece())
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func save(t tester, s *MemStore, root Name, base Name, since Names) []byte {
	t.Helper()
	var b bytes.Buffer
	w := NewFileWriter(&b, base, since)
	err := Copy(w, s, root)
	if err == nil {
		err = w.End()
	}
	if err != nil || w.Bytes() != uint64(b.Len()) {
		t.Fatalf("%d bytes, and %d are counted: %v", b.Len(), w.Bytes(), err)
	}
	return b.Bytes()
}

// load reads a file into a MemStore, which rejects chunks that are out of order or have the wrong name.
func load(r io.Reader, into *MemStore) (Name, error) {
	f, err := NewFileReader(r)
	if err != nil {
		return Name{}, err
	}
	for {
		n, p, err := f.Next()
		if errors.Is(err, io.EOF) {
			return f.Root(), nil
		}
		if err == nil {
			err = into.Put(n, p)
		}
		if err != nil {
			return n, err
		}
	}
}

// A file round-trips with each chunk once, and an incremental file omits the chunks of its base.
func TestFile(t *testing.T) {
	slow.Skip(t)
	number := rapid.Uint64Range(0, 300)
	state := rapid.MapOfN(number, rapid.SliceOfN(rapid.ByteRange(0, 3), 0, 9), 0, 60)
	rapid.Check(t, func(t *rapid.T) {
		s, a := NewMemStore(), state.Draw(t, "a")
		old := bundle(t, s, a)
		b := rapid.MapOfN(number, rapid.SliceOfN(rapid.ByteRange(0, 3), 0, 9), 0, 4).Draw(t, "b")
		root := bundle(t, s, a, b)
		if root == old {
			return
		}
		there := NewMemStore()
		whole := save(t, s, old, Name{}, nil)
		if got, err := load(iotest.HalfReader(bytes.NewReader(whole)), there); err != nil || got != old {
			t.Fatalf("%s came back as %s: %v", old, got, err)
		}
		names, err := AllNames(s, old)
		if err != nil || len(names) != there.Len() {
			t.Fatalf("%d names, %d chunks: %v", len(names), there.Len(), err)
		}
		rest := save(t, s, root, old, names)
		if len(rest) > len(whole)/2 {
			t.Errorf("what has changed takes %d bytes, and the whole %d", len(rest), len(whole))
		}
		if got, err := load(bytes.NewReader(rest), there); err != nil || got != root {
			t.Fatalf("%s came back as %s: %v", root, got, err)
		}
		if err := Copy(NewMemStore(), there, root); err != nil {
			t.Fatal(err)
		}
	})
}

func sample(t tester) []byte {
	s := NewMemStore()
	dice, pages := rand.New(rand.NewPCG(1, 2)), map[uint64][]byte{}
	for i := range uint64(40) {
		p := make([]byte, 3000)
		for k := range p {
			p[k] = byte(dice.Uint32())
		}
		p[len(p)-1] = 1
		pages[i*3] = p
	}
	return save(t, s, bundle(t, s, pages), Name{}, nil)
}

// asEdited returns b as a text editor would save it.
func asEdited(b []byte) []byte { return []byte(strings.ToValidUTF8(string(b), "\uFFFD")) }

// A file that cannot be used gets a message that names the cause.
func TestFileCauses(t *testing.T) {
	good := sample(t)
	flipped := bytes.Clone(good)
	flipped[len(flipped)/2] ^= 1
	newer := bytes.Clone(good)
	newer[len(fileMagic)] = 9
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	_, _ = z.Write(good)
	_ = z.Close()
	for _, c := range []struct {
		name, says string
		code       message.Code
		file       []byte
	}{
		{"empty", "the file is empty", message.Corrupt, nil},
		{"its first bytes", "it is only 9 bytes", message.Corrupt, good[:9]},
		{"half", "is truncated: it ends unexpectedly after", message.Corrupt, good[:len(good)/2]},
		{"without its last frame", "is truncated", message.Corrupt, good[:len(good)-8]},
		{"a flipped bit", "is corrupt: checksum mismatch", message.Corrupt, flipped},
		{"two files", "unexpected data after the end", message.Corrupt, append(bytes.Clone(good), good...)},
		{"gzip", "compressed with gzip; unpack it first", message.InvalidArgument, zipped.Bytes()},
		{"zstd", "compressed with zstd", message.InvalidArgument, []byte("\x28\xb5\x2f\xfd\x04\x58rest of it")},
		{"an editor", "altered by a text editor", message.Corrupt, asEdited(good)},
		{"an editor with a mark", "altered by a text editor", message.Corrupt, append([]byte("\xef\xbb\xbf"), asEdited(good)...)},
		{"an editor on Windows", "altered by a text editor", message.Corrupt, bytes.ReplaceAll(asEdited(good), []byte("\n"), []byte("\r\n"))},
		{"UTF-16", "altered by a text editor", message.Corrupt, []byte("\xff\xfe" + strings.Join(strings.Split(fileMagic, ""), "\x00") + "\x00")},
		{"a refusal", "an HTTP error response", message.InvalidArgument, []byte(`{"error":{"code":"missing","message":"no snapshot"}}`)},
		{"something else", "it starts with", message.InvalidArgument, []byte("graph net { 0 -- 1 }")},
		{"a newer version", "use a newer version of dmalloc", message.Unsupported, newer},
	} {
		_, err := load(bytes.NewReader(c.file), NewMemStore())
		if err == nil || message.CodeOf(err) != c.code || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v (%v); it should say %q", c.name, err, message.CodeOf(err), c.says)
		}
	}
	broken := errors.New("the disk failed")
	if _, err := load(io.MultiReader(bytes.NewReader(good[:5000]), iotest.ErrReader(broken)), NewMemStore()); err == nil || !strings.Contains(err.Error(), broken.Error()) {
		t.Errorf("a reader that fails: %v", err)
	}
}

// Any input, with or without valid frame checksums, is either rejected or yields a complete chunk tree.
func FuzzFile(f *testing.F) {
	s := NewMemStore()
	root, err := Put(s, ListPiece{Text: []byte("a record"), Names: []Name{*write(f, s, map[uint64][]byte{1: {1}, 40: {2}})}}.Piece())
	if err != nil {
		f.Fatal(err)
	}
	good := save(f, s, root, Name{}, nil)
	f.Add(good, false)
	f.Add(good[len(fileMagic)+1+4+1:len(good)-12], true)
	f.Add(asEdited(good), false)
	f.Fuzz(func(t *testing.T, b []byte, framed bool) {
		if framed {
			var out bytes.Buffer
			w := NewFileWriter(&out, Name{}, nil)
			w.add(b)
			if err := w.End(); err != nil {
				t.Fatal(err)
			}
			b = out.Bytes()
		}
		s := NewMemStore()
		root, err := load(bytes.NewReader(b), s)
		if err == nil {
			err = Copy(NewMemStore(), s, root)
		} else if message.CodeOf(err) == message.Internal {
			t.Fatal(err)
		}
		if err != nil && message.CodeOf(err) != message.Corrupt && message.CodeOf(err) != message.Unsupported && message.CodeOf(err) != message.InvalidArgument {
			t.Fatal(err)
		}
	})
}
