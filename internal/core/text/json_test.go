package text

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"dmalloc/message"
)

func TestJSONErrorsNameLineAndColumn(t *testing.T) {
	for in, want := range map[string]string{
		" \n":                      "the text is empty",
		"{\n \"a\": 1,\n}":         "a comma before } is not allowed (line 3, column 1)",
		"{\r\n \"é\": x\r\n}":      "'x' looking for beginning of value (line 2, column 7)",
		"{\r \"a\": x\r}":          "(line 2, column 7)",
		"{\n 'a': 1}":              `double quotes (") (line 2, column 2)`,
		"{“a”: 1}":                 `unexpected “; JSON strings need straight double quotes (") (line 1, column 2)`,
		"[\u00a01]":                `unexpected character '\u00a0' (line 1, column 2)`,
		"[😀]":                      `unexpected character '😀' (line 1, column 2)`,
		`["C:\users"]`:             `write a backslash as \\ (line 1, column 5)`,
		`["\\\u00e9\é"]`:           `write a backslash as \\ (line 1, column 11)`,
		`["\n\\", x]`:              "'x' looking for beginning of value (line 1, column 10)",
		"// settings\n{}":          "comments are not allowed (line 1, column 1)",
		"{}\n{}":                   "unexpected text after the value (line 2, column 1)",
		"{\"a\":\n[1\n":            "unexpected end of the text (line 2, column 3)",
		"tru":                      "unexpected end of the text (line 1, column 4)",
		"\n\"caf\xe9\"":            "save it as UTF-8 (line 2, column 5)",
		"\ufeff{\"a\":?}":          "(line 1, column 6)",
		"{\n\"Port\": \"8\"}":      `"Port" cannot be a JSON string (line 2, column 11)`,
		"\xff\xfe{\x00\n\x00x\x00": "(line 2, column 1)",
	} {
		err := UnmarshalJSON([]byte(in), new(struct{ Port int }))
		if message.CodeOf(err) != message.InvalidArgument || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%q: %v, want %q", in, err, want)
		}
	}
	var v struct{ Port int }
	if err := UnmarshalJSON([]byte("\ufeff{\"Port\": 8}\r\n"), &v); err != nil || v.Port != 8 {
		t.Errorf("read %+v: %v", v, err)
	}
}

func FuzzCheckJSON(f *testing.F) {
	for _, s := range []string{"", "{}", "[1,]", "\"\xff", "1 2", "{“", `"\u1\"`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := CheckJSON(b); (err == nil) != (json.Valid(b) && utf8.Valid(b)) {
			t.Fatalf("%q: %v", b, err)
		}
	})
}
