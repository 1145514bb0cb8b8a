package tables

import (
	"encoding/binary"
	"math"
)

// This file is a fast path. The most common value is a plain string: a short one that JSON writes without escapes. Converting it
// between JSON and CBOR only replaces what surrounds its bytes, which saves parsing it into a Go value and encoding that by
// reflection.

// The first byte of a CBOR string says where its length is.
const (
	shortText = 0x60 // a length below 24 is added to this byte
	text8     = 0x78 // the length is in the next byte
	text16    = 0x79 // the length is in the next two bytes
)

// takesPlain reports whether the type accepts s as a string, and s is printable ASCII that needs no escapes.
func (t *Type) takesPlain(s []byte) bool {
	acceptsText := t.kind == "text" || t.kind == "any"
	if !acceptsText || len(s) > math.MaxUint16 {
		return false
	}
	for _, c := range s {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			return false
		}
	}
	return true
}

// plainFromJSON is FromJSON for a plain string. It returns nil for anything else.
func (t *Type) plainFromJSON(text []byte) []byte {
	n := len(text) - 2 // without the quotes
	quoted := n >= 0 && text[0] == '"' && text[n+1] == '"'
	if !quoted || !t.takesPlain(text[1:n+1]) {
		return nil
	}

	b := make([]byte, 0, n+3)
	switch {
	case n < text8-shortText:
		b = append(b, shortText+byte(n))
	case n <= math.MaxUint8:
		b = append(b, text8, byte(n))
	default:
		b = append(b, text16)
		b = binary.BigEndian.AppendUint16(b, uint16(n))
	}
	return append(b, text[1:n+1]...)
}

// plainToJSON is ToJSON for a plain string. It returns nil for anything else.
func (t *Type) plainToJSON(b []byte) []byte {
	var n int
	switch {
	case len(b) > 0 && b[0] >= shortText && b[0] < text8:
		n = int(b[0] - shortText)
		b = b[1:]
	case len(b) > 1 && b[0] == text8:
		n = int(b[1])
		b = b[2:]
	case len(b) > 2 && b[0] == text16:
		n = int(binary.BigEndian.Uint16(b[1:]))
		b = b[3:]
	default:
		return nil
	}
	if n != len(b) || !t.takesPlain(b) {
		return nil
	}

	quoted := make([]byte, 0, n+3) // with space for a newline that the caller may append
	quoted = append(quoted, '"')
	quoted = append(quoted, b...)
	return append(quoted, '"')
}
