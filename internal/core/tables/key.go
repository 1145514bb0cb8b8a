package tables

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"dmalloc/message"
)

// Key is the key type of a table: either user-defined columns, or the hash of the value.
//
// A key has three forms. Users type the text form, Go programs pass the values of its columns, and tables store the encoded form:
//
//	text ──Parse──▶ encoded ◀──Encode── values
//	     ◀──Text───         ───Decode─▶
//
// The encoded form is the concatenation of the encoded columns. Comparing encoded keys byte by byte gives the same order as
// comparing their columns one after the other.
type Key struct {
	Content bool // the key is the SHA-256 of the value, and has no columns
	Columns []Column
}

// Column is a part of a key.
type Column struct {
	Name string // optional
	Type string // text, int or bytes
}

// Digest is a content key.
type Digest [sha256.Size]byte

func (d Digest) String() string { return hex.EncodeToString(d[:]) }

// IsZero reports whether d is the zero value, which refers to nothing.
func (d Digest) IsZero() bool { return d == Digest{} }

const maxColumns = 8

func invalid(format string, args ...any) error {
	return message.Errorf(message.InvalidArgument, format, args...)
}

// ParseKey parses a key type: text, int, bytes, content, or NAME:TYPE,NAME:TYPE.
func ParseKey(s string) (k Key, err error) {
	if s == "content" {
		return Key{Content: true}, nil
	}
	for part := range strings.SplitSeq(s, ",") {
		c := Column{Type: part}
		if name, kind, named := strings.Cut(part, ":"); named {
			c = Column{Name: name, Type: kind}
		}
		validType := c.Type == "text" || c.Type == "int" || c.Type == "bytes"
		validName := c.Name == "" || message.IsName(c.Name)
		if !validType || !validName {
			return k, invalid("%s is no kind of key; it is text, int, bytes or content, "+
				"or several columns such as name:text,revision:int", message.Quote(s))
		}
		k.Columns = append(k.Columns, c)
	}
	if len(k.Columns) > maxColumns {
		return k, invalid("a key has at most %d columns, not %d", maxColumns, len(k.Columns))
	}
	return k, nil
}

// Parse encodes a key from its text form: a single column as it is, or several separated by commas or in a JSON list. A content
// key is 64 hexadecimal digits.
func (k Key) Parse(s string) ([]byte, error) {
	if k.Content {
		b, err := hex.DecodeString(s)
		if err != nil || len(b) != sha256.Size {
			return nil, invalid("invalid content key %s: expected %d hexadecimal digits", message.Quote(s), 2*sha256.Size)
		}
		return b, nil
	}
	if len(k.Columns) == 1 { // saves allocating the list
		return k.encode([]string{s})
	}

	parts, err := k.split(s)
	if err != nil {
		return nil, err
	}
	if len(parts) != len(k.Columns) {
		return nil, invalid("the key %s has only %d of the %d key columns (%s)",
			message.Quote(s), len(parts), len(k.Columns), k)
	}
	return k.encode(parts)
}

// From encodes a partial key as the lower bound of a listing. It may have fewer columns than the key type.
func (k Key) From(s string) ([]byte, error) {
	switch {
	case s == "":
		return nil, nil
	case k.Content:
		b, err := hex.DecodeString(wholeBytes(s)) // wholeBytes pads an odd number of digits with a 0
		if err != nil || len(s) > 2*sha256.Size {
			return nil, invalid("invalid content key prefix %s: expected up to %d hexadecimal digits",
				message.Quote(s), 2*sha256.Size)
		}
		return b, nil
	}

	parts, err := k.split(s)
	if err != nil {
		return nil, err
	}
	if len(parts) > len(k.Columns) {
		return nil, invalid("the key %s has %d columns, but the table's key has only %d (%s)",
			message.Quote(s), len(parts), len(k.Columns), k)
	}
	if len(parts) == 0 {
		return nil, nil
	}

	last := len(parts) - 1
	if k.Columns[last].Type == "bytes" {
		parts[last] = wholeBytes(parts[last])
	}
	b, err := k.encode(parts)
	// An encoded text or bytes column ends with a terminator. Without it, the last column sorts before every value that begins
	// with it.
	if err == nil && k.Columns[last].Type != "int" {
		b = b[:len(b)-len(terminator)]
	}
	return b, err
}

// wholeBytes pads an odd number of hexadecimal digits to the smallest key that begins with them.
func wholeBytes(digits string) string {
	if len(digits)%2 == 1 && strings.Trim(digits, "0123456789abcdefABCDEF") == "" {
		return digits + "0"
	}
	return digits
}

// split divides a key into its columns.
func (k Key) split(s string) ([]string, error) {
	if len(k.Columns) == 1 {
		return []string{s}, nil
	}
	if !strings.HasPrefix(s, "[") {
		return strings.Split(s, ","), nil
	}

	v, err := parseJSON([]byte(s))
	if err != nil {
		return nil, invalid("the key %s starts with [ but is not a valid JSON list: %v", message.Quote(s), err)
	}
	all := v.([]any) // valid JSON that starts with [ is a list
	parts := make([]string, len(all))
	for i, x := range all {
		switch x := x.(type) {
		case string:
			parts[i] = x
		case json.Number:
			parts[i] = x.String()
		default:
			return nil, invalid("column %d of the key %s must be a string or a number", i+1, message.Quote(s))
		}
	}
	return parts, nil
}

