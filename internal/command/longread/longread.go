package longread

import (
	"context"
	"errors"

	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

type key struct{}

// Read is a read of Size bytes at Address that takes several calls.
type Read struct {
	Address message.Addr
	Size    uint64

	turn   chan struct{} // holds a value while a call opens reader
	reader Reader
}

// Reader serves the calls of one Read.
type Reader interface {
	ReadAt(ctx context.Context, p []byte, a message.Addr) error
}

// Begin returns a context for the calls that read size bytes at a. A restore between them fails the read.
func Begin(ctx context.Context, a message.Addr, size uint64) context.Context {
	return context.WithValue(multistep.Begin(ctx), key{}, &Read{Address: a, Size: size, turn: make(chan struct{}, 1)})
}

// Containing returns the Read of ctx if the n bytes at a are a part of it, and not all of it. Otherwise it returns nil.
func Containing(ctx context.Context, a message.Addr, n uint64) *Read {
	r, _ := ctx.Value(key{}).(*Read)
	if r == nil || n >= r.Size || a < r.Address || uint64(a-r.Address) > r.Size-n {
		return nil
	}
	return r
}

// Reader returns the reader that all calls share. The first call creates it with open, and the others wait for that.
func (r *Read) Reader(ctx context.Context, open func() (Reader, error)) (Reader, error) {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return nil, message.Errorf(message.Timeout, "timed out while beginning the read at %s; nothing was read", r.Address)
		}
		return nil, message.Errorf(message.Canceled, "canceled")
	}

	if r.reader == nil {
		reader, err := open()
		if err != nil {
			return nil, err
		}
		r.reader = reader
	}
	return r.reader, nil
}
