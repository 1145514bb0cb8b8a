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

// The operations. The numbers 0 to 2 are retired.
const (
	put = iota + 3
	get
	drop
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
	hasPages := op == put || op == get
	tooLong := n > maxDropped || (hasPages && n > MaxPages)
	if op < put || op > drop || tooLong {
		return errMalformed
	}

	list := scratch[:4*n]
	if _, err := io.ReadFull(in, list); err != nil {
		return err
	}

	q.op = op
	q.slots = q.slots[:0]
	for b := range slices.Chunk(list, 4) {
		slot := order.Uint32(b)
		if slot >= MaxSlots {
			return errMalformed
		}
		q.slots = append(q.slots, slot)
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
