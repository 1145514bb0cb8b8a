package keyupdate

import (
	"encoding/binary"
	"math"
	"math/bits"
	"strconv"

	"dmalloc/message"
)

// maxCounter is the size of the longest counter: the head of a CBOR string, a sign and 19 digits.
const maxCounter = 21

// The major types of CBOR (RFC 8949), and the lowest argument that does not fit into an item's first byte. That byte has the major type
// in its high 3 bits. Its low 5 bits are the argument itself if that is below 24; 24 to 27 say that it follows in 1, 2, 4 or 8 bytes.
// The argument of a negative integer n is ^n, and that of a text is its length.
const (
	cborUnsigned = 0 << 5
	cborNegative = 1 << 5
	cborText     = 3 << 5
	cborLong     = 24
)

// Add adds delta to a stored value, and returns the sum both as it is stored and as a number: KEYUPDATE2. form says how the table
// stores integers: as decimal digits, as those digits in a CBOR text, or as a CBOR integer.
func Add(form message.CounterForm, stored []byte, exists bool, delta int64) (value []byte, sum int64, err error) {
	var n int64
	if exists {
		// Encoding the number again rejects every other spelling, such as +1, 007 or trailing bytes.
		n = decode(form, stored)
		canonical := encode(make([]byte, 0, maxCounter), form, n)
		if string(canonical) != string(stored) {
			return nil, 0, message.Errorf(message.InvalidArgument, "the value is not a 64-bit integer; nothing was changed; put an integer first, or remove the key")
		}
	}

	overflows := delta > 0 && n > math.MaxInt64-delta
	underflows := delta < 0 && n < math.MinInt64-delta
	if overflows || underflows {
		return nil, 0, message.Errorf(message.OutOfBounds, "adding %d to %d overflows a 64-bit integer; nothing was changed", delta, n)
	}

	sum = n + delta
	return encode(make([]byte, 0, maxCounter), form, sum), sum, nil
}

// decode is the inverse of encode. Its result for other input is arbitrary, and it ignores errors, because Add detects such input by
// encoding the result again.
func decode(form message.CounterForm, b []byte) (n int64) {
	switch {
	case len(b) == 0 || len(b) > maxCounter:
	case form == message.CounterBytes:
		n, _ = strconv.ParseInt(string(b), 10, 64)
	case form == message.CounterText:
		n, _ = strconv.ParseInt(string(b[1:]), 10, 64) // the digits follow the one byte of the CBOR head
	default: // a CBOR integer
		if len(b) == 1 { // a small argument is in the first byte, and a larger one follows it
			n = int64(b[0] &^ cborNegative)
		}
		for _, next := range b[1:] {
			n = n<<8 | int64(next)
		}
		if b[0]&cborNegative != 0 {
			n = ^n
		}
	}
	return n
}

// encode appends what a put of n stores: decimal digits, either bare or as a CBOR text, or a CBOR integer in its shortest form.
func encode(b []byte, form message.CounterForm, n int64) []byte {
	switch form {
	case message.CounterBytes:
		return strconv.AppendInt(b, n, 10)
	case message.CounterText:
		digits := strconv.FormatInt(n, 10)
		b = append(b, cborText|byte(len(digits)))
		return append(b, digits...)
	}

	major := byte(cborUnsigned)
	if n < 0 {
		major, n = cborNegative, ^n
	}
	if n < cborLong {
		return append(b, major|byte(n))
	}

	widthLog2 := bits.Len(uint(bits.Len64(uint64(n))-1) / 8)
	width := 1 << widthLog2 // the argument has 1, 2, 4 or 8 bytes
	var word [8]byte
	binary.BigEndian.PutUint64(word[:], uint64(n))
	b = append(b, major|byte(cborLong+widthLog2))
	return append(b, word[8-width:]...)
}
