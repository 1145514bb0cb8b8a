package web

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"dmalloc/internal/server/web/internal/input"
)

// Input that CheckJSON accepts parses as in encoding/json. Input that it refuses, encoding/json refuses or alters.
func FuzzMembers(f *testing.F) {
	for _, s := range []string{`{"a":"\u00e9\ud83d\ude00\n\\\"\/","b":[1,{"x":"]}"},"[\""],"c":-1.5e3}`, ` { "a" : {} , "b":null,"c":[ ] } `, `{"a":"\ud800"}`,
		`{"a":"\\ud800"}`, `{"a":"\ud83d\u0041"}`, `{"\u0061":1,"b":"�\ufffd"}`, "{\"a\":\"\xc3\"}", `{}`, `[{}]`, `"\u0000"`} {
		f.Add([]byte(s))
	}
	fields := []input.Field{{Name: "a", Kind: input.Any}, {Name: "b", Kind: input.Any}, {Name: "c", Kind: input.Any}}
	f.Fuzz(func(t *testing.T, b []byte) {
		var plain map[string]json.RawMessage
		plainErr := json.Unmarshal(b, &plain)
		got, err := input.ParseMembers(slices.Clone(b), fields)
		if err != nil {
			if err := input.CheckJSON(b, nil); err == nil && plainErr == nil && plain != nil && len(plain) == 0 {
				t.Errorf("%q is refused", b)
			}
			return
		}
		if plainErr != nil || len(got) != len(plain) {
			t.Fatalf("%q: %d members; encoding/json has %d, %v", b, len(got), len(plain), plainErr)
		}
		for name, v := range got {
			if !bytes.Equal(v, plain[name]) {
				t.Errorf("%q: %s is %q; want %q", b, name, v, plain[name])
			}
			var s *string
			if v[0] == '"' {
				if err := json.Unmarshal(v, &s); err != nil || string(input.Unquote(v)) != *s {
					t.Errorf("%q is read as %q", v, input.Unquote(v))
				}
			}
			var array []json.RawMessage
			if all, ok := input.Elements(v, len(v)); ok != (v[0] == '[') {
				t.Errorf("%q is an array: %v", v, ok)
			} else if ok && (json.Unmarshal(v, &array) != nil || !slices.EqualFunc(all, array, func(x []byte, y json.RawMessage) bool { return bytes.Equal(x, y) })) {
				t.Errorf("%q has the elements %q", v, all)
			}
		}
	})
}

// Unpaired surrogates are exactly what encoding/json would silently replace.
func FuzzHalfPairs(f *testing.F) {
	for _, s := range []string{`\ud800`, `\udbff\udfff`, `\udc00\ud800`, `\\ud800`, `\\\ud800x`, `\ufffd`, `\uD83D\uDE00\ud83d`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		b := []byte(`"` + s + `"`)
		var plain string
		if !utf8.Valid(b) || json.Unmarshal(b, &plain) != nil {
			return
		}
		// Count the literal and escaped U+FFFD in the input. Any others are replacements.
		meant := bytes.Count(b, []byte("\ufffd"))
		for rest := b; ; {
			i := bytes.IndexByte(rest, '\\')
			if i < 0 {
				break
			}
			if rest = rest[i:]; rest[1] == 'u' && bytes.EqualFold(rest[2:6], []byte("fffd")) {
				meant++
			}
			rest = rest[2:]
		}
		if found := bytes.Count([]byte(plain), []byte("\ufffd")); (input.CheckJSON(b, nil) != nil) != (found > meant) {
			t.Errorf("%s: %v; %d of %d replacements were meant", b, input.CheckJSON(b, nil), meant, found)
		}
	})
}

// A JSON body may have the encodings that editors save. A module is not decoded.
func TestSavedBodies(t *testing.T) {
	wide := func(order binary.AppendByteOrder, mark string, s string) string {
		var b []byte
		for _, u := range utf16.Encode([]rune(mark + s)) {
			b = order.AppendUint16(b, u)
		}
		return string(b)
	}
	s, h := newServer(t, nil)
	text := `{"addr":1,"value":"é😀"}`
	for name, body := range map[string]string{
		"UTF-8 with a mark":   "\ufeff" + text,
		"UTF-16LE":            wide(binary.LittleEndian, "\ufeff", text),
		"UTF-16BE":            wide(binary.BigEndian, "\ufeff", text),
		"with Windows' lines": strings.ReplaceAll(text, ",", ",\r\n") + "\r\n",
	} {
		clear(h.registers)
		if w := ask(s, "POST", "/write", body); w.Code != 200 || string(h.registers[1].Value) != "é😀" {
			t.Errorf("%s: %d %s; the register has %q", name, w.Code, w.Body, h.registers[1].Value)
		}
	}
	if w := ask(s, "POST", "/write", wide(binary.LittleEndian, "", text)); w.Code != 400 || !strings.Contains(w.Body.String(), "byte-order mark") {
		t.Errorf("UTF-16 without a mark: %d %s", w.Code, w.Body)
	}
	if w := ask(s, "PUT", "/v1/jobs/m", "\ufeffm"); w.Code != 200 || !strings.Contains(w.Body.String(), `"size":4`) {
		t.Errorf("a module: %d %s", w.Code, w.Body)
	}
}
