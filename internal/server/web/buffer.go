package web

import (
	"context"
	"errors"
	"io"

	"dmalloc/message"
)

// growth is the factor by which the buffer of a body grows. It bounds what a request is charged beyond the bytes that have arrived.
const growth = 4

// tryReserve is Reserve without waiting.
func (c *Call) tryReserve(n int) bool {
	if n <= ProgressBytes { // buffers of up to 64 KiB are not charged
		return true
	}
	if c.memory == nil {
		c.memory = c.s.transfers.newShare(&c.request)
	}
	return c.memory.tryGrow(int64(n))
}

// Reserve waits until the request may hold n bytes in total, so that many large transfers do not fill the node's memory (WEB3).
// Small buffers are not charged. The reservation ends with ReleaseMemory, or with the request.
func (c *Call) Reserve(n int) error {
	if c.tryReserve(n) {
		return nil
	}
	ctx, cancel := c.context(c.Timeout, 0) // 0: no limit for each step
	defer cancel()
	return c.reserve(ctx, n)
}

// reserve is Reserve until ctx ends.
func (c *Call) reserve(ctx context.Context, n int) error {
	if c.tryReserve(n) {
		return nil
	}
	err := c.memory.grow(ctx, int64(n))
	if err == nil || errors.Is(err, errEvicted) {
		return err
	}
	return message.Errorf(message.Busy,
		"this node has reached its limit of %d MiB for large transfers; nothing was changed; retry later or try another node",
		c.s.cfg.Limits.Transfers)
}

// ReleaseMemory ends the request's reservation of memory.
func (c *Call) ReleaseMemory() { c.memory.release() }

// Receive reads from a body until it has n bytes or the body ends, and reuses buffer if that is large enough. Memory is allocated
// and charged as the bytes arrive, so a declared length alone costs nothing.
func (c *Call) Receive(body *Upload, buffer []byte, n int) ([]byte, error) {
	b := buffer[:0]
	for len(b) < n {
		if len(b) == cap(b) {
			size := nextSize(len(b), n, c.R.ContentLength >= 0)
			if err := c.Reserve(size); err != nil {
				return nil, err
			}
			if size > ProgressBytes { // Reserve may have waited, so restart the sender's deadline
				body.Resume()
			}
			b = append(make([]byte, 0, size), b...)
		}

		got, err := body.Read(b[len(b):min(cap(b), n)])
		b = b[:len(b)+got]
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, BodyError(err)
		}
	}
	return b, nil
}

// nextSize returns the next capacity of a full buffer that holds have bytes and may need n. If the request declared its length, the
// capacities are n divided by powers of growth, so that at most a third of the body is copied.
func nextSize(have, n int, lengthKnown bool) int {
	if !lengthKnown {
		return min(n, max(growth*have, 1<<10))
	}
	// Find the smallest of n, n/growth, n/growth², ... that exceeds have, but stop dividing at ProgressBytes.
	for n > ProgressBytes && (n+growth-1)/growth > have {
		n = (n + growth - 1) / growth
	}
	return n
}

// ReceiveAll reads the body to its end, or its first n+1 bytes if it has more than n. It verifies the checksums of a whole body.
func (c *Call) ReceiveAll(body *Upload, n int64) ([]byte, error) {
	length := c.R.ContentLength
	if length < 0 || length > n {
		length = n + 1
	}
	b, err := c.Receive(body, nil, int(length))
	if err != nil || int64(len(b)) > n {
		return b, err
	}

	if !body.ended { // read once more: only io.EOF makes the Upload clear its read deadline
		if _, err := io.Copy(io.Discard, body); err != nil {
			return nil, BodyError(err)
		}
	}
	return b, body.Verify()
}
