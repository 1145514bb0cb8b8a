package tables

import (
	"bytes"
	"strings"
	"testing"
)

// Where the shortcuts for plain strings apply, they give the same bytes as the general conversions.
func FuzzPlain(f *testing.F) {
	for _, n := range []int{0, 1, 23, 24, 255, 256, 65535, 65536} {
		s := strings.Repeat("<", n)
		f.Add([]byte(mustJSON(s)))
		f.Add(must(encoder.Marshal(s)))
	}
	for _, s := range []string{`"`, `"a"b"`, `"a\"`, `"é"`, "\"\x7f\"", `1`, "\x62a", "\x61\"", "\x78", "\x78\x01a", "\x79\x00"} {
		f.Add([]byte(s))
	}
	if text := (&Type{kind: "text"}); text.plainToJSON(text.plainFromJSON([]byte(`"plain"`))) == nil {
		f.Error("a plain string does not take the shortcuts")
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		for _, typ := range []*Type{{kind: "text"}, {kind: "any"}, {kind: "int"}, {kind: "bytes"}} {
			if got := typ.plainFromJSON(input); got != nil && !bytes.Equal(got, must(typ.encode(must(parseJSON(input))))) {
				t.Errorf("%s: %q is stored as %x", typ.kind, input, got)
			}
			var x any
			if got := typ.plainToJSON(input); got != nil && (decoder.Unmarshal(input, &x) != nil || !bytes.Equal(got, mustJSON(x))) {
				t.Errorf("%s: %x is shown as %s", typ.kind, input, got)
			}
		}
	})
}
