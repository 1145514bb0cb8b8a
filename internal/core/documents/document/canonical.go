package document

import (
	"bytes"
	"encoding/json"
	"slices"
)

// sameBody reports whether two bodies are equivalent. The order of members does not matter, but numbers must be written alike.
func sameBody(a, b json.RawMessage) bool {
	if bytes.Equal(a, b) {
		return true
	}
	if !json.Valid(a) || !json.Valid(b) {
		return false
	}
	x, y := newWalker(a), newWalker(b) // readers of valid JSON; they can still fail, for example on a duplicate member
	return bytes.Equal(x.canonical(nil), y.canonical(nil)) && x.err == nil && y.err == nil
}

// canonical appends the next value to b with the members of each object sorted, so that equal values give equal bytes. The
// result is only for comparing, and is not valid JSON. Unlike decoding into maps, this needs little more memory than the text.
func (w *walker) canonical(b []byte) []byte {
	switch w.peek() {
	case '[':
		b = append(b, '[')
		w.list(func() { b = append(w.canonical(b), ',') })
		return append(b, ']')
	case '{':
		var members [][]byte
		w.object(func(name string) { members = append(members, w.canonical([]byte(name))) })
		slices.SortFunc(members, bytes.Compare)
		b = append(b, '{')
		for _, m := range members {
			b = append(append(b, m...), ',')
		}
		return append(b, '}')
	}
	return w.value(b)
}
