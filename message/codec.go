package message

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"unicode/utf8"
)

// Version is the version of the wire format.
const Version = 1

// headerSize is the length of a message's fixed header: the version, the operation and the bitmap of present fields.
const headerSize = 6

// MaxMessage is an upper bound on the encoded size of a message, with every field at its largest. A block has four varints, and
// the final 512 bytes cover the header and all other fields.
const MaxMessage = MaxPartBytes + MaxText + MaxBlocks*4*binary.MaxVarintLen64 + MaxPath*binary.MaxVarintLen32 +
	MaxNameChecks*NameCheckSize + 512

// DataLimit returns the maximum length of the Data of a message with this operation, in the newest format.
func (o Op) DataLimit() int {
	if o == CHANGE || o == PREPARE || o == LOOK {
		return MaxPartBytes
	}
	if o == OK { // the reply to a catch-up read has up to MaxTxBytes of memory, with item headers and doubts
		return MaxTxBytes + MaxData
	}
	return MaxData
}

// FormatError reports why a message or a batch is malformed.
type FormatError struct{ Why string }

func (e *FormatError) Error() string { return "malformed message: " + e.Why }

func malformed(format string, args ...any) error { return &FormatError{fmt.Sprintf(format, args...)} }

// field is a bit in the bitmap of present fields. The order is that of section 2 of the package comment.
type field uint32

const (
	fFlags field = 1 << iota
	fClient
	fSeq
	fLow
	fSource
	fTarget
	fFinal
	fAddress
	fSize
	fValue
	fData
	fCompany
	fEpoch
	fTerm
	fIndex
	fTxn
	fBlocks
	fStatus
	fText
	fPath
	fToken
	fLength
	fKey
	fAttempt
	fAge
	fCaller
	fNameChecks

	fEnd // the first bit that belongs to no field
)

// wireNode returns the encoded form of a node ID, which is the ID plus 1. NoNode wraps around to 0, so that the field is omitted
// for a client.
func wireNode(n NodeID) uint64 { return uint64(n + 1) }

// Append appends the encoding of m to b. It rejects any message that Decode would reject.
func (m *Message) Append(b []byte) ([]byte, error) {
	b, _, err := m.append(b, true) // with the bytes of Data
	return b, err
}

// AppendAround is like Append, but omits the bytes of Data, which belong at offset at of the result. The caller can send them
// from their own buffer and avoid a copy.
func (m *Message) AppendAround(b []byte) (_ []byte, at int, err error) { return m.append(b, false) }

// append encodes m, with the bytes of Data only if withData is set. at is the offset in the result at which those bytes belong.
func (m *Message) append(b []byte, withData bool) (_ []byte, at int, err error) {
	if !m.Op.Valid() || !m.Status.Valid() {
		return b, 0, malformed("unknown operation %d or status %d", m.Op, m.Status)
	}
	if len(m.Data) > m.Op.DataLimit() || len(m.Text) > MaxText || len(m.Blocks) > MaxBlocks || len(m.Path) > MaxPath {
		return b, 0, malformed("a field exceeds its limit (%d bytes of data, %d bytes of text, %d blocks, %d hops)",
			len(m.Data), len(m.Text), len(m.Blocks), len(m.Path))
	}
	if !utf8.ValidString(m.Text) {
		return b, 0, malformed("text is not valid UTF-8")
	}
	if !m.idsInRange() {
		return b, 0, malformed("ID out of range: the highest company ID is %d, and the highest node ID is %d", MaxCompany, MaxNodes-1)
	}
	if !nameChecksInRange(m.NameChecks) {
		return b, 0, malformed("a message can have %d name checks, each with a serial or a name of 1 to %d bytes", MaxNameChecks, MaxNameLen)
	}

	// The header's bitmap is filled in at the end, when the present fields are known.
	b = append(b, Version, byte(m.Op), 0, 0, 0, 0)
	bitmapAt := len(b) - 4
	var present field
	// num appends a numeric field and marks it as present, unless it is 0.
	num := func(f field, v uint64) {
		if v != 0 {
			present |= f
			b = binary.AppendUvarint(b, v)
		}
	}

	num(fFlags, uint64(m.Flags))
	if m.Client != (ClientID{}) {
		present |= fClient
		b = append(b, m.Client[:]...)
	}
	num(fSeq, m.Seq)
	num(fLow, m.Low)
	num(fSource, wireNode(m.Source))
	num(fTarget, wireNode(m.Target))
	num(fFinal, wireNode(m.Final))
	num(fAddress, uint64(m.Address))
	num(fSize, m.Size)
	num(fValue, m.Value)

	if len(m.Data) > 0 {
		present |= fData
		b = binary.AppendUvarint(b, uint64(len(m.Data)))
		at = len(b)
		if withData {
			b = append(b, m.Data...)
		}
	}

	num(fCompany, uint64(m.Company))
	num(fEpoch, m.Epoch)
	num(fTerm, m.Term)
	num(fIndex, m.Index)
	if !m.Txn.IsZero() {
		present |= fTxn
		b = append(b, m.Txn.Client[:]...)
		b = binary.AppendUvarint(b, m.Txn.Seq)
	}

	if len(m.Blocks) > 0 {
		present |= fBlocks
		b = binary.AppendUvarint(b, uint64(len(m.Blocks)))
		for i := range m.Blocks {
			k := &m.Blocks[i]
			b = binary.AppendUvarint(b, uint64(k.Address))
			b = binary.AppendUvarint(b, k.Size)
			b = binary.AppendUvarint(b, uint64(k.Company))
			b = binary.AppendUvarint(b, uint64(k.Behind))
		}
	}

	num(fStatus, uint64(m.Status))
	if len(m.Text) > 0 {
		present |= fText
		b = binary.AppendUvarint(b, uint64(len(m.Text)))
		b = append(b, m.Text...)
	}
	if len(m.Path) > 0 {
		present |= fPath
		b = binary.AppendUvarint(b, uint64(len(m.Path)))
		for _, n := range m.Path {
			b = binary.AppendUvarint(b, uint64(n))
		}
	}

	num(fToken, m.Token)
	num(fLength, m.Length)
	num(fKey, m.Attempt.Key)
	num(fAttempt, uint64(m.Attempt.ID))
	num(fAge, uint64(m.Attempt.Age))
	num(fCaller, uint64(m.Caller))
	if len(m.NameChecks) > 0 {
		present |= fNameChecks
		b = appendNameChecks(b, m.NameChecks)
	}

	binary.LittleEndian.PutUint32(b[bitmapAt:], uint32(present))
	return b, at, nil
}

