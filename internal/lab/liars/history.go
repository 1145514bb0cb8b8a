package liars

import (
	"fmt"
	"math"

	"dmalloc/internal/core/signed"
	"dmalloc/message"
)

// history is what was written and read. No two writes have the same value, so it is judged without a search (Gibbons and Korach, 1997).
type history struct {
	clock  int // orders beginnings and ends
	writes uint64
	values [registers][]*value // the first is that of a register that was never written
	wrong  error
}

// value is one write with its reads. It has to be the register's value at least from the first of their ends to the last of their
// beginnings. If that end comes after that beginning, one instant between the two is enough.
type value struct {
	text      string
	writer    message.ClientID
	firstEnd  int
	lastBegin int
}

func (h *history) tick() int {
	h.clock++
	return h.clock
}

func (h *history) of(number int) []*value {
	if h.values[number] == nil {
		h.values[number] = []*value{{firstEnd: -1}}
	}
	return h.values[number]
}

// write notes that one begins, and returns what notes its end. One that never ends may take effect at any later time.
func (h *history) write(number int, text string, writer message.ClientID) (ended func()) {
	h.writes++
	v := &value{text: text, writer: writer, firstEnd: math.MaxInt, lastBegin: h.tick()}
	h.values[number] = append(h.of(number), v)
	return func() { v.firstEnd = min(v.firstEnd, h.tick()) }
}

// read is the same for a read.
func (h *history) read(number int) (ended func(signed.Record)) {
	begin := h.tick()
	return func(r signed.Record) {
		for _, v := range h.of(number) {
			if v.text == string(r.Value) && v.writer == r.Tag.Writer {
				v.firstEnd, v.lastBegin = min(v.firstEnd, h.tick()), max(v.lastBegin, begin)
				return
			}
		}
		if h.wrong == nil {
			h.wrong = fmt.Errorf("LIARS1: register %d returned %q with tag %s, but that writer never wrote this value to it", number, r.Value, r.Tag)
		}
	}
}

// judge is LIARS1.
func (h *history) judge() error {
	for number, all := range h.values {
		for i, a := range all {
			for _, b := range all[i+1:] {
				if h.wrong == nil && a.firstEnd < b.lastBegin && b.firstEnd < a.lastBegin {
					h.wrong = fmt.Errorf("LIARS1: register %d held %q both before and after %q", number, a.text, b.text)
				}
			}
		}
	}
	return h.wrong
}
