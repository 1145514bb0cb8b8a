package grant

import (
	"encoding/binary"
	"errors"

	"dmalloc/message"
)

// Kind is what a message asks or tells. Numbers cross the wire: append only.
type Kind uint8

// To the home.
const (
	Have  Kind = iota + 1 // Data is the sender's table
	Want                  // the pages, or the first of them; one of Bytes, Upgrade, Again and Lost answers
	Done                  // with what was asked for the pages from First on; after Show, Data has their bytes
	Flush                 // bring the pages to the log; with Write also take the sender's copies. Stamp names the request
)

// To holders.
const (
	Survey  Kind = iota + 16 // send Have
	Begin                    // all have reported
	Give                     // send the pages to Node; without Write keep a copy
	Drop                     // the copies
	Show                     // stop writing, and send the bytes to the home
	Bytes                    // the pages that were wanted
	Upgrade                  // the copies may be written
	Again                    // the sender of Want has the page already
	Lost                     // the page is
	Revive                   // the spares are valid copies
	Forget                   // the spares
	Settled                  // all that was given before Stamp has arrived
	Flushed                  // Flush is done; with Write, but for lost pages
	Wake                     // up to Pages programs that wait at the offset Stamp; it is for the caller, in any epoch
)

// ForHome says whether the Home handles the kind.
func (k Kind) ForHome() bool { return k < Survey }

// Takes says whether the kind takes pages, or the right to write them, from programs.
func (k Kind) Takes() bool { return k == Give || k == Drop || k == Show }

// MaxRun is how many pages change hands in one message.
const MaxRun = 256

// Message goes from one node to another, or to itself.
type Message struct {
	Kind         Kind
	Write        bool
	Node         message.NodeID
	Epoch, Stamp uint64
	First, Pages int
	Data         []byte
}

// Sender takes messages. It keeps nothing of Data, and delivers nothing before it has returned.
type Sender interface {
	Send(to message.NodeID, m Message)
}

const headerSize = 24

var (
	byteOrder    = binary.LittleEndian
	errMalformed = errors.New("malformed page message")
)

// Append encodes the message.
func (m *Message) Append(b []byte) []byte {
	b = append(b, byte(m.Kind), 0)
	if m.Write {
		b[len(b)-1] = 1
	}
	b = byteOrder.AppendUint16(b, uint16(m.Node))
	b = byteOrder.AppendUint32(b, uint32(m.Epoch))
	b = byteOrder.AppendUint32(b, uint32(m.First))
	b = byteOrder.AppendUint32(b, uint32(m.Pages))
	return append(byteOrder.AppendUint64(b, m.Stamp), m.Data...)
}

// Parse decodes a message that fills b. Its Data is a part of b.
func Parse(b []byte) (Message, error) {
	if len(b) < headerSize || b[1] > 1 || byteOrder.Uint16(b[2:]) >= message.MaxNodes {
		return Message{}, errMalformed
	}
	return Message{Kind: Kind(b[0]), Write: b[1] == 1, Node: message.NodeID(byteOrder.Uint16(b[2:])), Epoch: uint64(byteOrder.Uint32(b[4:])),
		First: int(byteOrder.Uint32(b[8:])), Pages: int(byteOrder.Uint32(b[12:])), Stamp: byteOrder.Uint64(b[16:]), Data: b[headerSize:]}, nil
}

// Runs calls f for each run of pages from first to before end that have the same key. A run has at most MaxRun pages.
func Runs[K comparable](first, end int, key func(page int) K, f func(first, n int, k K)) {
	for first < end {
		k, n := key(first), 1
		for first+n < end && n < MaxRun && key(first+n) == k {
			n++
		}
		f(first, n, k)
		first += n
	}
}
