package coherence

import (
	"encoding/binary"
	"errors"

	"dmalloc/message"
)

// Kind is the type of a Message. The values are part of the wire format, so new ones must be appended.
type Kind uint8

// Messages to the home.
const (
	Have    Kind = iota + 1 // Data is the sender's table
	Want                    // requests the pages, or a prefix of them; the reply is Bytes, Zeros, Upgrade, AlreadyHeld or Lost
	Done                    // acknowledges the command for the pages at First; after Downgrade, Data has their contents
	Flush                   // save the pages in the log; with Write, also invalidate the sender's copies. Stamp is the request ID
	Discard                 // make the pages of a sparse mapping, or a prefix of them, blank again. Stamp is the request ID
)

// Messages to holders.
const (
	Survey      Kind = iota + 16 // reply with Have
	Begin                        // all members have reported, so the home accepts Want
	Give                         // send the pages to Node; keep a shared copy unless Write is set
	Drop                         // invalidate the copies
	Downgrade                    // downgrade the copies to shared, and send their contents to the home
	Bytes                        // the contents of the requested pages
	Upgrade                      // the shared copies are now exclusive
	AlreadyHeld                  // the requester already has the page
	Lost                         // the page is lost
	Revive                       // turn the spares into shared copies
	Forget                       // discard the spares
	Settled                      // all pages that were sent before Stamp have arrived
	Flushed                      // Flush is complete (Write: it skipped lost pages), or Discard is, up to the page First
	Wake                         // wake up to Pages programs that wait at offset Stamp; handled by the caller, in any epoch
	Ask                          // the caller's question about locks; Stamp is the request ID
	Answer                       // the answer to Ask, in Write
	Robust                       // programs keep robust mutexes in the memory
	Prefetch                     // a program of the receiver will write the page First
	Zeros                        // like Bytes, for blank pages
	Erase                        // discard the copies and the spares of any number of pages
	Datagram                     // Data is a message from one program to another; handled by the caller, in any epoch
)

// ForHome reports whether the Home handles messages of this kind.
func (k Kind) ForHome() bool { return k < Survey }

// ForLocks reports whether the caller handles messages of this kind, within their epoch.
func (k Kind) ForLocks() bool { return k >= Ask && k <= Prefetch }

// Takes reports whether messages of this kind revoke the programs' read or write access to pages.
func (k Kind) Takes() bool { return k == Give || k == Drop || k == Downgrade || k == Erase }

// MaxRun is the maximum number of pages that one message transfers.
const MaxRun = 256

// Message is a protocol message about the Pages pages that start at First. A node may send one to itself.
type Message struct {
	Kind         Kind
	Write        bool
	Node         message.NodeID
	Epoch, Stamp uint64
	First, Pages int
	Data         []byte
}

// Sender sends messages. Send must not retain Data, and must not deliver the message before it returns.
type Sender interface {
	Send(to message.NodeID, m Message)
}

// headerSize is the size of an encoded message without its Data: Kind (1 byte), Write (1), Node (2), Epoch (4), First (4),
// Pages (4) and Stamp (8).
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
	b = byteOrder.AppendUint64(b, m.Stamp)
	return append(b, m.Data...)
}

// Parse decodes b, which must hold exactly one message. The result's Data aliases b.
func Parse(b []byte) (Message, error) {
	if len(b) < headerSize || b[1] > 1 || byteOrder.Uint16(b[2:]) >= message.MaxNodes {
		return Message{}, errMalformed
	}
	return Message{
		Kind:  Kind(b[0]),
		Write: b[1] == 1,
		Node:  message.NodeID(byteOrder.Uint16(b[2:])),
		Epoch: uint64(byteOrder.Uint32(b[4:])),
		First: int(byteOrder.Uint32(b[8:])),
		Pages: int(byteOrder.Uint32(b[12:])),
		Stamp: byteOrder.Uint64(b[16:]),
		Data:  b[headerSize:],
	}, nil
}

// Runs calls f for each run of consecutive pages in [first, end) that have the same key. A run has at most MaxRun pages.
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
