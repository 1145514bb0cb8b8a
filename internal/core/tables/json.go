package tables

import (
	"bytes"
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"dmalloc/internal/core/text"
)

// loggedError is an error with two texts: the embedded one for users, and an older wording, logged. ParseType returns the older
// one, because the directory stores ParseType's refusals as replicated state, which must not change.
type loggedError struct {
	error
	logged string
}

func (e loggedError) Unwrap() error { return e.error }

// parseJSON reads one JSON value, with numbers as they were written. It refuses what encoding/json would silently
// replace or drop: invalid UTF-8, unpaired surrogates and duplicate members. Its errors name line and column.
func parseJSON(input []byte) (any, error) { return parseNested(input, maxNest) }

// parseNested is parseJSON for lists and objects that are nested up to depth.
func parseNested(input []byte, depth int) (any, error) {
	p := parser{input: input, depth: depth}
	v, err := p.whole()
	return v, cmp.Or(err, p.halfSurrogate)
}

// decodeJSON is parseJSON without the check for unpaired surrogates, which become U+FFFD.
func decodeJSON(input []byte) (any, error) {
	p := parser{input: input, depth: maxNest}
	return p.whole()
}

// whole reads the input, which must be one value.
func (p *parser) whole() (any, error) {
	input := p.input
	if !utf8.Valid(input) {
		// CheckJSON describes the first mistake in a text, with its position.
		return nil, loggedError{error: text.CheckJSON(input), logged: "the value is no JSON: it is not in UTF-8"}
	}

	err := jsonv2.Unmarshal(input, p, text.Lenient)
	if err == nil {
		return p.result, nil
	}
	if located, ok := errors.AsType[loggedError](err); ok { // the parser has described the mistake and its position
		return nil, located
	}

	// This is a syntax error. A text that begins with a letter probably lacks quotes.
	err = text.CheckJSON(input)
	if first, _ := utf8.DecodeRune(bytes.TrimSpace(input)); unicode.IsLetter(first) {
		err = fmt.Errorf(`%w; text needs double quotes, as in "hello"`, err)
	}
	return nil, err
}

// mustJSON encodes v as JSON without HTML escaping. It panics if v cannot be encoded.
func mustJSON(v any) json.RawMessage { return must(write(v)) }

// write is like mustJSON, but returns an error for a value that cannot be encoded.
func write(v any) (json.RawMessage, error) {
	isSpecial := func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }
	if s, ok := v.(string); ok && !strings.ContainsFunc(s, isSpecial) { // a plain string needs only quotes
		quoted := make([]byte, 0, len(s)+3) // with space for a newline that the caller may append
		quoted = append(quoted, '"')
		quoted = append(quoted, s...)
		return append(quoted, '"'), nil
	}

	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}
