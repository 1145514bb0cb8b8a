package message

import (
	"encoding/binary"
	"math"
)

const (
	MaxBatch    = 4 << 20 // bytes of a Raft entry with several messages, well below Dragonboat's in-memory log limit
	MaxMessages = 8192    // messages in a Raft entry
)

const (
	// versionWithFormat is the version of a batch that records its cluster format.
	versionWithFormat = 2
	// versionWithTime is the version of a batch that also records the proposer's wall clock. A batch with neither has Version, 1.
	versionWithTime = 3
	// versionWithWeight is the version of a batch that also records a weight above 1. Its time may be 0.
	versionWithWeight = 4
	maxFormat         = math.MaxUint16 // the largest cluster format that a batch may record

	// Stored logs have batches of every format, and each format has only the headers that existed at its time.
	firstRecordedFormat = 6
	firstWeightedFormat = 9
)

// Batch is the payload of one Raft entry: messages that were queued at the same time, in order of arrival.
type Batch struct {
	Origin   uint64 // a random ID of the proposer's instance
	Number   uint64 // the sequence number of the batch within that instance, from 1
	Term     uint64 // the term in which the proposer believed itself to be the leader
	Node     NodeID // the proposer
	Elapsed  uint64 // milliseconds since the same leader's previous batch
	Messages []*Message
	// Format is the cluster format that the proposer knew. It selects the rules by which the entry is applied, so that an
	// entry has the same result whenever it is replayed. Formats up to 5 are not recorded and decode as 0.
	Format int
	// Now is the proposer's wall clock in Unix milliseconds. It is 0 unless a message has a TTL or a key may be overdue, and
	// is recorded only together with Format.
	Now uint64
	// Weight is the factor by which the company's limits are multiplied for this entry, at most MaxWeight, because the company
	// takes the data of others. It is recorded only from format 9 on and above 1, and otherwise decodes as 0.
	Weight int
}

// AppendHead appends the batch's header to buf. The caller must then call AppendMessage count times.
func (b *Batch) AppendHead(buf []byte, count int) []byte {
	switch {
	case b.Format < firstRecordedFormat:
		buf = append(buf, Version)
	case b.Format >= firstWeightedFormat && b.Weight > 1:
		buf = append(buf, versionWithWeight)
		buf = binary.AppendUvarint(buf, uint64(b.Format))
		buf = binary.AppendUvarint(buf, b.Now)
		buf = binary.AppendUvarint(buf, uint64(b.Weight))
	case b.Now == 0:
		buf = append(buf, versionWithFormat)
		buf = binary.AppendUvarint(buf, uint64(b.Format))
	default:
		buf = append(buf, versionWithTime)
		buf = binary.AppendUvarint(buf, uint64(b.Format))
		buf = binary.AppendUvarint(buf, b.Now)
	}
	for _, v := range []uint64{b.Origin, b.Number, b.Term, wireNode(b.Node), b.Elapsed, uint64(count)} {
		buf = binary.AppendUvarint(buf, v)
	}
	return buf
}

// typicalOverhead is the approximate encoded size of a message without its data.
const typicalOverhead = 64

// AppendMessage appends one length-prefixed message of a batch to buf. It reserves space for the prefix from an estimate of the
// length, and shifts the encoded message if the prefix turns out longer or shorter.
func AppendMessage(buf []byte, m *Message) ([]byte, error) {
	at := len(buf)
	prefixLen := uvarintLen(uint64(len(m.Data) + typicalOverhead))
	var length [binary.MaxVarintLen64]byte
	buf, err := m.Append(append(buf, length[:prefixLen]...))
	if err != nil {
		return buf[:at], err
	}

	// Now the length is known. If its varint does not have the reserved size, grow or shrink buf, and move the message.
	n := binary.PutUvarint(length[:], uint64(len(buf)-at-prefixLen))
	if n > prefixLen {
		buf = append(buf, length[:n-prefixLen]...)
	}
	if n != prefixLen {
		end := len(buf)
		copy(buf[at+n:], buf[at+prefixLen:])
		buf = buf[:end-max(0, prefixLen-n)]
	}
	copy(buf[at:], length[:n])
	return buf, nil
}

