package tables

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"unicode/utf8"
)

// The parser accepts what encoding/json accepts, with the same result, except for duplicate members and deep nesting.
func FuzzParser(f *testing.F) {
	for _, s := range []string{`"a\\\"\u00e9\ud800"`, `{"a":[1,-2.5e+3,0,true,false,null,{}],"b":"<é>"} `, `[1,]`, `[,1]`, `{"a":1,}`, `{"a" 1}`, `01`, `1.`, `-`, `1e`,
		"\"a\tb\"", `"\`, `nul`, `truefalse`, `[1 2]`, `{"a":1,"a":2}`, `{1:2}`, ``, `"\x"`, "\"\u2028\x7f\""} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		got, err := decodeJSON(input)
		if _, refused := err.(loggedError); refused {
			return
		}
		if valid := json.Valid(input) && utf8.Valid(input); valid != (err == nil) {
			t.Fatalf("%q is valid: %v, but the error is %v", input, valid, err)
		}
		if err != nil {
			return
		}
		var want any
		d := json.NewDecoder(bytes.NewReader(input))
		if d.UseNumber(); d.Decode(&want) != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q gives %#v, want %#v", input, got, want)
		}
		if alone, inList := mustJSON(got), mustJSON([]any{got}); !bytes.Equal(alone, inList[1:len(inList)-1]) {
			t.Fatalf("%q is written as %s, but in a list as %s", input, alone, inList)
		}
	})
}
