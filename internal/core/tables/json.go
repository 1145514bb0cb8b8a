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

// loggedError is a refusal that ParseType has to word differently, because the directory's log has it that way.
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
		return nil, loggedError{text.CheckJSON(input), "the value is no JSON: it is not in UTF-8"}
	}
	p := parser{input: input}
	v, err := p.value(depth)
	if _, located := err.(loggedError); located || err == nil && p.atEnd() {
		return v, err
	}
	err = text.CheckJSON(input)
	if first, _ := utf8.DecodeRune(bytes.TrimSpace(input)); unicode.IsLetter(first) {
		err = fmt.Errorf(`%w; text needs double quotes, as in "hello"`, err)
	}
	return nil, err
}

// checkSurrogates refuses an escaped surrogate without its other half. The text is valid JSON, so every backslash is in a string.
func checkSurrogates(input []byte) error {
	const size = len(`\u0000`)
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
			at += 2
		case utf16.DecodeRune(r, unit(at+size)) != utf8.RuneError:
			at += 2 * size
		default:
			return text.ErrorAt(input, at, fmt.Sprintf("%s is half of a surrogate pair, which UTF-8 cannot represent; send the whole character, or store binary data with the type `bytes`", input[at:at+size]))
		}
	}
}

// mustJSON encodes v as JSON without HTML escaping.
func mustJSON(v any) json.RawMessage { return must(write(v)) }

func write(v any) (json.RawMessage, error) {
	if s, ok := v.(string); ok && !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }) {
		return append(append(append(make([]byte, 0, len(s)+3), '"'), s...), '"'), nil // with space for a newline
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}
