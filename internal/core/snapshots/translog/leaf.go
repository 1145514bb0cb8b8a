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
	Value   uint64       // the request's value
	Data    Hash         // SHA-256 of the request's data
	Answer  message.Code // the reply's status
	Result  uint64       // the reply's value
}

const leafTitle = "dmalloc leaf 1"

// leafField is one line of a leaf's text: a name, a space and a word.
type leafField struct {
	name string
	text func(b []byte, l *Leaf) []byte  // appends the word
	read func(l *Leaf, word string) bool // parses the word, and reports whether it was valid
}

// leafFields defines the lines of a leaf after its title, in order.
var leafFields = [...]leafField{
	{
		name: "origin",
		text: func(b []byte, l *Leaf) []byte { return append(b, l.Origin.String()...) },
		read: func(l *Leaf, word string) (ok bool) {
			o, err := ParseOrigin(word)
			l.Origin = o
			return err == nil
		},
	},
	number("entry", func(l *Leaf) *uint64 { return &l.Entry }),
	number("place", func(l *Leaf) *uint64 { return &l.Place }),
	{
		name: "client",
		text: func(b []byte, l *Leaf) []byte { return hex.AppendEncode(b, l.Client[:]) },
		read: func(l *Leaf, word string) bool { return readHex(l.Client[:], word) },
	},
	number("number", func(l *Leaf) *uint64 { return &l.Number }),
	{
		name: "operation",
		text: func(b []byte, l *Leaf) []byte { return append(b, l.Op.String()...) },
		read: func(l *Leaf, word string) bool {
			l.Op = 0 // try each operation until one has this name
			for l.Op.Valid() && l.Op.String() != word {
				l.Op++
			}
			return l.Op.Valid()
		},
	},
	{
		name: "address",
		text: func(b []byte, l *Leaf) []byte {
			b = append(b, "0x"...)
			return strconv.AppendUint(b, uint64(l.Address), 16)
		},
		read: func(l *Leaf, word string) bool {
			digits, ok := strings.CutPrefix(word, "0x")
			n, err := strconv.ParseUint(digits, 16, 64)
			l.Address = message.Addr(n)
			return ok && err == nil
		},
	},
	number("size", func(l *Leaf) *uint64 { return &l.Size }),
	number("value", func(l *Leaf) *uint64 { return &l.Value }),
	{
		name: "data",
		text: func(b []byte, l *Leaf) []byte { return hex.AppendEncode(b, l.Data[:]) },
		read: func(l *Leaf, word string) bool { return readHex(l.Data[:], word) },
	},
	{
		name: "answer",
		text: func(b []byte, l *Leaf) []byte { return append(b, l.Answer.String()...) },
		read: func(l *Leaf, word string) (ok bool) {
			l.Answer, ok = message.ParseCode(word)
			return ok
		},
	},
	number("result", func(l *Leaf) *uint64 { return &l.Result }),
}

// number defines a field that is written in decimal. of returns its place in a leaf.
func number(name string, of func(*Leaf) *uint64) leafField {
	return leafField{
		name: name,
		text: func(b []byte, l *Leaf) []byte { return strconv.AppendUint(b, *of(l), 10) },
		read: func(l *Leaf, word string) bool {
			n, err := strconv.ParseUint(word, 10, 64)
			*of(l) = n
			return err == nil
		},
	}
}

// readHex decodes word into to, and reports whether it is hexadecimal and has exactly that size.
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
		b = append(b, f.name...)
		b = append(b, ' ')
		b = f.text(b, l)
		b = append(b, '\n')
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
