package drill

import (
	"context"
	"fmt"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// Heap is the API that a drill client uses. client.Heap implements it.
type Heap interface {
	Malloc(ctx context.Context, size uint64) (message.Allocation, error)
	Free(ctx context.Context, a message.Addr) error
	ReadAt(ctx context.Context, p []byte, a message.Addr) error
	Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error)
	CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error)
	FetchAdd(ctx context.Context, a message.Addr, delta uint64) (old uint64, err error)
	Table(ctx context.Context, from message.Addr, limit int) ([]message.Allocation, error)
	ReadRegister(ctx context.Context, address uint64) (client.Register, error)
	WriteRegister(ctx context.Context, address uint64, value []byte) (message.Tag, error)
	Lease(ctx context.Context, a message.Addr, mode string, length time.Duration) (message.Lease, error)
	Release(ctx context.Context, a message.Addr) (message.Lease, error)
	Sync(ctx context.Context, a message.Addr) (uint64, error)
}

// errRecorderFull refuses a call that could not be recorded.
var errRecorderFull = message.Errorf(message.Busy, "the recorder is full")

// unanswered returns err if the call got no answer. It returns nil for an error that is itself an answer, such as "already
// free", because the check of the history decides whether that answer is correct.
func unanswered(err error) error {
	if history.Classify(err) == history.Answered {
		return nil
	}
	return err
}

// caller makes calls on a heap, and records each with its outcome in the history. The checker judges the outcomes later, so
// the users of a caller may ignore its errors.
//
// A call is recorded as a history.Op. Its arguments are Arg (the value to write or add) and Old (the value that a swap expects).
// Its results include Got (the value that came back) and Torn (a description of a result that no correct heap can return).
type caller struct {
	heap    Heap
	log     *history.Log
	timeout time.Duration
	buf     [spanSize]byte // reused by reads; it holds the largest cell
	full    bool           // the recorder has refused a call, so the client must stop

	cachesWrites bool           // lease holders may cache writes (write-back)
	home         message.NodeID // the node that holds this client's leases
}

// call runs and records one call. The function do fills in the op's result fields.
func (c *caller) call(ctx context.Context, o history.Op, do func(ctx context.Context, o *history.Op) error) error {
	o, recorded := c.log.Begin(o)
	if !recorded {
		c.full = true
		return errRecorderFull
	}

	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	err := do(ctx, &o)
	c.log.End(o, err)
	return err
}

// op describes a call to a target, without its arguments and result.
func (c *caller) op(t *target, do history.Action) history.Op {
	o := history.Op{Key: t.key, Do: do, Addr: t.addr, Size: uint64(t.width()), Mapped: t.mapped}
	if c.cachesWrites && t.shape != register {
		o.Back = true // the call is subject to write-back, which registers do not have
		o.Holder = c.home
	}
	return o
}

// read reads a target. It keeps a cell's value in t.seen, which the next swap expects.
func (c *caller) read(ctx context.Context, t *target) error {
	if t.shape == register {
		return c.readRegister(ctx, t.key)
	}
	return c.call(ctx, c.op(t, history.Read), func(ctx context.Context, o *history.Op) error {
		p := c.buf[:t.width()]
		err := c.heap.ReadAt(ctx, p, t.addr)
		if err == nil {
			decodeCell(o, p)
			t.seen.Store(o.Got)
		}
		return err
	})
}

func (c *caller) readRegister(ctx context.Context, k history.Key) error {
	return c.call(ctx, history.Op{Key: k, Do: history.Read}, func(ctx context.Context, o *history.Op) error {
		r, err := c.heap.ReadRegister(ctx, k.ID)
		if err == nil {
			o.Got, o.Torn = decodeRegister(r.Value)
			o.Tag = r.Tag
		}
		return err
	})
}

// write writes a new value to a target. If large is set, a register's value is padded to largeValue bytes.
func (c *caller) write(ctx context.Context, t *target, large bool) error {
	o := c.op(t, history.Write)
	o.Arg = c.log.Value() // a value that was never written before
	return c.call(ctx, o, func(ctx context.Context, o *history.Op) error {
		if t.shape == register {
			size := 0
			if large {
				size = largeValue
			}
			tag, err := c.heap.WriteRegister(ctx, t.key.ID, registerValue(o.Arg, size))
			if err == nil {
				o.Tag = tag
			}
			return err
		}

		p := make([]byte, t.width()) // not c.buf: the heap may retain it after the call times out
		fill(p, o.Arg)
		w, err := c.heap.Write(ctx, p, t.addr)
		o.Absorbed = err == nil && w.WriteBack // a lease holder has only cached the write, so it may still be lost
		return err
	})
}

// swap tries to replace the value that a client saw last with a new one.
func (c *caller) swap(ctx context.Context, t *target) error {
	o := c.op(t, history.Swap)
	o.Arg = c.log.Value()
	o.Old = t.seen.Load()
	return c.call(ctx, o, func(ctx context.Context, o *history.Op) (err error) {
		o.Got, o.Swapped, err = c.heap.CompareAndSwap(ctx, t.addr, o.Old, o.Arg)
		if o.Swapped {
			t.seen.Store(o.Arg)
		} else if err == nil {
			t.seen.Store(o.Got)
		}
		return err
	})
}

func (c *caller) add(ctx context.Context, t *target) error {
	o := c.op(t, history.Add)
	o.Arg = 1
	return c.call(ctx, o, func(ctx context.Context, o *history.Op) (err error) {
		o.Got, err = c.heap.FetchAdd(ctx, t.addr, o.Arg)
		return err
	})
}

// malloc allocates a block, and returns a new cell of shape s in it. number becomes the ID of the cell's key.
func (c *caller) malloc(ctx context.Context, s shape, number, size uint64) (t *target, err error) {
	op := history.Op{Key: history.Key{Space: history.Table}, Do: history.Malloc, Size: size}
	err = c.call(ctx, op, func(ctx context.Context, o *history.Op) error {
		a, err := c.heap.Malloc(ctx, size)
		if err == nil {
			o.Addr = a.Address
			t = newCell(s, number, a)
			if a.Size != size { // the checker rejects any result for which Torn is set
				o.Torn = fmt.Sprintf("%s with %d bytes", a.Address, a.Size)
			}
		}
		return err
	})
	return t, err
}

func (c *caller) free(ctx context.Context, a message.Allocation) error {
	op := history.Op{Key: history.Key{Space: history.Table}, Do: history.Free, Addr: a.Address, Size: a.Size}
	return c.call(ctx, op, func(ctx context.Context, o *history.Op) error {
		return c.heap.Free(ctx, a.Address)
	})
}

// peek reads an address that the client has freed. The old contents must not be visible.
func (c *caller) peek(ctx context.Context, t *target) error {
	return c.call(ctx, c.op(t, history.Peek), func(ctx context.Context, o *history.Op) error {
		p := c.buf[:t.width()]
		err := c.heap.ReadAt(ctx, p, t.addr)
		if err == nil {
			// Record the first word that is not zero.
			for i := 0; i < len(p) && o.Got == 0; i += 8 {
				o.Got, _ = decode(p[i : i+8])
			}
		}
		return err
	})
}
