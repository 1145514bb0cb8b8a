package tables

import (
	"bytes"
	"crypto/sha256"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

func mustType(t testing.TB, text string) *Type {
	t.Helper()
	x, err := ParseType([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return x
}

func TestTypes(t *testing.T) {
	for _, x := range []struct{ text, want string }{
		{"int", `"int"`}, {`"text?"`, `"text?"`}, {`ref photos`, `"ref photos"`}, {`["int"]`, `["int"]`}, {`{"*":"any"}`, `{"*":"any"}`},
		{`{"b":"int", "a?":["text"]}`, `{"a?":["text"],"b":"int"}`},
		{"number", "no type"}, {`{"a":"int","a?":"int"}`, "twice"}, {`["int","int"]`, "one type"}, {`{"a":1}`, "a type is"}, {`{"a":`, "unexpected end"}, {`{"a":"int","a":"int"}`, "twice"},
		{strings.Repeat("[", 40) + `"int"` + strings.Repeat("]", 40), "at most 16"}, {strings.Repeat("[", 100000), "more than 64"},
	} {
		got, err := ParseType([]byte(x.text))
		if err != nil {
			if !strings.Contains(err.Error(), x.want) {
				t.Errorf("%.60s: %v", x.text, err)
			}
			continue
		}
		if string(got.JSON()) != x.want {
			t.Errorf("%s: %s", x.text, got.JSON())
		}
	}
}

func TestExtends(t *testing.T) {
	old := mustType(t, `{"a":"int","b":{"c":"text?"}}`)
	for text, want := range map[string]bool{
		`{"a":"int","b":{"c":"text?"}}`:                         true,
		`{"a":"int?","b":{"c":"text?"}}`:                        true,
		`{"a":"int","b":{"c":"text?","d?":["int"]},"e":"any?"}`: true,
		`{"a":"int","b":{"c":"text"}}`:                          false,
		`{"a":"int","b":{"c":"text?"},"e":"any"}`:               false,
		`{"a":"float","b":{"c":"text?"}}`:                       false,
		`{"a":"int"}`:                                           false,
	} {
		if err := mustType(t, text).Extends(old); (err == nil) != want {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestValues(t *testing.T) {
	all := mustType(t, `{"n":"int?","f":"float?","t":"text?","b":"bytes?","r":"ref x?","l?":["int"],"m?":{"*":"bool"},"z":"any?","o":"null?"}`)
	digits := strings.Repeat("0a", sha256.Size)
	for _, x := range []struct{ text, want string }{
		{`{}`, `{}`}, {` {"n" : null}`, `{}`}, {`{"t":"<é>","n":-9223372036854775808}`, `{"n":-9223372036854775808,"t":"<é>"}`},
		{`{"f":1}`, `{"f":1}`}, {`{"f":-0.0}`, `{"f":0}`}, {`{"f":0.1}`, `{"f":0.1}`}, {`{"b":"aGVsbG8="}`, `{"b":"aGVsbG8="}`}, {`{"r":"` + digits + `"}`, `{"r":"` + digits + `"}`},
		{`{"l":[1,2],"m":{"a":true}}`, `{"l":[1,2],"m":{"a":true}}`}, {`{"z":[1,1.5,"a",null,{"b":false}]}`, `{"z":[1,1.5,"a",null,{"b":false}]}`},
		{`{"n":1.5}`, `field "n" must be an integer, not 1.5`}, {`{"n":9223372036854775808}`, "must be an integer"}, {`{"f":1e999}`, "must be a number"}, {`{"z":1e999}`, "out of range"}, {`{"l":[1,"a"]}`, `field "l.1" must be an integer, not "a"`},
		{`{"b":"%"}`, "base64"}, {`{"r":"00"}`, "64 hexadecimal digits"}, {`{"x":1}`, `unknown field "x"`}, {`[]`, "must be an object of type {"}, {`{"n":1}{}`, "after the value"}, {``, "empty"}, {"\xff", "UTF-8"},
		{`{"z":` + strings.Repeat("[", 100) + strings.Repeat("]", 100) + `}`, "more than 64"},
	} {
		b, err := all.FromJSON([]byte(x.text))
		if err != nil {
			if !strings.Contains(err.Error(), x.want) {
				t.Errorf("%.60s: %v", x.text, err)
			}
			continue
		}
		if got, err := all.ToJSON(b); err != nil || string(got) != x.want {
			t.Errorf("%s: %s, %v", x.text, got, err)
		}
	}
}

// Field order, white space and the spelling of numbers do not affect the encoding, and Go values encode the same (TABLE4).
func TestEqualValues(t *testing.T) {
	type row struct {
		A int     `json:"a"`
		B float64 `json:"b"`
		C *string `json:"c"`
	}
	typ := mustType(t, `{"a":"int","b":"float","c":"text?"}`)
	want, err := typ.FromJSON([]byte(`{"a":1,"b":2}`))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{`{"b":2.0,"a":1}`, `{"c":null,"b":20e-1,"a":1}`} {
		if got, err := typ.FromJSON([]byte(text)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %x, not %x, %v", text, got, want, err)
		}
	}
	if got, err := typ.Encode(row{A: 1, B: 2}); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%x, not %x, %v", got, want, err)
	}
	if _, err := typ.Encode(row{B: math.NaN()}); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("NaN: %v", err)
	}
	var back row
	if err := typ.Decode(want, &back); err != nil || back != (row{A: 1, B: 2}) {
		t.Errorf("%v, %v", back, err)
	}
}

// Keys are ordered as their columns are (TABLE5), and come back as they were written.
func TestKeys(t *testing.T) {
	k, err := ParseKey("name:text,at:int,raw:bytes")
	if err != nil {
		t.Fatal(err)
	}
	text := rapid.StringOf(rapid.SampledFrom([]rune("\x00\x01a,[é\xff")))
	columns := rapid.Custom(func(t *rapid.T) []any {
		return []any{text.Draw(t, "name"), rapid.Int64().Draw(t, "at"), rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 255}), 0, 4).Draw(t, "raw")}
	})
	rapid.Check(t, func(t *rapid.T) {
		a, b := columns.Draw(t, "a"), columns.Draw(t, "b")
		x, err := k.Encode(a...)
		if err != nil {
			t.Fatal(err)
		}
		y, err := k.Encode(b...)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := bytes.Compare(x, y), compare(a, b); got != want {
			t.Fatalf("%q and %q are in order %d, not %d", a, b, got, want)
		}
		s, err := k.Text(x)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := k.Parse(s); err != nil || !bytes.Equal(again, x) {
			t.Fatalf("%q became %s, and that %x, not %x: %v", a, s, again, x, err)
		}
	})
}

func compare(a, b []any) int {
	if c := strings.Compare(a[0].(string), b[0].(string)); c != 0 {
		return c
	}
	if x, y := a[1].(int64), b[1].(int64); x != y {
		return map[bool]int{true: -1, false: 1}[x < y]
	}
	return bytes.Compare(a[2].([]byte), b[2].([]byte))
}

func TestWrongKeys(t *testing.T) {
	for _, x := range []struct{ kind, key, want string }{
		{"float", "", "no kind of key"}, {"text,", "", "no kind of key"}, {strings.Repeat("int,", 8) + "int", "", "at most 8"},
		{"int", "x", "not an integer"}, {"bytes", "abc", "not valid hexadecimal"}, {"content", "12", "64 hexadecimal digits"}, {"a:text,b:int", "x", "1 of the 2 key columns"}, {"a:text,b:int", "[1,", "JSON list"},
		{"a:text,b:int", `["x",null]`, "column 2"},
	} {
		k, err := ParseKey(x.kind)
		if err == nil {
			_, err = k.Parse(x.key)
		}
		if err == nil || !strings.Contains(err.Error(), x.want) || message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("%s, %s: %v", x.kind, x.key, err)
		}
	}
}

// Keys are spread evenly, and their placement is stable.
func TestPlace(t *testing.T) {
	var n [6]int
	for i := range 6000 {
		n[Place([]byte{byte(i), byte(i >> 8)}, 6)]++
	}
	if n[0] != 0 || slices.Min(n[1:]) < 900 {
		t.Errorf("keys of companies 0 to 5: %v", n)
	}
	if at := Place([]byte("alice"), 6); at != 1 {
		t.Errorf("alice is in company %s: tables that are kept would lose their keys", at)
	}
}

// Corrupt stored data is rejected.
func FuzzStored(f *testing.F) {
	typ := mustType(f, `{"a":"int?","l?":["any"]}`)
	b, _ := typ.FromJSON([]byte(`{"a":1,"l":[1,"x"]}`))
	f.Add(b)
	f.Add([]byte{0xa1, 0x61, 0x61, 0xf9, 0x7e, 0x00})
	f.Fuzz(func(t *testing.T, b []byte) { _, _ = typ.ToJSON(b) })
}
