package tablefile

import (
	"encoding/json"
	"strings"
	"unicode/utf8"

	"dmalloc/internal/core/tables"
)

// parseJSON is [tables.ParseFileJSON] with a fast path. That function reads token by token to find duplicate members, which took
// two thirds of the time of an import. The fast path handles valid input and leaves every error to it.
func parseJSON(input []byte) (any, error) {
	if json.Valid(input) && utf8.Valid(input) {
		b := builder{rest: string(input)}
		if v := b.value(fastDepth); !b.declined {
			return v, nil
		}
	}
	return tables.ParseFileJSON(input)
}

// fastDepth is well within the limit of nesting.
const fastDepth = 32

// builder builds the value of JSON text that is known to be valid.
type builder struct {
	rest     string
	declined bool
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

func (b *builder) value(depth int) any {
	if b.declined = b.declined || depth == 0; b.declined {
		return nil
	}
	switch b.peek() {
	case '"':
		return b.text()
	case '[':
		list := []any{}
		for b.rest = b.rest[1:]; b.more(); {
			list = append(list, b.value(depth-1))
		}
		return list
	case '{':
		object, members := map[string]any{}, 0
		for b.rest = b.rest[1:]; b.more(); members++ {
			name := b.text()
			object[name] = b.value(depth - 1)
		}
		b.declined = b.declined || len(object) < members
		return object
	}
	end := 0
	for end < len(b.rest) && b.rest[end] > ' ' && b.rest[end] != ',' && b.rest[end] != ']' && b.rest[end] != '}' {
		end++
	}
	word := b.rest[:end]
	switch b.rest = b.rest[end:]; word {
	case "null":
		return nil
	case "true", "false":
		return word == "true"
	}
	return json.Number(word)
}

func (b *builder) text() string {
	end, escaped := 1, false
	for ; b.rest[end] != '"'; end++ {
		if b.rest[end] == '\\' {
			end, escaped = end+1, true
		}
	}
	quoted := b.rest[:end+1]
	if b.rest = b.rest[end+1:]; !escaped {
		return quoted[1:end]
	}
	var s string
	if json.Unmarshal([]byte(quoted), &s) != nil || strings.ContainsRune(s, utf8.RuneError) { // which may replace half a surrogate pair
		b.declined = true
	}
	return s
}