// idsInRange reports whether Decode accepts the message's node and company IDs. An owner stops if it cannot decode a log entry,
// so Append must never produce such a message.
func (m *Message) idsInRange() bool {
	highestNode := max(wireNode(m.Source), wireNode(m.Target), wireNode(m.Final))
	ok := m.Company <= MaxCompany && highestNode <= MaxNodes
	for i := range m.Blocks {
		ok = ok && m.Blocks[i].Company <= MaxCompany
	}
	for _, hop := range m.Path {
		ok = ok && hop < MaxNodes
	}
	return ok
}

// Decode decodes b, which must be exactly one message. The message's Data aliases b.
func Decode(b []byte) (*Message, error) {
	m := new(Message)
	if err := DecodeTo(m, b); err != nil {
		return nil, err
	}
	return m, nil
}

// DecodeTo is like Decode, but decodes into m. After an error, the content of m is undefined.
func DecodeTo(m *Message, b []byte) error { return m.decode(b) }

// HasData reports whether the message encoded in b has Data, and so would alias b once it is decoded.
func HasData(b []byte) bool {
	return len(b) >= headerSize && field(binary.LittleEndian.Uint32(b[2:]))&fData != 0 // the bitmap follows the version and the op
}

// decode reads the fields in the order in which append writes them. It rejects every encoding but the one that append produces
// (MESSAGE1).
func (m *Message) decode(b []byte) error {
	if len(b) < headerSize {
		return malformed("too short (%d bytes)", len(b))
	}
	if b[0] != Version {
		return malformed("protocol version %d is not supported; this version of dmalloc uses %d", b[0], Version)
	}

	*m = Message{Op: Op(b[1]), Source: NoNode, Target: NoNode, Final: NoNode}
	if !m.Op.Valid() {
		return malformed("unknown operation %d", b[1])
	}
	present := field(binary.LittleEndian.Uint32(b[2:]))
	if present >= fEnd {
		return malformed("unknown fields %#x", uint32(present))
	}

	r := reader{b: b[headerSize:]} // it keeps the first error, so the code below checks only at the end
	// num reads a numeric field. It returns 0 for one that is absent.
	num := func(f field, limit uint64, name string) uint64 {
		if present&f == 0 {
			return 0
		}
		v := r.uvarint()
		if v == 0 {
			r.fail("field %s is present but zero", name)
		}
		if v > limit {
			r.fail("field %s is %d, but the limit is %d", name, v, limit)
		}
		return v
	}

	m.Flags = Flags(num(fFlags, math.MaxUint8, "flags"))
	if present&fClient != 0 {
		copy(m.Client[:], r.take(len(m.Client)))
		if m.Client == (ClientID{}) {
			r.fail("field client is present but zero")
		}
	}
	m.Seq = num(fSeq, math.MaxUint64, "seq")
	m.Low = num(fLow, math.MaxUint64, "low")
	// Subtracting 1 undoes wireNode: an absent field becomes NoNode.
	m.Source = NodeID(num(fSource, MaxNodes, "source")) - 1
	m.Target = NodeID(num(fTarget, MaxNodes, "target")) - 1
	m.Final = NodeID(num(fFinal, MaxNodes, "final")) - 1
	m.Address = Addr(num(fAddress, math.MaxUint64, "address"))
	m.Size = num(fSize, math.MaxUint64, "size")
	m.Value = num(fValue, math.MaxUint64, "value")

	if present&fData != 0 {
		m.Data = r.take(r.length(uint64(m.Op.DataLimit()), "data"))
	}
	m.Company = CompanyID(num(fCompany, MaxCompany, "company"))
	m.Epoch = num(fEpoch, math.MaxUint64, "epoch")
	m.Term = num(fTerm, math.MaxUint64, "term")
	m.Index = num(fIndex, math.MaxUint64, "index")
	if present&fTxn != 0 {
		copy(m.Txn.Client[:], r.take(len(m.Txn.Client)))
		m.Txn.Seq = r.uvarint()
		if m.Txn.IsZero() {
			r.fail("field txn is present but zero")
		}
	}

	if present&fBlocks != 0 {
		n := r.length(MaxBlocks, "blocks")
		if n*4 > len(r.b) { // check the count before allocating; a block has four varints
			r.fail("%d blocks cannot fit in the remaining %d bytes", n, len(r.b))
			n = 0
		}
		m.Blocks = make([]Block, n)
		for i := range m.Blocks {
			k := &m.Blocks[i]
			k.Address = Addr(r.uvarint())
			k.Size = r.uvarint()
			company := r.uvarint()
			if company > MaxCompany {
				r.fail("company ID %d exceeds the limit of %d", company, MaxCompany)
			}
			k.Company = CompanyID(company)
			k.Behind = Addr(r.uvarint())
		}
	}

	m.Status = Code(num(fStatus, uint64(codeEnd-1), "status"))
	if present&fText != 0 {
		text := r.take(r.length(MaxText, "text"))
		if !utf8.Valid(text) {
			r.fail("text is not valid UTF-8")
		}
		m.Text = string(text)
	}

	if present&fPath != 0 {
		n := r.length(MaxPath, "path")
		if n > len(r.b) {
			r.fail("%d hops cannot fit in the remaining %d bytes", n, len(r.b))
			n = 0
		}
		m.Path = make([]NodeID, n)
		for i := range m.Path {
			hop := r.uvarint()
			if hop >= MaxNodes {
				r.fail("hop %d is not a valid node ID", hop)
			}
			m.Path[i] = NodeID(hop)
		}
	}

	m.Token = num(fToken, math.MaxUint64, "token")
	m.Length = num(fLength, math.MaxUint64, "length")
	if present >= fKey { // one comparison skips the newer fields, which most messages lack
		m.Attempt.Key = num(fKey, math.MaxUint64, "key")
		m.Attempt.ID = uint32(num(fAttempt, math.MaxUint32, "attempt"))
		m.Attempt.Age = uint32(num(fAge, math.MaxUint32, "age"))
		m.Caller = Caller(num(fCaller, math.MaxUint64, "caller"))
	}
	if present&fNameChecks != 0 {
		m.NameChecks = r.nameChecks()
	}

	if r.err == nil && len(r.b) > 0 {
		r.fail("%d unexpected bytes after the message", len(r.b))
	}
	return r.err
}

