package tables

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"

	"dmalloc/message"
)

// An encoded key is its columns, one after the other. A text or bytes column ends with a terminator, so the encoding of a prefix
// leaves that out. message.PrefixEnd(p) is the smallest key after all that begin with p.

// Span is the half-open range [From, Before) of encoded keys. Before is nil if the range has no upper bound. The zero Span has
// all keys.
type Span struct{ From, Before []byte }

// All reports whether the span has every key.
func (s Span) All() bool { return len(s.From) == 0 && s.Before == nil }

// Prefix returns the keys that begin with a prefix, which is written like a key. The empty prefix selects all keys.
//
//	text             the keys that begin with the text
//	bytes, content   the keys that begin with the hexadecimal digits, of which there may be an odd number
//	int              refused: integers are not ordered by their digits
//	composite        the leading columns. All but the last must match exactly. The last is a prefix if it is text or bytes, and
//	                 must match exactly if it is an int. If it is empty, it matches everything.
func (k Key) Prefix(s string) (Span, error) {
	switch {
	case s == "":
		return Span{}, nil
	case k.Content:
		if !isHex(s) || len(s) > 2*sha256.Size {
			return Span{}, invalid("invalid content key prefix %s: expected up to %d hexadecimal digits",
				message.Quote(s), 2*sha256.Size)
		}
		low, high := hexBounds(s) // they differ only for an odd number of digits
		return Span{From: low, Before: message.PrefixEnd(high)}, nil
	case k.isInt():
		return Span{}, errIntPrefix
	}

	parts, err := k.split(s)
	if err != nil || len(parts) == 0 {
		return Span{}, err
	}
	if len(parts) > len(k.Columns) {
		return Span{}, invalid("the prefix %s has %d columns, but the table's key has only %d (%s)",
			message.Quote(s), len(parts), len(k.Columns), k)
	}

	// head encodes the columns that must match exactly.
	last := len(parts) - 1
	partial := parts[last]
	kind := k.Columns[last].Type
	head, err := k.encode(parts[:last])
	switch {
	case err != nil:
		return Span{}, err
	case partial == "":
		return spanOf(head), nil
	case kind == "bytes" && !isHex(partial):
		return Span{}, invalid("the prefix %s is not valid hexadecimal", message.Quote(partial))
	case kind == "bytes":
		low, high := hexBounds(partial)
		from := unterminated(appendBytes(head[:len(head):len(head)], low)) // a copy, because head is extended again
		highest := unterminated(appendBytes(head, high))
		return Span{From: from, Before: message.PrefixEnd(highest)}, nil
	case kind == "int":
		n, err := strconv.ParseInt(partial, 10, 64)
		if err != nil {
			return Span{}, invalid("column %d of the prefix %s is not an integer; the table's key is %s",
				last+1, message.Quote(s), k)
		}
		return spanOf(appendInt(head, n)), nil
	}

	b, err := k.encode(parts) // the last column is text
	if err != nil {
		return Span{}, err
	}
	return spanOf(unterminated(b)), nil
}

// PrefixOf is Prefix for the values of the leading columns: string, int64 or []byte. The last may be nil, which matches everything.
func (k Key) PrefixOf(columns ...any) (Span, error) {
	switch {
	case len(columns) == 0:
		return Span{}, nil
	case k.isInt():
		return Span{}, errIntPrefix
	case k.Content || len(columns) > len(k.Columns):
		return Span{}, invalid("a prefix with %d columns does not match the key type %s", len(columns), k)
	}

	last := len(columns) - 1
	if columns[last] == nil {
		b, err := Key{Columns: k.Columns[:last]}.Encode(columns[:last]...)
		return spanOf(b), err
	}
	b, err := Key{Columns: k.Columns[:len(columns)]}.Encode(columns...)
	if err != nil {
		return Span{}, err
	}
	if k.Columns[last].Type != "int" {
		b = unterminated(b)
	}
	return spanOf(b), nil
}

var errIntPrefix = invalid("keys of type int have no prefixes, because they are ordered by value and not by their digits; " +
	"list from a given key instead, or use a table with text or composite keys")

// isInt reports whether the key is a single column of the type int.
func (k Key) isInt() bool { return len(k.Columns) == 1 && k.Columns[0].Type == "int" }

// spanOf returns the encoded keys that begin with some bytes.
func spanOf(prefix []byte) Span { return Span{From: prefix, Before: message.PrefixEnd(prefix)} }

// unterminated removes the terminator of the last column, so that the column may continue.
func unterminated(b []byte) []byte { return b[:len(b)-len(terminator)] }

func isHex(s string) bool { return strings.Trim(s, "0123456789abcdefABCDEF") == "" }

// hexBounds returns the smallest and the greatest whole bytes that begin with valid hexadecimal digits.
func hexBounds(digits string) (low, high []byte) {
	odd := len(digits) % 2 // the number of digits to add
	low, _ = hex.DecodeString(digits + "0"[:odd])
	high, _ = hex.DecodeString(digits + "f"[:odd])
	return low, high
}
