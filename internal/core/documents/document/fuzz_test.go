package document

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
)

func FuzzParse(f *testing.F) {
	for _, s := range []string{seen, `{"_id":"p","_type":"hash","entries":{"a":{"x":[1,2.5e3,null,"\u0022\ud83d\ude00\ud800"]}}}`, `{"__changes":[["+",0,{"_id":"a"},null],[">",1,"a"]],"__changes_id":"g","__base":{"_id":"q"}}`, "\xff\xfe{\x00}\x00"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := Parse(b)
		if err != nil {
			return
		}
		text := d.AppendJSON(nil, true)
		again, err := Parse(text)
		if err != nil || !bytes.Equal(again.AppendJSON(nil, true), text) || Hash(again) != Hash(d) {
			t.Fatalf("%q became %s, and that %+v: %v", b, text, again, err)
		}
	})
}

func FuzzParseRequest(f *testing.F) {
	f.Add([]byte(`{"rev":"8","changes_id":"g","changes":[["+",0,{"_id":"a","_sig":"1"},"b"],["M",{"_id":"a"},"1"],["-","a"],[">",3,"a"],["HEAD_M",null],["NEXT_M","n","m"]]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := ParseRequest(b)
		if err != nil {
			return
		}
		text := AppendChanges(nil, e.Changes)
		if again, err := ParseChanges(text); err != nil || !bytes.Equal(AppendChanges(nil, again), text) {
			t.Fatalf("%q became %s, and that %+v: %v", b, text, again, err)
		}
	})
}

func FuzzParseEdit(f *testing.F) {
	f.Add([]byte("\x01\x02e3\x01p\xac\x02\x04\x81\x00\x01\x01\x07a1{\"n\":1}\x00\x84\x02\x01a\x01b\x42\x01a\x011\x46\x00\x01n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := ParseEdit(b)
		if err != nil {
			return
		}
		if again, err := ParseEdit(AppendEdit(nil, e)); err != nil || !reflect.DeepEqual(again, e) {
			t.Fatalf("%q became %+v, and that %+v: %v", b, e, again, err)
		}
	})
}

func FuzzParseStored(f *testing.F) {
	f.Add([]byte("\x01\x00\x01p\x01h\x00\x00\x05\x0c\x02e1\x04\x02\x00\x02\x02e2\x05\x00\x02\x01\x01\x0ea2{\"text\":\"oat\"}\x01\x01\x00b3"))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := ParseStored(b)
		if err != nil {
			return
		}
		s.Edits()
		if again := s.Append(nil); !bytes.Equal(again, b) {
			t.Fatalf("%q became %q", b, again)
		}
	})
}

// Any input to Merge is either rejected, or yields a readable document and a report.
func FuzzMerge(f *testing.F) {
	stored := []byte("\x01\x00\x01p\x01h\x00\x00\x05\x0c\x02e1\x04\x02\x00\x02\x02e2\x05\x00\x02\x01\x01\x0ea2{\"text\":\"oat\"}\x01\x01\x00b3")
	f.Add(stored, []byte("\x01\x02e3\x01p\xac\x02\x04\x81\x00\x01\x01\x07a1{\"n\":1}\x00\x84\x02\x01a\x01b\x42\x01a\x011\x46\x00\x01n"))
	f.Add(stored, []byte("\x01\x02e1\x01p\x00\x00"))
	f.Fuzz(func(t *testing.T, stored, edit []byte) {
		next, report, err := Merge(stored, 9, edit)
		if err != nil {
			return
		}
		e, err := ParseEdit(edit)
		if err != nil {
			t.Fatal(err)
		}
		r, err := ParseReport(report, e)
		if next == nil {
			return // the history may belong to other changes
		}
		if err != nil {
			t.Fatal(err)
		}
		if s, err := ParseStored(next); err != nil || Hash(&s.Document) != r.Hash {
			t.Fatalf("%q and %q make %q: %v", stored, edit, next, err)
		}
	})
}

// The tools find their input inside an answer without parsing the rest, which must not trip over any valid JSON.
func FuzzTools(f *testing.F) {
	f.Add([]byte(`{"ok":[true,"\"]"],"document":{"_id":"p","__index":{"a\\":0},"entries":[{"_id":"a","_sig":"1","x":{"b":1,"a":2}}]}}`), []byte(`{"__changes":[],"changes":[["+",0,{"_id":"b"}],[">",1,"b"]]}`))
	f.Add([]byte(` {} `), []byte(`7`))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		for _, tool := range Tools() {
			in := map[string]Input{tool.Takes[0]: {Text: a}}
			if len(tool.Takes) > 1 && tool.Takes[1] != "id" {
				in[tool.Takes[1]] = Input{Text: b}
			}
			if out, err := tool.Run(in, func() string { return "id" }); err == nil && !json.Valid(out) {
				t.Fatalf("%s of %q and %q gives %q", tool.Name, a, b, out)
			}
		}
	})
}
