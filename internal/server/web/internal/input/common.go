package input

import (
	"strconv"
	"strings"
	"time"

	"dmalloc/message"
)

// TTLAbout describes the time to live of a put.
const TTLAbout = "the time after which the key expires, such as 500ms, 30s, 12h or 7d. Without it, the key does not expire. " +
	"With the word keep, the key must exist and keeps its deadline, which the response does not report"

// The fields for incrementing a key and for giving it a new TTL. Both operations exist as routes and as changes in a
// transaction.
var (
	IncrementFields = []Field{
		{Name: "delta", Kind: Integer, About: "the number to add, 1 by default; it may be negative"},
		{
			Name:  "ttl",
			Kind:  Text,
			About: "if the key is new, the time after which it expires, such as 30s. An existing key keeps its deadline",
		},
	}
	NewTTLField = Field{
		Name:     "ttl",
		Kind:     Text,
		Required: true,
		Example:  `"30s"`,
		About:    "the time from now after which the key expires, such as 500ms, 30s, 12h or 7d",
	}
)

// IncrementIn returns the values of IncrementFields.
func IncrementIn(members Members) (delta int64, ttl time.Duration, err error) {
	n := uint64(1) // the default; Uint returns a negative delta in two's complement
	if members["delta"] != nil {
		deltaField := &IncrementFields[0]
		if n, err = deltaField.Uint(members); err != nil {
			return 0, 0, err
		}
	}
	ttl, err = TTLIn(members, message.ParseTTL)
	return int64(n), ttl, err
}

// TTLIn returns the time in "ttl", or 0 if there is none. parse decides which words are valid.
func TTLIn(members Members, parse func(string) (time.Duration, error)) (time.Duration, error) {
	if members["ttl"] == nil {
		return 0, nil
	}
	text, err := NewTTLField.Text(members) // any field named "ttl" would do
	if err != nil {
		return 0, err
	}
	return parse(string(text))
}

// The fields that transactions and batches share.
var (
	TextValueField  = Field{Name: "value", Kind: Text, Example: `"text"`, About: "the bytes as UTF-8 text"}
	Base64DataField = Field{Name: "data", Kind: Base64, About: "the bytes as base64; use this instead of value for binary data"}
	TableField      = Field{Name: "table", Kind: Text, Required: true, Example: `"accounts"`, About: "the name of a table"}
	KeyField        = Field{Name: "key", Kind: Text, Required: true, Example: `"alice"`, About: "the key in text form"}
	VersionField    = Field{Name: "version", Kind: Revision, About: "the expected version of the key, or 0 if the key must not exist"}
)

// BytesIn returns the bytes in "value" or "data".
func BytesIn(members Members) ([]byte, error) {
	switch {
	case (members["value"] == nil) == (members["data"] == nil): // both or neither
		return nil, message.Errorf(message.InvalidArgument, `exactly one of "value" (a string) and "data" (base64) is required`)
	case members["value"] != nil:
		return TextValueField.Text(members)
	}
	return Base64DataField.Bytes(members)
}

// CutOffset splits BASE+N. The offset is optional.
func CutOffset(word string) (base string, offset uint64, err error) {
	base, n, plus := strings.Cut(word, "+")
	if plus {
		offset, err = message.ParseSize(n)
	}
	return base, offset, err
}

// AddOffset returns a+offset, or an error if that overflows.
func AddOffset(a message.Addr, offset uint64) (message.Addr, error) {
	if uint64(a)+offset < offset {
		return 0, message.Errorf(message.InvalidArgument, "%s+%d is beyond the end of the address space", a, offset)
	}
	return a + message.Addr(offset), nil
}

// PlainVersion rewrites a version in the form GENERATION:NUMBER, which error messages use, as the single number that ETags and
// JSON use. It returns any other text unchanged.
func PlainVersion(s string) string {
	if !strings.Contains(s, ":") {
		return s
	}
	n, err := message.ParseIndex(s)
	if err != nil {
		return s
	}
	return strconv.FormatUint(n, 10)
}
