package memory

import (
	"context"
	"sync"

	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// This file divides a read or a write into pieces, each of which fits into one message and one block.

// pieceFunc reads or writes one piece of a transfer: the bytes p at address a.
type pieceFunc func(ctx context.Context, p []byte, a message.Addr) error

// transfer runs do on each piece of p, several at once, and returns the first error by address.
func (mc *Client) transfer(ctx context.Context, p []byte, a message.Addr, do pieceFunc) error {
	if err := mc.checkSpanBounds(ctx, len(p), a); err != nil {
		return err
	}
	if len(p) <= message.MaxData { // one piece, or two if it crosses the end of a block: not worth any goroutines
		return mc.transferPiece(ctx, p, a, do)
	}

	// Start the pieces in address order. slots is a semaphore that limits how many are in flight.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		wg    sync.WaitGroup
		first firstFailure
		slots = make(chan struct{}, mc.cfg.Window)
	)
	for len(p) > 0 && ctx.Err() == nil {
		n := mc.pieceSize(a, len(p))
		piece, from := p[:n], a
		p = p[n:]
		a += message.Addr(n)

		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := mc.transferPiece(ctx, piece, from, do); err != nil {
				first.note(from, err)
				cancel() // stop the other pieces
			}
		})
	}
	wg.Wait()

	if first.err != nil {
		mc.transfers.reset() // the remembered bounds checks may be out of date
		return first.err
	}
	if len(p) > 0 { // ctx ended before all pieces were started
		return message.Errorf(message.Canceled, "canceled")
	}
	return nil
}

// firstFailure keeps the error of the piece with the lowest address. One failure cancels the other pieces, so any other error takes
// precedence over a cancellation.
type firstFailure struct {
	mu  sync.Mutex
	err error
	at  message.Addr
}

func (f *firstFailure) note(at message.Addr, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	canceled := message.CodeOf(err) == message.Canceled
	if f.err != nil && canceled {
		return
	}
	if f.err == nil || at < f.at || message.CodeOf(f.err) == message.Canceled {
		f.err = err
		f.at = at
	}
}

// checkSpanBounds refuses a transfer that extends past the end of its spanning allocation, because the following bytes may belong
// to another allocation. The cached block list may be stale, so it asks the company before it refuses. Without a cached list, the
// company checks the bounds itself.
func (mc *Client) checkSpanBounds(ctx context.Context, n int, a message.Addr) error {
	p, err := mc.Locate(a)
	if err != nil || p.Left == 0 || p.Whole.Fits("", a, uint64(n)) == nil { // p.Whole is the allocation of the cached list
		return nil
	}
	mc.ForgetSpan(a)
	return mc.checkBounds(ctx, "transfer", n, a)
}

// transferPiece transfers one piece, and splits it further if it turns out to cross block boundaries.
func (mc *Client) transferPiece(ctx context.Context, p []byte, a message.Addr, do pieceFunc) error {
	for len(p) > 0 {
		if err := mc.checkSpanBounds(ctx, len(p), a); err != nil {
			return err
		}
		n := mc.pieceSize(a, len(p))
		if n < len(p) {
			ctx = multistep.Begin(ctx) // a restore between the pieces must fail the transfer
		}
		err := do(ctx, p[:n], a)
		if err == errCrossesBlock {
			continue // the block list has just become known
		}
		if err != nil {
			return err
		}
		p = p[n:]
		a += message.Addr(n)
	}
	return nil
}

// writePieces writes p in several pieces, and combines their results.
func (mc *Client) writePieces(ctx context.Context, p []byte, a message.Addr) (Written, error) {
	var (
		mu      sync.Mutex
		w       Written
		started bool // a piece may have been written
	)
	err := mc.transfer(ctx, p, a, func(ctx context.Context, p []byte, a message.Addr) error {
		one, err := mc.writePiece(ctx, p, a)
		refused := err == errCrossesBlock || multistep.HadNoEffect(err)

		mu.Lock()
		w.Index = max(w.Index, one.Index)
		w.WriteBack = w.WriteBack || one.WriteBack
		started = started || !refused
		mu.Unlock()
		return err
	})
	if started { // the error of one piece must not claim that nothing was changed
		err = multistep.InterruptedWrite(err, "some of the bytes may have been written")
	}
	return w, err
}
