package document

import (
	"encoding/binary"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"dmalloc/message"
)

const seen = `{"_id":"p","_head":"h","_next":null,"_hash":"4108050209","entries":[{"_id":"a","_sig":"1","text":"é \"x\"","n":9007199254740993},{"_id":"b","_sig":"2"}]}`

// A document parses the same in every encoding and layout.
func TestParse(t *testing.T) {
	want, err := Parse([]byte(seen))
	if err != nil {
		t.Fatal(err)
	}
	wide := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(seen)) {
		wide = binary.LittleEndian.AppendUint16(wide, u)
	}
	for name, b := range map[string]string{
		"byte-order mark":      "\ufeff" + seen,
		"CRLF and blanks":      strings.ReplaceAll(seen, `,"`, " ,\r\n\t \"") + " \r\n\r\n",
		"UTF-16":               string(wide),
		"escapes":              strings.NewReplacer("é", `\u00e9`, `"text"`, `"\u0074ext"`, `\"x`, `\u0022x`).Replace(seen),
		"an index":             strings.Replace(seen, `"entries"`, `"__index":{"a":0,"b":1},"entries"`, 1),
		"entries by their ids": `{"_id":"p","_head":"h","entries":{"a":{"_sig":"1","text":"é \"x\"","n":9007199254740993},"b":{"_sig":"2"}}}`,
	} {
		if got, err := Parse([]byte(b)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	if got, err := Parse([]byte(` [{"text":"milk"}, {"text":"eggs"}]`)); err != nil || len(got.Entries) != 2 || string(got.Entries[1].Body) != `{"text":"eggs"}` {
		t.Errorf("a list alone: %+v, %v", got, err)
	}
	if got := want.AppendJSON(nil, false); string(got) != strings.Replace(seen, "4108050209", Hash(want), 1) {
		t.Errorf("it is written as %s", got)
	}
	b, err := json.Marshal(struct{ D Document }{*want})
	if err != nil || !strings.Contains(string(b), `"__index":{"a":0,"b":1}`) {
		t.Errorf("%s, %v", b, err)
	}
}

func TestParseRefuses(t *testing.T) {
	for text, want := range map[string]string{
		``:                                  "the text is empty",
		"{\n\"_id\":\"p\",\n  oops}":        "line 3, column 3",
		`{"_id":"p"} x`:                     "column 13",
		"{\"_id\":\"caf\xe9\"}":             "not valid UTF-8; save it as UTF-8 (line 1, column 12)",
		`{"_id":"p","_id":"q"}`:             `duplicate field "_id" in one object; one of the values would be lost (line 1, column 12)`,
		`{"entries":[{"a":1,"\u0061":2}]}`:  `duplicate field "a"`,
		`{"entries":[{"x":{"a":1,"a":2}}]}`: `duplicate field "a"`,
		`{"entries":[{"_id":"x"},{"_id":"y"},{"_id":"x"}]}`: `two entries have the _id "x"`,
		`{"_id":7}`:            `_id must be a string, not "7"`,
		`{"_id":"\ud800"}`:     "unpaired surrogate",
		`{"entries":"milk"}`:   `entries must be an array, not "\"milk\""`,
		`{"__base":"x"}`:       "__base must be a document",
		`{“entries”:[]}`:       `unexpected “; JSON strings need straight double quotes (") (line 1, column 2)`,
		`{"_id":é}`:            `unexpected character 'é' (line 1, column 8)`,
		`{"title":"x"}`:        `unknown document field "title"`,
		`{"_type":"set"}`:      "array or hash",
		`7`:                    "a document must be an object",
		`{"entries":["milk"]}`: "an entry must be an object",
		`{"entries":[` + strings.Repeat("[", 100000):                                    "more than 64 levels",
		`{"entries":[{"a":` + strings.Repeat("[", 70) + strings.Repeat("]", 70) + `}]}`: "more than 64",
	} {
		_, err := Parse([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) || message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("%.60q: %v", text, err)
		}
	}
	for text, want := range map[string]string{
		`{"changes":[["?","x"]]}`:         "unknown change type",
		`{"changes":[["+",-1,{}]]}`:       "expected a position after \"+\": an integer, counting from 0 (line 1, column 18)",
		`{"changes":[["+",0]]}`:           "requires 3 elements, not 2",
		`{"changes":[["-","x","s","y"]]}`: "too many elements",
		`{"changes":"-"}`:                 "changes must be an array",
		`{"changes":["-"]}`:               "a change must be an array",
		`{"rev":"800"}`:                   `no "changes" field`,
		`{"rev":"x","changes":[]}`:        `(a string of digits), not "x"`,
		`{"revision":"1","changes":[]}`:   `unknown edit field "revision"`,
		`{"changes":[[]]}`:                "requires 2 elements",
	} {
		if _, err := ParseRequest([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestParseRequestAcceptsGenerations(t *testing.T) {
	if e, err := ParseRequest([]byte(`{"rev":"2:11","changes":[]}`)); err != nil || e.Rev != 2199023255563 {
		t.Errorf("%+v, %v", e, err)
	}
}

func TestParseRequest(t *testing.T) {
	after := ""
	want := &Edit{ID: "g1", Rev: 18446744073709551615, Changes: []Change{
		{Kind: Insert, Index: 1, Entry: Entry{Body: json.RawMessage(`{"text":"milk"}`)}, After: &after},
		{Kind: Modify, Entry: Entry{ID: "a", Sig: "2"}, Was: "1"}, {Kind: SetNext},
	}}
	for _, rev := range []string{`"18446744073709551615"`, `18446744073709551615`} {
		e, err := ParseRequest([]byte(`{"rev":` + rev + `,"changes_id":"g1","changes":[["+",1,{"text":"milk"},null],["M",{"_id":"a","_sig":"2"},"1"],["NEXT_M",null]]}`))
		if err != nil || !reflect.DeepEqual(e, want) {
			t.Errorf("%+v, %v", e, err)
		}
	}
}

// A copy's pending changes round-trip through JSON.
func TestCopyAsJSON(t *testing.T) {
	w1 := Commit(short("a:1"), short("a:2 b:1"), "g1")
	w2 := Commit(w1, short("b:1"), "g2")
	b, err := json.Marshal(w2)
	if err != nil {
		t.Fatal(err)
	}
	var back *Document
	if err := json.Unmarshal(b, &back); err != nil || !reflect.DeepEqual(back, w2) {
		t.Errorf("%s became %+v, %v", b, back, err)
	}
}

// An entry that was edited without a new sig gets one. Member order and escapes do not count as a change.
func TestSign(t *testing.T) {
	was, err := Parse([]byte(`{"_id":"p","entries":[{"_id":"a","_sig":"1","x":1,"y":"é"},{"_id":"b","_sig":"1","x":1}]}`))
	if err != nil {
		t.Fatal(err)
	}
	d, err := Parse([]byte(`{"_id":"p","entries":[{"_id":"a","_sig":"1","y":"\u00e9","x":1},{"_id":"b","_sig":"1","x":2},{"_id":"c"},{"x":3}]}`))
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	draw := func() string { n++; return "new" + string(rune('0'+n)) }
	if got := brief(Sign(d, was, draw)); generatedSigs.ReplaceAllString(got, "~") != "a:1 b:~ c:~ new2:~" {
		t.Error(got)
	}
	if d.Entries[1].Sig != "1" {
		t.Error("Sign has changed what it was handed")
	}
	n = 0
	signed := SignChanges(changes(t, `[["M",{"_id":"b","_sig":"1","x":2}],["+",0,{"x":1}],["-","a"]]`), was, draw)
	if got := string(AppendChanges(nil, signed)); generatedSigs.ReplaceAllString(got, "~") != `[["M",{"_id":"b","_sig":"~","x":2}],["+",0,{"_id":"new1","_sig":"~","x":1}],["-","a"]]` {
		t.Error(got)
	}
}

func TestCheck(t *testing.T) {
	for body, want := range map[string]string{`{"a":1}`: "", `[1]`: "not a JSON object", `{"a":}`: "not a JSON object", `{"_id":"x"}`: "not in the body", `null`: "not a JSON object"} {
		e := Entry{ID: "a", Sig: "1", Body: json.RawMessage(body)}
		for _, err := range []error{(&Document{ID: "p", Entries: []Entry{e}}).Check(), (&Edit{ID: "e", Changes: []Change{{Kind: Insert, Entry: e}}}).Check()} {
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", body, err)
			}
		}
	}
	two := &Document{ID: "p", Entries: []Entry{{ID: "a", Sig: "1"}, {ID: "a", Sig: "2"}}}
	if err := two.Check(); err == nil || !strings.Contains(err.Error(), `two entries with the _id "a"`) {
		t.Error(err)
	}
}
