package message

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"
)

// SerialsFormat is the first data format whose companies check serials. In an older cluster, allocations have no handles.
const SerialsFormat = 10

// Handle identifies one allocation for good. An address does not: after a free, the next allocation may get the same one. A
// request through a handle carries the serial, which the company checks in the step that serves the request (section 23).
//
// A Handle without a serial is only an address, and is not checked.
type Handle struct {
	Address Addr
	Size    uint64
	Serial  uint64 // no other allocation at this address ever has the same
	Txn     Txn    // by which the other companies know an allocation that spans companies
}

// Reference returns the handle as the range of addresses that its check covers.
func (h Handle) Reference() Reference {
	return Reference{NameCheck: NameCheck{Address: h.Address, Serial: h.Serial}, Size: h.Size, Txn: h.Txn}
}

// HandleOrAddress returns the allocation's handle or, if it has none, a Handle with only its address and size.
func (x Allocation) HandleOrAddress() Handle {
	if x.Handle.Serial == 0 {
		return Handle{Address: x.Address, Size: x.Size}
	}
	return x.Handle
}

// UnstampedSerial returns the serial of the allocations that were made before SerialsFormat, as of a log index of their company.
// Such an allocation stores no serial, so only the generation distinguishes it from one that a restore puts in its place.
func UnstampedSerial(index uint64) uint64 { return GenerationOf(index)<<IndexBits + 1 }

// IsHandle reports whether a word is meant as a handle. No address and no name contains a dot.
func IsHandle(word string) bool { return strings.HasPrefix(word, "0x") && strings.Contains(word, ".") }

// AppendText appends the form ADDRESS.SIZE.SERIAL, followed by .TXN if there is one. Programs treat that text as opaque.
func (h Handle) AppendText(b []byte) ([]byte, error) {
	b = strconv.AppendUint(append(b, "0x"...), uint64(h.Address), 16)
	b = strconv.AppendUint(append(b, '.'), h.Size, 10)
	b = strconv.AppendUint(append(b, '.'), h.Serial, 10)
	if !h.Txn.IsZero() {
		b = hex.AppendEncode(append(b, '.'), binary.BigEndian.AppendUint64(h.Txn.Client[:], h.Txn.Seq))
	}
	return b, nil
}

// MarshalText returns the text of AppendText.
func (h Handle) MarshalText() ([]byte, error) { return h.AppendText(nil) }

func (h Handle) String() string {
	text, _ := h.MarshalText() // it cannot fail
	return string(text)
}

// UnmarshalText accepts only what MarshalText returns for an allocation.
func (h *Handle) UnmarshalText(text []byte) error {
	address, rest, _ := strings.Cut(string(text), ".")
	size, rest, _ := strings.Cut(rest, ".")
	serial, txn, _ := strings.Cut(rest, ".")

	// A part that does not parse stays zero, and so fails the comparison below.
	var x Handle
	x.Address, _ = ParseAddr(address)
	x.Size, _ = strconv.ParseUint(size, 10, 64)
	x.Serial, _ = strconv.ParseUint(serial, 10, 64)
	if id, _ := hex.DecodeString(txn); len(id) == len(x.Txn.Client)+8 {
		n := copy(x.Txn.Client[:], id)
		x.Txn.Seq = binary.BigEndian.Uint64(id[n:])
	}

	_, inHeap := x.Address.Company()
	if x.String() != string(text) || !inHeap || x.Serial == 0 || x.Size == 0 || x.Size > WindowSize {
		return Errorf(InvalidArgument, "invalid handle %s; pass it on exactly as the cluster returned it", Quote(string(text)))
	}
	*h = x
	return nil
}

// Allocation returns the allocation in a successful reply with an [AllocatedReply]. Its blocks lack their nodes.
func (m *Message) Allocation() Allocation {
	x := Allocation{Address: m.Address, Size: m.Size, State: Allocated, Blocks: m.Blocks}
	x.Handle = Handle{Address: m.Address, Size: m.Size, Serial: cmp.Or(m.AllocatedReply().Serial, UnstampedSerial(m.Index))}
	if x.Handle.Serial != 0 {
		x.Handle.Txn = m.Txn
	}
	return x
}
