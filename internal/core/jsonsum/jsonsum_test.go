package jsonsum

import (
	"crypto/sha256"
	"encoding/json/jsontext"
	"fmt"
	"testing"
)

// JSONSUM1 and JSONSUM2: the texts of one group have the same sum, and no others do.
func TestOnlyTheMeaningCounts(t *testing.T) {
	groups := [][]string{
		{`{"a":1,"b":[{"c":"é","d":null}]}`, ` { "b" : [ {"d":null, "\u0063":"\u00e9"} ], "a":1 }` + "\n"},
		{`{"a":1,"b":2}`, `{"b":2,"a":1}`},
		{`{"a":2,"b":1}`},
		{`{"a":{"b":1}}`},
		{`{"a":{},"b":1}`},
		{`[1,2]`, `[1, 2]`},
		{`[2,1]`},
		{`[12]`},
		{`[[1],2]`},
		{`["1",2]`},
		{`"a/\n"`, `"a\/\u000a"`},
		{`9007199254740992`},
		{`9007199254740993`},
		{`{}`},
		{`[]`},
		{``},
		{`{"a":1} x`},
		{`{"a":1} y`},
		{`{"a":`},
	}
	groupOf := map[Sum]int{}
	for i, group := range groups {
		sum := Of([]byte(group[0]))
		if other, taken := groupOf[sum]; taken {
			t.Errorf("%s has the sum of %s", group[0], groups[other][0])
		}
		groupOf[sum] = i
		for _, text := range group[1:] {
			if Of([]byte(text)) != sum {
				t.Errorf("%s and %s have different sums", text, group[0])
			}
		}
	}
}

// JSONSUM3.
func TestSumsNeverChange(t *testing.T) {
	const want = "18f08a01f45a2f95e740c8d719f579d65fce59b4c9255c749ab2acb9d3299937"
	if got := fmt.Sprintf("%x", Of([]byte(`{"b":[1.0,"\u00e9\n",{}],"a":{"c":true}}`))); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzReorderingKeepsTheSum(f *testing.F) {
	f.Add([]byte(`{"b":[1,{"d":"\u00e9","c":1e400}],"a":null}`))
	f.Add([]byte(`[{"a":1},`))
	f.Fuzz(func(t *testing.T, text []byte) {
		got := Of(text)
		want := sha256.Sum256(text)
		reordered := jsontext.Value(text).Clone()
		if reordered.Format(jsontext.AllowDuplicateNames(true), jsontext.ReorderRawObjects(true), jsontext.Multiline(true)) == nil {
			want = Of(reordered)
		}
		if got != want {
			t.Errorf("%q and %q have different sums", text, reordered)
		}
	})
}
