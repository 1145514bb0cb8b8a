package tables

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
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
func parseJSON(input []byte) (any, error) {
	v, err := decodeJSON(input)
	if err != nil {
		return nil, err
	}
	return v, checkSurrogates(input)
}

// decodeJSON is parseJSON without the check for unpaired surrogates, which become U+FFFD.
func decodeJSON(input []byte) (any, error) { return decodeNested(input, maxNest) }

// decodeNested is decodeJSON for lists and objects that are nested up to depth.
func decodeNested(input []byte, depth int) (any, error) {
	if !utf8.Valid(input) {
		// CheckJSON describes the first mistake in a text, with its position.
		return nil, loggedError{error: text.CheckJSON(input), logged: "the value is no JSON: it is not in UTF-8"}
	}

	p := parser{input: input}
	v, err := p.value(depth)
	if _, located := err.(loggedError); located { // the parser has described the mistake and its position
		return v, err
	}
	if err == nil && p.atEnd() {
		return v, nil
	}

	// This is a syntax error, which the parser detects but does not describe. A text that begins with a letter probably lacks
	// quotes.
	err = text.CheckJSON(input)
	if first, _ := utf8.DecodeRune(bytes.TrimSpace(input)); unicode.IsLetter(first) {
		err = fmt.Errorf(`%w; text needs double quotes, as in "hello"`, err)
	}
	return nil, err
}

// checkSurrogates refuses an escaped surrogate without its other half. The text is valid JSON, so every backslash is in a string.
func checkSurrogates(input []byte) error {
	const size = len(`\u0000`)
	// unit returns the UTF-16 code unit of the \u escape at an offset, or 0 if there is none.
	unit := func(at int) rune {
		if !bytes.HasPrefix(input[at:], []byte(`\u`)) {
			return 0
		}
		n, _ := strconv.ParseUint(string(input[at+2:at+size]), 16, 16)
		return rune(n)
	}

	for at := 0; ; {
		i := bytes.IndexByte(input[at:], '\\')
		if i < 0 {
			return nil
		}
		at += i
		switch r := unit(at); {
		case !utf16.IsSurrogate(r):
			at += 2 // skip the escaped character too, which may be a backslash
		case utf16.DecodeRune(r, unit(at+size)) != utf8.RuneError: // a valid pair
			at += 2 * size
		default:
			problem := fmt.Sprintf("%s is half of a surrogate pair, which UTF-8 cannot represent; "+
				"send the whole character, or store binary data with the type `bytes`", input[at:at+size])
			return text.ErrorAt(input, at, problem)
		}
	}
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
