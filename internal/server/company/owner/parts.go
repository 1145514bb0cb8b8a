package owner

import (
	"encoding/binary"
	"fmt"

	pb "github.com/lni/dragonboat/v4/raftpb"
)

const (
	minZeroCopyBytes = 16 << 10 // commands of at least this size are sent without a copy; they are immutable

	// These constants mirror Dragonboat's wire format. pb.MessageBatch and pb.Message use protocol buffers, where the key of a
	// length-delimited field is its number<<3 | 2. pb.Entry uses the Colfer format.
	requestsKey = 1<<3 | 2  // MessageBatch.Requests
	entriesKey  = 11<<3 | 2 // Message.Entries
	commandKey  = 7         // Entry.Cmd, the last field of an entry
	entryEnd    = 0x7f      // the byte that ends an entry
)

// encodeParts encodes a batch as a list of slices, whose concatenation Unmarshal decodes like the result of Marshal. It avoids
// copying large commands: each becomes a slice of its own that aliases the entry. Every entry goes to every follower, so the
// copies would be most of the cost of sending.
func encodeParts(b *pb.MessageBatch) ([][]byte, error) {
	anyLarge := false
	for i := range b.Requests {
		anyLarge = anyLarge || hasLargeCommand(&b.Requests[i])
	}
	if !anyLarge {
		payload, err := b.Marshal()
		return [][]byte{payload}, err
	}

	w := partsWriter{}
	for i := range b.Requests {
		if err := w.message(&b.Requests[i]); err != nil {
			return nil, fmt.Errorf("message %d: %w", i, err)
		}
	}
	// The batch's other fields follow its messages.
	rest := *b
	rest.Requests = nil
	if err := w.marshal(&rest); err != nil {
		return nil, err
	}
	return append(w.parts, w.b), nil
}

func hasLargeCommand(m *pb.Message) bool {
	for i := range m.Entries {
		if len(m.Entries[i].Cmd) >= minZeroCopyBytes {
			return true
		}
	}
	return false
}

// partsWriter builds the result of encodeParts. parts holds the finished slices, and b is the current one.
type partsWriter struct {
	parts [][]byte
	b     []byte
}

// marshaler is the part of Raft's generated types that partsWriter uses.
type marshaler interface {
	Size() int
	MarshalTo([]byte) (int, error)
}

// marshal appends the encoding of m to the current slice.
func (w *partsWriter) marshal(m marshaler) error {
	n := m.Size()
	at := len(w.b)
	w.b = append(w.b, make([]byte, n)...)
	n, err := m.MarshalTo(w.b[at:])
	w.b = w.b[:at+n]
	return err
}

// head appends the tag and the length of a field.
func (w *partsWriter) head(key byte, size int) {
	w.b = append(w.b, key)
	w.b = binary.AppendUvarint(w.b, uint64(size))
}

// message encodes m with its entries after the other fields. The decoder accepts fields in any order.
func (w *partsWriter) message(m *pb.Message) error {
	w.head(requestsKey, m.Size())
	rest := *m
	rest.Entries = nil
	if err := w.marshal(&rest); err != nil {
		return err
	}

	for i := range m.Entries {
		e := &m.Entries[i]
		w.head(entriesKey, e.Size())
		if len(e.Cmd) < minZeroCopyBytes {
			if err := w.marshal(e); err != nil {
				return err
			}
			continue
		}

		// Encode the entry without its command, and add the command as a part of its own.
		without := *e
		without.Cmd = nil
		if err := w.marshal(&without); err != nil {
			return err
		}
		w.b = w.b[:len(w.b)-1] // remove entryEnd, which must follow the command
		w.head(commandKey, len(e.Cmd))
		w.parts = append(w.parts, w.b, e.Cmd)
		w.b = []byte{entryEnd}
	}
	return nil
}
