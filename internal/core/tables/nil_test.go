package tables

import "testing"

func TestNilSlicesAndMaps(t *testing.T) {
	type object = map[string]any
	var list []int
	for _, c := range []struct {
		typ   string
		value any
		want  string // "" if it is refused
	}{
		{`["int"]`, list, `[]`},
		{`{"*":"int"}`, map[string]int(nil), `{}`},
		{`[{"B":"bytes","L":[["int"]]}]`, []struct {
			B []byte
			L [][]int
		}{{L: [][]int{nil, {1}}}}, `[{"B":"","L":[[],[1]]}]`},
		{`any`, list, `null`},
		{`{"a":"any","l":["int"],"n":"null","o?":["int"]}`, object{"a": list, "l": list, "n": list, "o": list}, `{"a":null,"l":[],"n":null}`},
		{`["int"]`, (*int)(nil), ``},
		{`{"*":"int"}`, list, ``},
		{`text`, list, ``},
	} {
		typ, got := must(ParseType([]byte(c.typ))), ""
		b, err := typ.Encode(c.value)
		if err == nil {
			got = string(must(typ.ToJSON(b)))
		}
		if got != c.want {
			t.Errorf("%#v as %s: %s, %v; want %s", c.value, c.typ, got, err, c.want)
		}
	}
}
