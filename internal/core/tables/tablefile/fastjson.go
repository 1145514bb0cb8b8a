package tablefile

import (
	"encoding/json"
	"strings"
	"unicode/utf8"

	"dmalloc/internal/core/tables"
)

// parseJSON is [tables.ParseFileJSON] with a fast path, because parsing dominates the time of an import. The fast path builds the
// value from input that is known to be valid JSON. It leaves to ParseFileJSON whatever that function might refuse: duplicate
// members, unpaired surrogates and deep nesting.
func parseJSON(input []byte) (any, error) {
	if json.Valid(input) && utf8.Valid(input) {
		b := builder{rest: string(input)}
		v := b.value(fastDepth)
		if !b.declined {
			return v, nil
		}
	}
	return tables.ParseFileJSON(input)
}

// fastDepth is the nesting at which the fast path gives up. It is well within the limit that ParseFileJSON enforces.
const fastDepth = 32

// builder builds the value of JSON text that is known to be valid.
type builder struct {
	rest     string
	declined bool // the input needs the checks of the slow path
}

// peek skips to the next value or closing bracket, and returns its first byte.
func (b *builder) peek() byte {
	for b.rest[0] <= ' ' || b.rest[0] == ',' || b.rest[0] == ':' {
		b.rest = b.rest[1:]
	}
	return b.rest[0]
}

// more reports whether the current list or object has another element, and otherwise consumes its end.
func (b *builder) more() bool {
	if b.declined {
		return false
	}
	if c := b.peek(); c != ']' && c != '}' {
		return true
	}
	b.rest = b.rest[1:]
	return false
}

// value consumes the next value. depth is how many more levels are allowed.
func (b *builder) value(depth int) any {
	if depth == 0 {
		b.declined = true
	}
	if b.declined {
		return nil
	}

	switch b.peek() {
	case '"':
		return b.text()
	case '[':
		list := []any{}
		b.rest = b.rest[1:]
		for b.more() {
			list = append(list, b.value(depth-1))
		}
		return list
	case '{':
		object := map[string]any{}
		members := 0
		b.rest = b.rest[1:]
		for ; b.more(); members++ {
			name := b.text()
			object[name] = b.value(depth - 1)
		}
		b.declined = b.declined || len(object) < members // a member appears twice
		return object
	}

	end := 0
	for end < len(b.rest) && !endsWord(b.rest[end]) {
		end++
	}
	word := b.rest[:end]
	b.rest = b.rest[end:]
	switch word {
	case "null":
		return nil
	case "true", "false":
		return word == "true"
	}
	return json.Number(word)
}

// endsWord reports whether c can follow a number, true, false or null.
func endsWord(c byte) bool { return c <= ' ' || c == ',' || c == ']' || c == '}' }

// text consumes the string whose opening quote is next.
func (b *builder) text() string {
	end := 1
	escaped := false
	for ; b.rest[end] != '"'; end++ {
		if b.rest[end] == '\\' {
			end++
			escaped = true
		}
	}
	quoted := b.rest[:end+1]
	b.rest = b.rest[end+1:]
	if !escaped {
		return quoted[1:end]
	}

	var s string
	err := json.Unmarshal([]byte(quoted), &s)
	if err != nil || strings.ContainsRune(s, utf8.RuneError) { // U+FFFD may have replaced half of a surrogate pair
		b.declined = true
	}
	return s
}
