package document

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"
	"unicode/utf16"
)

// The JSON field names, and an index that matches the entries.
func TestNames(t *testing.T) {
	d := New("p").InsertID(Entry{ID: "a", Sig: "1", Body: json.RawMessage(`{"text":"milk"}`)}).InsertAt(0, Entry{ID: "b", Sig: "1"}).SetNext("q").SetHead("h")
	if got, want := string(d.AppendJSON(nil, true)), `{"_id":"p","_head":"h","_next":"q","_hash":"`+Hash(d)+`","entries":[{"_id":"b","_sig":"1"},{"_id":"a","_sig":"1","text":"milk"}],"__index":{"b":0,"a":1}}`; got != want {
		t.Errorf("%s, not %s", got, want)
	}
	if d.Index("a") != 1 || d.Index("x") != -1 {
		t.Error("Index finds other places than __index has")
	}
}

// Prev is stored but not hashed.
func TestPrev(t *testing.T) {
	d, err := Parse([]byte(`{"_id":"p","_prev":"o","entries":[]}`))
	if err != nil {
		t.Fatal(err)
	}
	b, err := Put(nil, d)
	if err != nil {
		t.Fatal(err)
	}
	s, err := ParseStored(b)
	if err != nil || s.Prev != "o" || Hash(&s.Document) != Hash(New("p")) || !strings.Contains(string(s.AppendJSON(nil, false)), `"_prev":"o"`) {
		t.Errorf("%+v, %v", s, err)
	}
}

// DOCUMENT7: each helper returns a new document and leaves the old one unchanged.
func TestHelpers(t *testing.T) {
	d := New("p")
	steps := []struct {
		do   func(d *Document) *Document
		want string
	}{
		{func(d *Document) *Document { return d.InsertID(Entry{ID: "a", Sig: "1"}) }, "a:1"},
		{func(d *Document) *Document { return d.InsertID(Entry{ID: "b", Sig: "1"}) }, "a:1 b:1"},
		{func(d *Document) *Document { return d.InsertAt(1, Entry{ID: "c", Sig: "1"}) }, "a:1 c:1 b:1"},
		{func(d *Document) *Document { return d.InsertAt(0, Entry{ID: "c", Sig: "2"}) }, "a:1 c:1 b:1"},
		{func(d *Document) *Document { return d.Edit(Entry{ID: "c", Sig: "2"}) }, "a:1 c:2 b:1"},
		{func(d *Document) *Document { return d.Move("a", 9) }, "c:2 b:1 a:1"},
		{func(d *Document) *Document { return d.Delete("b") }, "c:2 a:1"},
		{func(d *Document) *Document { return d.SetNext("n") }, "next=n c:2 a:1"},
		{func(d *Document) *Document { return d.SetHead("h").SetNext("") }, "head=h c:2 a:1"},
		{func(d *Document) *Document { return Commit(d, d.Delete("a"), "g").Copy() }, "head=h c:2"},
	}
	all, hashes := []*Document{d}, []string{Hash(d)}
	for i, x := range steps {
		d = x.do(d)
		if brief(d) != x.want || d.Changes != nil || d.ChangesID != "" {
			t.Errorf("step %d: %q, not %q", i, brief(d), x.want)
		}
		all, hashes = append(all, d), append(hashes, Hash(d))
	}
	for i, d := range all {
		if Hash(d) != hashes[i] {
			t.Errorf("the document of step %d has changed to %q", i, brief(d))
		}
	}
}

// A document of type hash does not depend on the order of insertion.
func TestKeyed(t *testing.T) {
	a, err := Parse([]byte(`{"_id":"p","_type":"hash","entries":{"c":{"_sig":"3"},"a":{"_sig":"1"}}}`))
	if err != nil {
		t.Fatal(err)
	}
	b := (&Document{ID: "p", Keyed: true}).InsertID(Entry{ID: "c", Sig: "3"}).InsertID(Entry{ID: "a", Sig: "1"}).Move("a", 1)
	if x, y := string(a.AppendJSON(nil, true)), string(b.AppendJSON(nil, true)); x != y || !strings.Contains(x, `"_type":"hash"`) {
		t.Errorf("%s and %s", x, y)
	}
}

// The hash covers the low bytes of all UTF-16 code units, whichever characters fall on a buffer boundary.
func TestLongTexts(t *testing.T) {
	for n := 500; n < 520; n++ {
		for _, c := range []string{"x", "é", "€", "😀"} {
			id := strings.Repeat("a", n) + strings.Repeat(c, 600)
			var low []byte
			for _, u := range utf16.Encode([]rune(id)) {
				low = append(low, byte(u))
			}
			if got, want := Hash(New(id)), fmt.Sprint(crc32.ChecksumIEEE(low)); got != want {
				t.Fatalf("%d letters and then %s: %s, not %s", n, c, got, want)
			}
		}
	}
	if Hash(New("a\xff"+strings.Repeat("\x80", 2000))) == "" { // invalid UTF-8 must not cause an endless loop
		t.Error("no hash")
	}
}
