package memory

import (
	"dmalloc/internal/command/longread"
	"dmalloc/message"
	"dmalloc/repl"
)

// partSize is the size of one part of a long transfer. One part is read while another is written. The client sends a part as eight
// messages.
const partSize = 2 * repl.ChunkSize

// asOneRead makes the command's reads of the parts of a range fail unless they return one state of it. Call end after the last.
func asOneRead(c *repl.Call, a message.Addr, size uint64) (end func()) {
	outer := c.Ctx
	c.Ctx = longread.Begin(outer, a, size)
	return func() { c.Ctx = outer }
}

// pipeline moves size bytes from fill to drain, part by part and in order. The two run concurrently, and it waits for both. If fill
// fails, the earlier parts are still drained.
func pipeline(size uint64, fill, drain func(at uint64, p []byte) error) error {
	if size <= partSize {
		p := make([]byte, size)
		if err := fill(0, p); err != nil {
			return err
		}
		return drain(0, p)
	}

	// Two buffers circulate: from free through fill to full, and through drain back to free.
	type part struct {
		at uint64
		p  []byte
	}
	free := make(chan []byte, 2)
	free <- make([]byte, partSize)
	free <- make([]byte, partSize)
	full := make(chan part, 1)
	quit := make(chan struct{})

	var failed error // of fill; read only after full is closed
	go func() {
		defer close(full)
		for at := uint64(0); at < size; {
			var p []byte
			select {
			case p = <-free:
			case <-quit:
				return
			}
			p = p[:min(size-at, partSize)]
			failed = repl.CatchPanic(func() error { return fill(at, p) })
			if failed != nil {
				return
			}
			full <- part{at, p}
			at += uint64(len(p))
		}
	}()

	for x := range full {
		if err := repl.CatchPanic(func() error { return drain(x.at, x.p) }); err != nil {
			close(quit)
			for range full { // wait for fill to stop
			}
			return err
		}
		free <- x.p[:cap(x.p)]
	}
	return failed
}
