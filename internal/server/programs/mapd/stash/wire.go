package stash

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"dmalloc/message"
)

const (
	// MaxSlots is the number of slots that one node can use.
	MaxSlots = 1 << 28
	// MaxPages is the most pages in one put or get.
	MaxPages = 256

	maxDropped = 8192
	pageSize   = message.PageSize
)

// The operations. The first three come from older versions during a rolling upgrade. They count in chunks of eight slots, and a
// put or get has the number of its only chunk in place of the count.
const (
	putChunk = iota
	getChunk
	dropChunks
	put
	get
	drop

	chunkPages = 8
)

// The first byte of a reply.
const (
	statusOK = iota
	statusFull
	statusLeaving
)

var (
	order        = binary.LittleEndian
	errMalformed = errors.New("malformed stash request")
)

type request struct {
	op    byte
	slots []uint32
}

func (q *request) append(b []byte) []byte {
	b = order.AppendUint32(append(b, q.op), uint32(len(q.slots)))
	for _, slot := range q.slots {
		b = order.AppendUint32(b, slot)
	}
	return b
}

// read reads a request up to its pages. scratch has room for the longest list of slots.
func (q *request) read(in io.Reader, scratch []byte) error {
	if _, err := io.ReadFull(in, scratch[:5]); err != nil {
		return err
	}
	op, n := scratch[0], order.Uint32(scratch[1:])
	list := scratch[1:5]
	if op > drop || op >= dropChunks && n > maxDropped || (op == put || op == get) && n > MaxPages {
		return errMalformed
	}
	if op >= dropChunks {
		list = scratch[:4*n]
		if _, err := io.ReadFull(in, list); err != nil {
			return err
		}
	}
	unit := uint32(1)
	if q.op, q.slots = op, q.slots[:0]; op < put {
		q.op, unit = op+put, chunkPages
	}
	for b := range slices.Chunk(list, 4) {
		first := order.Uint32(b)
		if first >= MaxSlots/unit {
			return errMalformed
		}
		for i := range unit {
			q.slots = append(q.slots, first*unit+i)
		}
	}
	return nil
}

// runs calls f for each run of consecutive slots, with its position in the list.
func runs(slots []uint32, f func(i, n int)) {
	for i, end := 0, 0; i < len(slots); i = end {
		for end = i + 1; end < len(slots) && slots[end] == slots[end-1]+1; {
			end++
		}
		f(i, end-i)
	}
}
