package liars

import (
	"fmt"
	"time"

	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// recorder keeps the reads and writes of a run. The checker needs numbers, so each value is identified by the number of its write.
type recorder struct {
	clock   int64            // orders calls and returns
	writes  uint64           // writes started so far
	numbers map[value]uint64 // the number of the write of each value, from 1
	ops     []history.Op
	wrong   error // the first read of a value that its writer never wrote
}

// value is what a register holds. An unwritten register has neither text nor writer.
type value struct {
	register int
	text     string
	writer   message.ClientID
}

func (h *recorder) tick() int64 {
	h.clock++
	return h.clock
}

func (h *recorder) begin(number int, do history.Action) history.Op {
	return history.Op{Key: history.Key{Space: history.Registers, ID: uint64(number)}, Do: do, Call: h.tick()}
}

// write records the call of a write, and returns a function that records its return. Until then its outcome is unknown.
func (h *recorder) write(number int, text string, writer message.ClientID) (ended func()) {
	h.writes++
	h.numbers[value{number, text, writer}] = h.writes

	o := h.begin(number, history.Write)
	o.Arg = h.writes
	o.Unknown = true
	o.Return = history.Forever
	o.Via = text

	i := len(h.ops)
	h.ops = append(h.ops, o)
	return func() {
		h.ops[i].Unknown = false
		h.ops[i].Return = h.tick()
	}
}

// read records the call of a read, and returns a function that records its result. A read joins the history only when
// it returns.
func (h *recorder) read(number int) (ended func(signed.Record)) {
	o := h.begin(number, history.Read)
	return func(r signed.Record) {
		v := value{number, string(r.Value), r.Tag.Writer}
		o.Got = h.numbers[v]
		o.Return = h.tick()

		unwritten := v == value{register: number}
		if o.Got == 0 && !unwritten && h.wrong == nil {
			h.wrong = fmt.Errorf("LIARS1: register %d returned %q with tag %s, but that writer never wrote this value to it",
				number, r.Value, r.Tag)
		}
		h.ops = append(h.ops, o)
	}
}

// check checks LIARS1.
func (h *recorder) check() error {
	if h.wrong != nil {
		return h.wrong
	}
	if err := history.Linearizable(h.ops, time.Minute); err != nil {
		return fmt.Errorf("LIARS1: %w", err)
	}
	return nil
}