// reader consumes fields from a slice. It records the first error, and returns zero values after it.
type reader struct {
	b   []byte
	err error
}

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = malformed(format, args...)
	}
}

// uvarint reads a varint, which must be minimally encoded.
func (r *reader) uvarint() uint64 {
	if r.err != nil {
		return 0
	}
	if len(r.b) > 0 && r.b[0] < 0x80 { // fast path for a single byte
		v := uint64(r.b[0])
		r.b = r.b[1:]
		return v
	}
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.fail("truncated or overlong varint")
		return 0
	}
	if n != uvarintLen(v) {
		r.fail("varint is not minimally encoded")
		return 0
	}
	r.b = r.b[n:]
	return v
}

// uvarintLen returns the length of the minimal varint encoding of v, which has 7 bits in each byte.
func uvarintLen(v uint64) int { return max(1, (bits.Len64(v)+6)/7) }

// length reads a length prefix, which must be between 1 and limit.
func (r *reader) length(limit uint64, name string) int {
	n := r.uvarint()
	if r.err != nil {
		return 0
	}
	if n == 0 || n > limit {
		r.fail("length of %s is %d, but must be between 1 and %d", name, n, limit)
		return 0
	}
	return int(n)
}

// take returns the next n bytes without copying them.
func (r *reader) take(n int) []byte {
	if r.err != nil {
		return nil
	}
	if n > len(r.b) {
		r.fail("expected %d bytes, but only %d remain", n, len(r.b))
		return nil
	}
	p := r.b[:n:n]
	r.b = r.b[n:]
	return p
}