// Append appends the encoding of the whole batch to buf.
func (b *Batch) Append(buf []byte) ([]byte, error) {
	buf = b.AppendHead(buf, len(b.Messages))
	for _, m := range b.Messages {
		var err error
		buf, err = AppendMessage(buf, m)
		if err != nil {
			return nil, err
		}
	}
	return buf, nil
}

// DecodeBatch decodes b, which must be exactly one batch. The Data of its messages aliases b.
func DecodeBatch(b []byte) (*Batch, error) { return new(BatchReader).Read(b) }

// BatchReader decodes successive batches into the same memory. The zero value is ready to use.
type BatchReader struct {
	batch    Batch
	messages []Message
}

// maxRetainedMessages is the largest buffer, in messages, that a BatchReader retains between batches.
const maxRetainedMessages = 1024

// Read is like DecodeBatch, but the result is valid only until the next call of Read or Done.
func (d *BatchReader) Read(b []byte) (*Batch, error) {
	d.Done()
	if len(b) == 0 || b[0] < Version || b[0] > versionWithWeight {
		return nil, malformed("unsupported batch version: expected %d to %d", Version, versionWithWeight)
	}

	r := reader{b: b[1:]}
	var format, now, weight uint64
	if b[0] >= versionWithFormat {
		format = r.uvarint()
		if format < firstRecordedFormat || format > maxFormat {
			r.fail("invalid batch: version %d does not allow cluster format %d", b[0], format)
		}
	}
	if b[0] >= versionWithTime {
		now = r.uvarint()
		missing := now == 0 && b[0] == versionWithTime
		if missing || now > LastDeadline { // the latest time that a company can store
			r.fail("invalid batch: time %d is out of range", now)
		}
	}
	if b[0] == versionWithWeight {
		weight = r.uvarint()
		if format < firstWeightedFormat || weight < 2 || weight > MaxWeight {
			r.fail("invalid batch: cluster format %d does not allow weight %d", format, weight)
		}
	}

	d.batch = Batch{Format: int(format), Now: now, Messages: d.batch.Messages[:0]} // reuses the slice of the previous batch
	d.batch.Weight = int(weight)
	d.batch.Origin = r.uvarint()
	d.batch.Number = r.uvarint()
	d.batch.Term = r.uvarint()
	node := r.uvarint()
	if node > MaxNodes {
		r.fail("node ID %d exceeds the limit of %d", node, MaxNodes)
	}
	d.batch.Node = NodeID(node) - 1 // the inverse of wireNode
	d.batch.Elapsed = r.uvarint()
	if d.batch.Elapsed > math.MaxUint32 {
		r.fail("elapsed time of %d ms is out of range", d.batch.Elapsed)
	}

	// Check the count against the remaining bytes, so that a corrupt count cannot cause a large allocation.
	const minEncoded = 1 + headerSize // an empty message with its length prefix
	count := r.uvarint()
	if count > MaxMessages || count*minEncoded > uint64(len(r.b)) {
		r.fail("invalid message count: %d messages in %d bytes", count, len(r.b))
	}
	if r.err != nil {
		return nil, r.err
	}

	d.resize(int(count))
	for i := range d.messages {
		encoded := r.take(r.length(MaxMessage, "message"))
		if r.err != nil {
			return nil, r.err
		}
		if err := d.messages[i].decode(encoded); err != nil {
			return nil, err
		}
	}
	if len(r.b) > 0 {
		return nil, malformed("%d unexpected bytes after the batch", len(r.b))
	}
	return &d.batch, nil
}

// resize gives the batch count messages. It allocates only if the reader's buffer is too small.
func (d *BatchReader) resize(count int) {
	if count > cap(d.messages) {
		d.messages = make([]Message, count)
		d.batch.Messages = make([]*Message, 0, count)
	}
	d.messages = d.messages[:count]
	for i := range d.messages {
		d.batch.Messages = append(d.batch.Messages, &d.messages[i])
	}
}

// Done releases the last batch, and with it the references to the bytes that it was decoded from.
func (d *BatchReader) Done() {
	if cap(d.messages) > maxRetainedMessages { // do not keep the buffer of an unusually large batch
		*d = BatchReader{}
		return
	}
	clear(d.messages)
	d.messages = d.messages[:0]
}