// encode encodes the leading columns of a key from their text forms.
func (k Key) encode(parts []string) (b []byte, err error) {
	for i, s := range parts {
		switch k.Columns[i].Type {
		case "text":
			if !utf8.ValidString(s) {
				return nil, invalid("the key %s is not valid UTF-8; for binary keys, use a table with the key type `bytes`",
					message.Quote(s))
			}
			b = appendBytes(b, []byte(s))
		case "int":
			n, err := strconv.ParseInt(s, 10, 64)
			if err != nil {
				return nil, invalid("the key %s is not an integer from %d to %d; "+
					"for other keys, use a table with the key type `text`", message.Quote(s), math.MinInt64, math.MaxInt64)
			}
			b = appendInt(b, n)
		case "bytes":
			raw, err := hex.DecodeString(s)
			if err != nil {
				return nil, invalid("the key %s is not valid hexadecimal; use two digits for each byte", message.Quote(s))
			}
			b = appendBytes(b, raw)
		}
	}
	return b, nil
}

// Encode encodes a key from the values of its columns: string, int64 or []byte.
func (k Key) Encode(columns ...any) (b []byte, err error) {
	if k.Content || len(columns) != len(k.Columns) {
		return nil, invalid("a key with %d columns does not match the key type %s", len(columns), k)
	}

	for i, x := range columns {
		switch x := x.(type) {
		case string:
			err = k.checkColumn(i, "text")
			if !utf8.ValidString(x) {
				err = invalid("the key %s is not valid UTF-8; for binary keys, use a table with the key type `bytes`",
					message.Quote(x))
			}
			b = appendBytes(b, []byte(x))
		case int64:
			err = k.checkColumn(i, "int")
			b = appendInt(b, x)
		case []byte:
			err = k.checkColumn(i, "bytes")
			b = appendBytes(b, x)
		default:
			err = invalid("a key column cannot have the Go type %T", x)
		}
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}

// checkColumn returns an error unless a column has the type kind.
func (k Key) checkColumn(column int, kind string) error {
	if c := k.Columns[column]; c.Type != kind {
		return invalid("column %d of the key (%s) is %s, not %s", column+1, k, c.Type, kind)
	}
	return nil
}

// A text or bytes column ends with terminator, and its zero bytes are escaped. The terminator sorts before every byte that could
// continue the column, even an escaped zero, so encoded keys sort like their columns.
var (
	terminator  = []byte{0, 1}
	escapedZero = []byte{0, 0xff} // a zero in a text
)

// appendBytes encodes a text or bytes column.
func appendBytes(b, x []byte) []byte {
	if bytes.IndexByte(x, 0) >= 0 {
		x = bytes.ReplaceAll(x, []byte{0}, escapedZero)
	}
	b = slices.Grow(b, len(x)+len(terminator))
	b = append(b, x...)
	return append(b, terminator...)
}

// signBit is flipped in an int column, so that negative numbers sort first.
const signBit = 1 << 63

// appendInt encodes an int column.
func appendInt(b []byte, n int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(n)^signBit) }

// Decode returns the columns of an encoded key: string, int64 or []byte.
func (k Key) Decode(b []byte) ([]any, error) {
	damaged := func() error { return message.Errorf(message.Corrupt, "a stored key does not match the key type %s", k) }
	columns := make([]any, 0, len(k.Columns))
	for _, c := range k.Columns {
		if c.Type == "int" {
			if len(b) < 8 {
				return nil, damaged()
			}
			columns = append(columns, int64(binary.BigEndian.Uint64(b)^signBit))
			b = b[8:]
			continue
		}

		x, rest, found := bytes.Cut(b, terminator)
		if !found {
			return nil, damaged()
		}
		x = bytes.ReplaceAll(x, escapedZero, []byte{0})
		b = rest
		if c.Type == "text" {
			columns = append(columns, string(x))
		} else {
			columns = append(columns, x)
		}
	}
	if len(b) > 0 {
		return nil, damaged()
	}
	return columns, nil
}

// Text writes an encoded key as Parse reads it.
func (k Key) Text(b []byte) (string, error) {
	if k.Content {
		return hex.EncodeToString(b), nil
	}
	columns, err := k.Decode(b)
	if err != nil {
		return "", err
	}

	parts := make([]string, len(columns)) // for the form with commas; columns itself is used for the JSON list
	hasComma := false
	for i, x := range columns {
		switch x := x.(type) {
		case []byte:
			parts[i] = hex.EncodeToString(x)
			columns[i] = hex.EncodeToString(x)
		default:
			parts[i] = fmt.Sprint(x)
		}
		hasComma = hasComma || strings.Contains(parts[i], ",")
	}

	// Use a JSON list if Parse would misread the columns with commas between them.
	if len(parts) > 1 && (hasComma || strings.HasPrefix(parts[0], "[")) {
		return string(mustJSON(columns)), nil
	}
	return strings.Join(parts, ","), nil
}

func (k Key) String() string {
	if k.Content {
		return "content"
	}
	parts := make([]string, len(k.Columns))
	for i, c := range k.Columns {
		parts[i] = c.Type
		if c.Name != "" {
			parts[i] = c.Name + ":" + c.Type
		}
	}
	return strings.Join(parts, ",")
}

// Place returns the company that stores a key until its slot first moves (see package slots). companies is the number of
// companies, including the directory, that the cluster had when the table was created.
//
// It uses rendezvous hashing: each company except 0, the directory, gets a pseudorandom score for the key, and the highest score
// wins.
func Place(key []byte, companies int) (at message.CompanyID) {
	if companies == 2 { // there is only one company besides the directory, so no hash is needed
		return 1
	}
	h := fnv.New64a()
	h.Write(key)
	keyHash := h.Sum64()

	var bestScore uint64
	for c := 1; c < companies; c++ {
		score := mix(keyHash ^ mix(uint64(c)))
		if score >= bestScore {
			at = message.CompanyID(c)
			bestScore = score
		}
	}
	return at
}

// mix is the finalizer of SplitMix64.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
