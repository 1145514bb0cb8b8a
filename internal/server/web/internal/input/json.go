package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"dmalloc/message"
)

// CheckJSON checks that b is one JSON value whose strings are valid Unicode. A syntax error includes an example with the fields.
func CheckJSON(b []byte, fields []Field) error {
	switch {
	case !json.Valid(b):
		return message.Errorf(message.InvalidArgument, "the body is not valid JSON: %s; send %s", syntaxError(b), SampleBody(fields))
	case !utf8.Valid(b):
		return message.Errorf(message.InvalidArgument, "the body is not valid UTF-8; encode text as UTF-8 and binary data as base64")
	case HasUnpairedSurrogate(b):
		return message.Errorf(message.InvalidArgument, `the body contains an unpaired surrogate, such as \ud800; encode binary data as base64`)
	}
	return nil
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

// HasUnpairedSurrogate finds an escaped surrogate without its other half. b is valid JSON, so a backslash is in a string.
func HasUnpairedSurrogate(b []byte) bool {
	for {
		i := bytes.IndexByte(b, '\\')
		if i < 0 {
			return false
		}
		b = b[i:]
		if b[1] != 'u' { // skip both characters, because the second may be a backslash too
			b = b[2:]
			continue
		}
		r, n := escaped(b)
		// RuneError alone proves nothing, because the escape may be a valid \ufffd.
		if r == utf8.RuneError && utf16.IsSurrogate(codeUnit(b)) {
			return true
		}
		b = b[n:]
	}
}

// codeUnit decodes the escape \uXXXX at the start of b.
func codeUnit(b []byte) rune {
	n, err := strconv.ParseUint(string(b[2:6]), 16, 16)
	if err != nil {
		return utf8.RuneError // not in valid JSON
	}
	return rune(n)
}

// escaped decodes the escape \uXXXX or the surrogate pair at the start of b, and returns the character and the bytes consumed.
func escaped(b []byte) (rune, int) {
	r := codeUnit(b)
	if !utf16.IsSurrogate(r) {
		return r, 6
	}
	if len(b) >= 12 && b[6] == '\\' && b[7] == 'u' {
		if r = utf16.DecodeRune(r, codeUnit(b[6:])); r != utf8.RuneError {
			return r, 12
		}
	}
	return utf8.RuneError, 6
}

// Unquote decodes a JSON string that has passed CheckJSON. It works in place, because the result is never longer.
func Unquote(s []byte) []byte {
	s = s[1 : len(s)-1]
	out := s[:0]
	for {
		i := bytes.IndexByte(s, '\\')
		if i < 0 {
			return append(out, s...)
		}
		out = append(out, s[:i]...)
		s = s[i:]
		if s[1] == 'u' {
			r, n := escaped(s)
			out = utf8.AppendRune(out, r)
			s = s[n:]
			continue
		}

		c := s[1] // a quote, slash or backslash stands for itself
		if at := bytes.IndexByte([]byte("bfnrt"), c); at >= 0 {
			c = "\b\f\n\r\t"[at]
		}
		out = append(out, c)
		s = s[2:]
	}
}

// Scanner iterates over the values in a JSON text, which must be valid. Rest is the part that has not been consumed. To read the
// elements of an array or object, start after its opening bracket, and call Next for as long as Skip reports true.
type Scanner struct{ Rest []byte }

const spaces = " \t\r\n"

// Skip steps over spaces and the characters between values, and reports whether a value follows.
func (v *Scanner) Skip() bool {
	for i, c := range v.Rest {
		if c > ' ' && c != ',' && c != ':' {
			v.Rest = v.Rest[i:]
			return c != '}' && c != ']'
		}
	}
	return false
}

// Next consumes and returns the next value. Rest must begin with that value, as it does after Skip has reported true.
func (v *Scanner) Next() []byte {
	b := v.Rest
	n := 0
	for depth := 0; n == 0 || depth > 0; { // consume one token, and then more until all brackets are closed
		switch b[n] {
		case '"':
			n += stringLength(b[n:])
		case '{', '[':
			depth++
			n++
		case '}', ']':
			depth--
			n++
		default: // one byte inside an array or object, or a whole literal outside of them
			n++
			for depth == 0 && n < len(b) && !endsLiteral(b[n]) {
				n++
			}
		}
	}
	v.Rest = b[n:]
	return b[:n:n]
}

// endsLiteral reports whether c is the first character after a number, true, false or null.
func endsLiteral(c byte) bool { return c <= ' ' || c == ',' || c == ']' || c == '}' }

// stringLength is the length of the JSON string at the beginning of b, with its quotes.
func stringLength(b []byte) int {
	for n := 1; ; n++ {
		n += bytes.IndexByte(b[n:], '"')
		backslashes := 0
		for b[n-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 { // the quote is not escaped
			return n + 1
		}
	}
}

// Elements splits an array. It reports false for any other value, and for more than limit elements.
func Elements(array []byte, limit int) (all [][]byte, ok bool) {
	if array[0] != '[' {
		return nil, false
	}
	for v := (Scanner{array[1:]}); v.Skip(); {
		if len(all) == limit {
			return nil, false
		}
		all = append(all, v.Next())
	}
	return all, true
}
