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

	maxDropped = 8192 // slots in one drop
	pageSize   = message.PageSize
)

// The operations. The first three are for compatibility: only older versions of mapd send them, during a rolling upgrade. They
// address chunks of eight slots instead of single slots. putChunk and getChunk transfer one chunk, whose number is in the place
// of the count.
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
	b = append(b, q.op)
	b = order.AppendUint32(b, uint32(len(q.slots)))
	for _, slot := range q.slots {
		b = order.AppendUint32(b, slot)
	}
	return b
}

// read reads a request, but not the pages that follow it. scratch must be large enough for the longest list of slots.
func (q *request) read(in io.Reader, scratch []byte) error {
	if _, err := io.ReadFull(in, scratch[:5]); err != nil { // the operation and the count
		return err
	}
	op := scratch[0]
	n := order.Uint32(scratch[1:])
	hasList := op >= dropChunks // all but putChunk and getChunk
	hasPages := op == put || op == get
	tooLong := (hasList && n > maxDropped) || (hasPages && n > MaxPages)
	if op > drop || tooLong {
		return errMalformed
	}

	list := scratch[1:5] // putChunk and getChunk have their only chunk in place of the count
	if hasList {
		list = scratch[:4*n]
		if _, err := io.ReadFull(in, list); err != nil {
			return err
		}
	}

	// Translate the chunks of an older version into slots.
	unit := uint32(1)
	q.op = op
	q.slots = q.slots[:0]
	if op < put {
		q.op = op + put // the old operations are in the same order as the new ones
		unit = chunkPages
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

// runs calls f for each run of consecutive slots, with its position i in the list and its length n.
func runs(slots []uint32, f func(i, n int)) {
	for i := 0; i < len(slots); {
		end := i + 1
		for end < len(slots) && slots[end] == slots[end-1]+1 {
			end++
		}
		f(i, end-i)
		i = end
	}
}
