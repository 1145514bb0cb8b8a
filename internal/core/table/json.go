package table

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"dmalloc/internal/core/text"
	"dmalloc/message"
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
	p := parser{input, json.NewDecoder(bytes.NewReader(input))}
	p.UseNumber()
	v, err := p.value(depth)
	if _, located := err.(loggedError); located || err == nil && p.skip("") == len(input) {
		return v, err
	}
	err = text.CheckJSON(input)
	if first, _ := utf8.DecodeRune(bytes.TrimSpace(input)); unicode.IsLetter(first) {
		err = fmt.Errorf(`%w; text needs double quotes, as in "hello"`, err)
	}
	return nil, err
}

type parser struct {
	input []byte
	*json.Decoder
}

// skip returns the offset of the next byte that is neither white space nor one of the separators.
func (p parser) skip(separators string) int {
	return len(p.input) - len(bytes.TrimLeft(p.input[p.InputOffset():], " \t\r\n"+separators))
}

func (p parser) value(depth int) (any, error) {
	t, err := p.Token()
	if err != nil {
		return nil, err
	}
	if _, opens := t.(json.Delim); opens && depth == 0 {
		return nil, loggedError{text.ErrorAt(p.input, int(p.InputOffset())-1, fmt.Sprintf("lists and objects are nested more than %d deep; flatten the value", maxNest)),
			fmt.Sprintf("the value has more than %d lists and objects within each other", maxNest)}
	}
	switch t {
	case json.Delim('['):
		all := []any{}
		for p.More() {
			v, err := p.value(depth - 1)
			if err != nil {
				return nil, err
			}
			all = append(all, v)
		}
		_, err = p.Token()
		return all, err
	case json.Delim('{'):
		return p.object(depth)
	}
	return t, nil
}

func (p parser) object(depth int) (any, error) {
	all := map[string]any{}
	for p.More() {
		at := p.skip(",")
		t, err := p.Token()
		if err != nil {
			return nil, err
		}
		name := t.(string)
		if _, twice := all[name]; twice {
			return nil, loggedError{text.ErrorAt(p.input, at, fmt.Sprintf("the member %s appears twice; remove or rename one of the two", message.Quote(name))),
				fmt.Sprintf("the value has the field %s twice", message.Quote(name))}
		}
		if all[name], err = p.value(depth - 1); err != nil {
			return nil, err
		}
	}
	_, err := p.Token()
	return all, err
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

// plain writes JSON as people read it: < stays <.
func plain(v any) json.RawMessage { return must(write(v)) }

func write(v any) (json.RawMessage, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}
