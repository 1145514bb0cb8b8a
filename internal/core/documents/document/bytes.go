package document

import (
	"encoding/binary"
	"math/bits"

	"dmalloc/message"
)

// This file has the binary encoding that stored documents and edits share. A text is encoded as a length byte and its bytes. An
// entry is encoded as follows, so it can be located and copied without decoding it:
//
//	1 byte   length of the ID
//	1 byte   length of the sig
//	varint   length of the body
//	         the ID, the sig and the body

func appendText(b []byte, s string) []byte {
	b = append(b, byte(len(s)))
	return append(b, s...)
}

func appendEntry(b []byte, e *Entry) []byte {
	b = append(b, byte(len(e.ID)), byte(len(e.Sig)))
	b = binary.AppendUvarint(b, uint64(len(e.Body)))
	b = append(b, e.ID...)
	b = append(b, e.Sig...)
	return append(b, e.Body...)
}

// parser decodes binary fields. After an error it sets failed and returns zero values.
type parser struct {
	b      []byte // the input
	at     int    // the offset of the next byte in b
	text   string // b as a string, from which decoded strings are sliced; if empty, each one is copied
	failed bool
}

func (p *parser) fail() {
	p.failed = true
	p.at = len(p.b)
}

func (p *parser) take(n int) []byte {
	if n < 0 || n > len(p.b)-p.at {
		p.fail()
		return nil
	}
	p.at += n
	return p.b[p.at-n : p.at : p.at]
}

func (p *parser) byte() byte {
	if p.at == len(p.b) {
		p.fail()
		return 0
	}
	p.at++
	return p.b[p.at-1]
}

// num decodes a varint, which must be in its shortest form.
func (p *parser) num() uint64 {
	v, n := binary.Uvarint(p.b[p.at:])
	shortest := max(1, (bits.Len64(v)+6)/7) // each byte has 7 bits of the number
	if n <= 0 || n != shortest {
		p.fail()
		return 0
	}
	p.at += n
	return v
}

// count decodes a number that must not exceed limit.
func (p *parser) count(limit int) int {
	v := p.num()
	if v > uint64(limit) {
		p.fail()
		return 0
	}
	return int(v)
}

func (p *parser) string(n int) string {
	from := p.at
	b := p.take(n)
	if p.text != "" && b != nil {
		return p.text[from:p.at]
	}
	return string(b)
}

// id decodes a text of at most MaxID bytes: an ID, a sig or a link.
func (p *parser) id() string {
	n := int(p.byte())
	if n > MaxID {
		p.fail()
		return ""
	}
	return p.string(n)
}

// spans skips n entries and returns the offset at which each ends, relative to the start of the first.
func (p *parser) spans(n int) (ends []uint32) {
	ends = make([]uint32, n)
	b := p.b[p.at:]
	at := 0
	for i := range ends {
		if at+3 > len(b) { // the three lengths take at least 3 bytes
			p.fail()
			return nil
		}

		// Decode the lengths as entry does. Only a long body needs the varint decoder.
		idLen := int(b[at])
		sigLen := int(b[at+1])
		bodyLen := int(b[at+2])
		headerEnd := at + 3
		if bodyLen >= 0x80 { // the varint has more than one byte
			q := parser{b: b, at: at + 2}
			bodyLen = q.count(message.MaxData)
			headerEnd = q.at
			p.failed = p.failed || q.failed
		}

		at = headerEnd + idLen + sigLen + bodyLen
		if idLen == 0 || idLen > MaxID || sigLen > MaxID || at > len(b) {
			p.fail()
			return nil
		}
		ends[i] = uint32(at)
	}
	p.at += at
	return ends
}

// entry decodes an entry. Its body aliases the input.
func (p *parser) entry() (e Entry) {
	idLen := int(p.byte())
	sigLen := int(p.byte())
	bodyLen := p.count(message.MaxData)
	if idLen == 0 || idLen > MaxID || sigLen > MaxID {
		p.fail()
		return Entry{}
	}
	e.ID = p.string(idLen)
	e.Sig = p.string(sigLen)
	if bodyLen > 0 {
		e.Body = p.take(bodyLen)
	}
	return e
}

// idOf and sigOf return fields of an encoded entry.
func idOf(entry []byte) []byte {
	from := entryHeaderLen(entry)
	return entry[from : from+int(entry[0])]
}

func sigOf(entry []byte) []byte {
	from := entryHeaderLen(entry) + int(entry[0])
	return entry[from : from+int(entry[1])]
}

// entryHeaderLen returns the size of an encoded entry's length fields.
func entryHeaderLen(entry []byte) int {
	n := 3                   // two length bytes, and the first byte of the varint
	for entry[n-1] >= 0x80 { // the varint of the body's length continues
		n++
	}
	return n
}
