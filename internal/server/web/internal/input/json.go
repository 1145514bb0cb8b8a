package input

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"unicode/utf8"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

const spaces = " \t\r\n"

// CheckJSON checks that b is one JSON value whose strings are valid Unicode. A syntax error includes an example with the fields.
func CheckJSON(b []byte, fields []Field) error {
	switch {
	case jsontext.Value(b).IsValid(jsontext.AllowDuplicateNames(true)):
		return nil
	case !json.Valid(b):
		return message.Errorf(message.InvalidArgument, "the body is not valid JSON: %s; send %s", syntaxError(b), SampleBody(fields))
	case !utf8.Valid(b):
		return message.Errorf(message.InvalidArgument, "the body is not valid UTF-8; encode text as UTF-8 and binary data as base64")
	}
	return message.Errorf(message.InvalidArgument, `the body contains an unpaired surrogate, such as \ud800; encode binary data as base64`)
}

// syntaxError returns the line and the cause of a syntax error.
func syntaxError(b []byte) string {
	var whole json.RawMessage
	var at *json.SyntaxError
	err := json.Unmarshal(b, &whole)
	switch {
	case len(bytes.TrimLeft(b, spaces)) == 0:
		return "it is empty"
	case errors.As(err, &at):
		before := b[:min(at.Offset, int64(len(b)))]
		line := 1 + bytes.Count(before, []byte("\n"))
		return fmt.Sprintf("line %d: %v", line, err)
	default:
		return fmt.Sprint(err)
	}
}

// Unquote decodes a JSON string that has passed CheckJSON. The result may be part of s.
func Unquote(s []byte) []byte {
	s, _ = text.Unquote(s)
	return s
}

// Scanner reads a JSON text that has passed CheckJSON, and so ignores errors.
type Scanner struct {
	in   *jsontext.Decoder
	text []byte
}

// Scan returns a Scanner at the start of b.
func Scan(b []byte) Scanner { return Scanner{text.NewDecoder(b), b} }

// ScanArray returns a Scanner at the first element of an array.
func ScanArray(array []byte) Scanner {
	v := Scan(array)
	v.bracket()
	return v
}

// bracket consumes the beginning or the end of an array or an object.
func (v Scanner) bracket() { _, _ = v.in.ReadToken() }

// More reports whether the current array or object has another element.
func (v Scanner) More() bool {
	kind := v.in.PeekKind()
	return kind != ']' && kind != '}' && kind != jsontext.KindInvalid
}

// Next consumes the next value or name, and returns that part of the text.
func (v Scanner) Next() []byte {
	value, _ := v.in.ReadValue()
	end := int(v.in.InputOffset())
	return v.text[end-len(value) : end : end]
}

// Elements splits an array. It reports false for any other value, and for more than limit elements.
func Elements(array []byte, limit int) (all [][]byte, ok bool) {
	if array[0] != '[' {
		return nil, false
	}
	for v := ScanArray(array); v.More(); {
		if len(all) == limit {
			return nil, false
		}
		all = append(all, v.Next())
	}
	return all, true
}
