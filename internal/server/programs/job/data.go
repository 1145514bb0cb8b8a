package job

import (
	"context"
	"errors"
	"io"

	"dmalloc/internal/command/longread"
	"dmalloc/message"
)

// Data gives a job access to registers and the heap. Package dispatch implements it with the node's client. A job calls its
// methods from one goroutine at a time. They must return soon after ctx is done.
type Data interface {
	// Size returns the length of a register's value, or the bytes from a heap address to the end of its allocation. If there is
	// no data, the error is NotWritten or NotAllocated.
	Size(ctx context.Context, a message.JobAddress) (size uint64, err error)
	// ReadAt reads into p from an offset. It returns fewer than len(p) bytes only at the end of the data, with or without io.EOF.
	// The bytes are from one state of the data. It must not retain p.
	ReadAt(ctx context.Context, p []byte, a message.JobAddress, offset uint64) (int, error)
	// WriteAt replaces a register's value (offset must be 0), or overwrites bytes within a heap block. It may retain p.
	WriteAt(ctx context.Context, p []byte, a message.JobAddress, offset uint64) error
}

// Bytes counts the bytes that a job read from each address, in the order of the request.
type Bytes []uint64

// Sum returns the total over all addresses.
func (b Bytes) Sum() (n uint64) {
	for _, read := range b {
		n += read
	}
	return n
}

// chunkSize is how many bytes a built-in reads at a time.
const chunkSize = 256 << 10

// task is a running job. All data access goes through it, and it counts the bytes read.
type task struct {
	request message.JobRequest
	data    Data
	read    Bytes
	cancel  func(cause error) // cancels the job's context
	outage  error             // set if the job ran out of time while its data was unavailable
}

// size returns the size of the data at address i.
func (t *task) size(ctx context.Context, i int) (uint64, error) {
	n, err := t.data.Size(ctx, t.request.Addresses[i])
	return n, t.finishCall(ctx, i, err)
}

// readAt reads from address i and counts the bytes. At the end of the data, it returns 0 and no error.
func (t *task) readAt(ctx context.Context, i int, p []byte, offset uint64) (int, error) {
	n, err := t.data.ReadAt(ctx, p, t.request.Addresses[i], offset)
	n = max(0, min(n, len(p)))
	t.read[i] += uint64(n)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, t.finishCall(ctx, i, err)
}

// writeAt writes a copy of p to address i, because Data may retain it after the job's memory has been unmapped.
func (t *task) writeAt(ctx context.Context, i int, p []byte, offset uint64) error {
	a := t.request.Addresses[i]
	if !a.Heap && offset != 0 {
		return message.Errorf(message.OutOfBounds, "cannot write at offset %d: register %s can only be written as a whole, from offset 0", offset, a)
	}
	err := t.data.WriteAt(ctx, append([]byte(nil), p...), a, offset)
	return t.finishCall(ctx, i, err)
}

// finishCall adds address i to the error of a Data call. If the job's time ran out while that call waited for unavailable data,
// it also records the error in t.outage, so that the job fails with that error instead of being blamed for exceeding its time
// limit.
func (t *task) finishCall(ctx context.Context, i int, err error) error {
	err = t.annotate(i, err)
	code := message.CodeOf(err)
	unavailable := code == message.Unavailable || code == message.Leased
	if ctx.Err() != nil && unavailable {
		t.outage = err
	}
	return err
}

// annotate adds address i to an error's text.
func (t *task) annotate(i int, err error) error {
	if err == nil {
		return nil
	}
	a := t.request.Addresses[i]
	kind := "register"
	if a.Heap {
		kind = "heap address"
	}
	return &message.Error{Code: message.CodeOf(err), Text: kind + " " + a.String(), Err: err}
}

// readChunks reads all data at address i in order, and calls use for each chunk. p is valid until use returns. The chunks
// are from one state of the data, unless readChunks fails.
func (t *task) readChunks(ctx context.Context, i int, buf []byte, use func(p []byte) error) error {
	size, err := t.size(ctx, i)
	if err != nil {
		return err
	}
	if a := t.request.Addresses[i]; a.Heap && size > message.MaxAtomic {
		ctx = longread.Begin(ctx, message.Addr(a.Number), size)
	} else if a.Heap && size > uint64(len(buf)) { // a single read succeeds even while others write
		buf = make([]byte, size)
	}

	for offset := uint64(0); offset < size; {
		if err := ctx.Err(); err != nil {
			return err
		}
		want := min(uint64(len(buf)), size-offset)
		n, err := t.readAt(ctx, i, buf[:want], offset)
		if err != nil {
			return err
		}
		if n == 0 {
			return nil // the data has shrunk since the call of size
		}
		if err := use(buf[:n]); err != nil {
			return t.annotate(i, err)
		}
		offset += uint64(n)
	}
	return nil
}
