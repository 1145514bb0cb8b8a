package envfile

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
)

const sample = `# A comment, with 'quotes and a backslash \
; another

A=one
  export B = two words  
C="a \"b\" $c\n # d"
D='a\"'
E=--listen a:1 \
  --certs "/a b"
F="x
y"
G=
H=a#b=ü`

func TestParse(t *testing.T) {
	want := []Entry{{4, "A", "one"}, {5, "B", "two words"}, {6, "C", `a "b" $c\n # d`}, {7, "D", `a\"`},
		{8, "E", `--listen a:1   --certs "/a b"`}, {10, "F", "x\ny"}, {12, "G", ""}, {13, "H", "a#b=ü"}}
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(strings.ReplaceAll(sample, "\n", "\r\n"))) {
		wide = binary.LittleEndian.AppendUint16(wide, unit)
	}
	for name, file := range map[string]string{"plain": sample, "final newline": sample + "\n\n", "BOM": "\ufeff" + sample, "UTF-16": string(wide),
		"CRLF": strings.ReplaceAll(sample, "\n", "\r\n"), "CR": strings.ReplaceAll(sample, "\n", "\r"), "no-break space": sample + "\u00a0"} {
		if got, err := Parse([]byte(file)); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}

func TestErrors(t *testing.T) {
	for file, want := range map[string]string{
		"A=1\nsecret\nB=2":    "line 2: expected NAME=value",
		"peers: secret":       "line 1: expected NAME=value",
		"=secret":             "line 1: expected NAME=value",
		"\nA=\"secret\nB=2\n": `line 2: the value has no closing "`,
		"A=secret # why":      "line 1: a comment cannot follow a value",
		"A='secret' # why":    "line 1: a comment cannot follow a value",
		"\nA\x00=\x00":        "line 2: the file contains a NUL byte",
	} {
		if _, err := Parse([]byte(file)); err == nil || !strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want %s", file, err, want)
		}
	}
}

// Whatever parses can be written in quotes and parses to the same values.
func FuzzParse(f *testing.F) {
	f.Add([]byte(sample))
	f.Add([]byte("A=\"\\"))
	f.Fuzz(func(t *testing.T, file []byte) {
		all, _ := Parse(file)
		for i, e := range all {
			if i > 0 && e.Line <= all[i-1].Line {
				t.Fatalf("the lines do not increase: %+v", all)
			}
			again, err := Parse([]byte(`A="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(e.Value) + `"`))
			if err != nil || len(again) != 1 || again[0].Value != e.Value {
				t.Fatalf("%q became %+v, %v", e.Value, again, err)
			}
		}
	})
}
