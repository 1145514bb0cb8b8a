package translog

import (
	"encoding/hex"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/message"
)

// Leaf records an operation and its result. Its text is version 1 of the format; adding a field requires a new version.
type Leaf struct {
	Origin  Origin
	Entry   uint64 // index in the company's log
	Place   uint64 // index of the request within the entry
	Client  message.ClientID
	Number  uint64 // the client's sequence number
	Op      message.Op
	Address message.Addr // the target or, for MALLOC, the allocated address
	Size    uint64
	Value   uint64 // the request's value
	Data    Hash   // SHA-256 of the request's data
	Answer  message.Code
	Result  uint64 // the reply's value
}

const leafTitle = "dmalloc leaf 1"

// leafFields defines the lines of a leaf after its title. read reports whether the word was valid.
var leafFields = [...]leafField{
	{"origin", func(b []byte, l *Leaf) []byte { return append(b, l.Origin.String()...) }, func(l *Leaf, word string) (ok bool) {
		o, err := ParseOrigin(word)
		l.Origin = o
		return err == nil
	}},
	number("entry", func(l *Leaf) *uint64 { return &l.Entry }),
	number("place", func(l *Leaf) *uint64 { return &l.Place }),
	{"client", func(b []byte, l *Leaf) []byte { return hex.AppendEncode(b, l.Client[:]) }, func(l *Leaf, word string) bool {
		return readHex(l.Client[:], word)
	}},
	number("number", func(l *Leaf) *uint64 { return &l.Number }),
	{"operation", func(b []byte, l *Leaf) []byte { return append(b, l.Op.String()...) }, func(l *Leaf, word string) bool {
		for l.Op = 0; l.Op.Valid() && l.Op.String() != word; l.Op++ {
		}
		return l.Op.Valid()
	}},
	{"address", func(b []byte, l *Leaf) []byte { return strconv.AppendUint(append(b, "0x"...), uint64(l.Address), 16) }, func(l *Leaf, word string) bool {
		digits, ok := strings.CutPrefix(word, "0x")
		n, err := strconv.ParseUint(digits, 16, 64)
		l.Address = message.Addr(n)
		return ok && err == nil
	}},
	number("size", func(l *Leaf) *uint64 { return &l.Size }),
	number("value", func(l *Leaf) *uint64 { return &l.Value }),
	{"data", func(b []byte, l *Leaf) []byte { return hex.AppendEncode(b, l.Data[:]) }, func(l *Leaf, word string) bool {
		return readHex(l.Data[:], word)
	}},
	{"answer", func(b []byte, l *Leaf) []byte { return append(b, l.Answer.String()...) }, func(l *Leaf, word string) (ok bool) {
		l.Answer, ok = message.ParseCode(word)
		return ok
	}},
	number("result", func(l *Leaf) *uint64 { return &l.Result }),
}

type leafField struct {
	name string
	text func(b []byte, l *Leaf) []byte
	read func(l *Leaf, word string) bool
}

func number(name string, of func(*Leaf) *uint64) leafField {
	return leafField{name, func(b []byte, l *Leaf) []byte { return strconv.AppendUint(b, *of(l), 10) }, func(l *Leaf, word string) bool {
		n, err := strconv.ParseUint(word, 10, 64)
		*of(l) = n
		return err == nil
	}}
}

func readHex(to []byte, word string) bool {
	if len(word) != 2*len(to) {
		return false
	}
	_, err := hex.Decode(to, []byte(word))
	return err == nil
}

// AppendText appends the leaf's text: a title and one line per field.
func (l *Leaf) AppendText(b []byte) []byte {
	b = append(b, leafTitle+"\n"...)
	for i := range leafFields {
		f := &leafFields[i]
		b = append(f.text(append(append(b, f.name...), ' '), l), '\n')
	}
	return b
}

// Hash returns the leaf hash.
func (l *Leaf) Hash() Hash { return HashOf(l.AppendText(nil)) }

// HashOf returns the leaf hash of a text.
func HashOf(text []byte) Hash { return tlog.RecordHash(text) }

// ParseLeaf is the inverse of AppendText, and accepts only canonical input (TRANSLOG1).
func ParseLeaf(text []byte) (*Leaf, error) {
	title, rest, _ := strings.Cut(string(text), "\n")
	if title != leafTitle {
		return nil, corrupt("the leaf starts with %s instead of %q; it may require a newer version of dmalloc", message.Quote(title), leafTitle)
	}
	l := new(Leaf)
	for i := range leafFields {
		f := &leafFields[i]
		var line string
		line, rest, _ = strings.Cut(rest, "\n")
		word, ok := strings.CutPrefix(line, f.name+" ")
		if !ok || !f.read(l, word) {
			return nil, corrupt("unexpected line %s in the leaf: expected the field %s", message.Quote(line), f.name)
		}
	}
	if string(l.AppendText(nil)) != string(text) {
		return nil, corrupt("the leaf is not in canonical form: a number has a sign or a leading zero, or there is trailing text")
	}
	return l, nil
}
