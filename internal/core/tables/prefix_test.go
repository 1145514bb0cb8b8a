package tables

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

func (s Span) has(key []byte) bool {
	return bytes.Compare(s.From, key) <= 0 && (s.Before == nil || bytes.Compare(key, s.Before) < 0)
}

func mustKey(t interface{ Fatal(...any) }, kind string) Key {
	k, err := ParseKey(kind)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestPrefix(t *testing.T) {
	const steps = "job:text,step:int"
	digest := func(start string) string { return start + strings.Repeat("0", 64-len(start)) }
	for _, x := range []struct{ kind, prefix, in, out string }{
		{"text", "", "a é", ""},
		{"text", "a,", "a, a,b", "a ab"},
		{"text", "é", "é éa", "e ê"},
		{"bytes", "0", "00 0000 0f 0fff", "10"},
		{"bytes", "Ff", "ff ff00 ffff", "fe feff"},
		{"bytes", "ff0", "ff00 ff0f", "ff ff10"},
		{"content", "a", digest("a") + " " + digest("afff"), digest("9f") + " " + digest("b")},
		{"content", strings.Repeat("f", 64), strings.Repeat("f", 64), digest("ff")},
		{steps, "build", "build,-1 build,9 builder,1", "buil,1 built,1"},
		{steps, "build,", "build,-1 build,9", "builder,1"},
		{steps, `["a,b",""]`, `["a,b",1]`, `["a,bc",1] a,1`},
		{steps, "build,1", "build,1", "build,10 build,2"},
		{steps, ",", ",1", "a,1"},
		{"day:int,name:text", "-1", "-1, -1,a", "-10,a 0,"},
		{"day:int,name:text", "9223372036854775807", "9223372036854775807,z", "9223372036854775806,z"},
		{"day:int,id:bytes", "7,a", "7,a0 7,af00", "7,b0 70,a0"},
	} {
		k := mustKey(t, x.kind)
		span, err := k.Prefix(x.prefix)
		if err != nil || span.All() != (x.prefix == "") {
			t.Errorf("%s: prefix %q is %x, %v", x.kind, x.prefix, span, err)
		}
		for want, keys := range map[bool]string{true: x.in, false: x.out} {
			for _, key := range strings.Fields(keys) {
				if b, err := k.Parse(key); err != nil || span.has(b) != want {
					t.Errorf("%s: prefix %q matches %q: %v, %v", x.kind, x.prefix, key, !want, err)
				}
			}
		}
	}
	for _, x := range []struct{ kind, prefix, want string }{
		{"int", "1", "have no prefixes"},
		{"text", "\xc3", "not valid UTF-8"},
		{"bytes", "0g0", "not valid hexadecimal"},
		{"content", "0x", "hexadecimal digits"},
		{"content", strings.Repeat("0", 65), "up to 64"},
		{steps, "a,1,", "has 3 columns"},
		{steps, "a,-", "column 2"},
		{steps, "[a", "not a valid JSON list"},
	} {
		if _, err := mustKey(t, x.kind).Prefix(x.prefix); message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: prefix %q: %v, want %q", x.kind, x.prefix, err, x.want)
		}
	}
}

// The bytes 0x00, 0x01 and 0xff take part in escaping and in the terminator, so they must not blur the bounds of a range.
func TestPrefixOfBytes(t *testing.T) {
	k := mustKey(t, "a:bytes,b:bytes")
	column := rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 0x0f, 0xf0, 0xff}), 0, 3)
	rapid.Check(t, func(t *rapid.T) {
		a, b, p, q := column.Draw(t, "a"), column.Draw(t, "b"), column.Draw(t, "p"), column.Draw(t, "q")
		if rapid.Bool().Draw(t, "same first column") {
			p = a
		}
		key, _ := k.Encode(a, b)
		digits := hex.EncodeToString(q)
		digits = digits[:rapid.IntRange(0, len(digits)).Draw(t, "digits")]
		expect := func(want bool) func(Span, error) {
			return func(span Span, err error) {
				if err != nil || span.has(key) != want {
					t.Fatalf("span %x has %x: %v, %v", span, key, !want, err)
				}
			}
		}
		expect(bytes.HasPrefix(a, p))(k.PrefixOf(p))
		expect(bytes.Equal(a, p))(k.PrefixOf(p, nil))
		expect(bytes.Equal(a, p) && bytes.HasPrefix(b, q))(k.PrefixOf(p, q))
		expect(strings.HasPrefix(hex.EncodeToString(a), digits))(k.Prefix(digits))
		expect(bytes.Equal(a, p) && strings.HasPrefix(hex.EncodeToString(b), digits))(k.Prefix(hex.EncodeToString(p) + "," + digits))
	})
}

// A whole key is a prefix of itself, and no text makes Prefix panic.
func FuzzPrefix(f *testing.F) {
	for _, s := range []string{"", "a", "a,1,0", `["a,",-1,"ff"]`, "[]", ",,"} {
		f.Add(s)
	}
	k := mustKey(f, "a:text,b:int,c:bytes")
	f.Fuzz(func(t *testing.T, s string) {
		span, err := k.Prefix(s)
		if key, keyErr := k.Parse(s); keyErr == nil && (err != nil || !span.has(key)) {
			t.Errorf("%q is a key, but its span is %x, %v", s, span, err)
		}
	})
}
