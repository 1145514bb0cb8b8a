package transport

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// A request can be message.MaxWeight times as long as a transaction of the guaranteed size. The other limits of a node count
// connections and requests, so they would let clients occupy that many times more memory. Such large requests therefore share a
// budget, from their first byte to their final reply (TRANSPORT19).

const (
	// guaranteedSize is the most that the items and name checks of a transaction of the guaranteed size take.
	guaranteedSize = message.MaxTxBytes + message.MaxTxItems*message.NameCheckSize
	// maxOrdinaryFrame holds any request with a transaction of the guaranteed size. A longer frame is large.
	maxOrdinaryFrame = maxMessageFrame - (message.MaxWeight-1)*guaranteedSize
	// largeBudget is the total size of a node's large requests. A replica's queue could not take more than two of the longest.
	largeBudget = 2 * maxMessageFrame
	// maxClaimTime ends the claim of a request that has arrived, but is never answered. No handler waits that long.
	maxClaimTime = time.Minute
)

// largeClaim is one request's share of the budget.
type largeClaim struct {
	t     *Transport
	bytes atomic.Int64 // 0 once released
}

// claimLarge takes bytes from the budget. It returns nil if they are not available.
func (t *Transport) claimLarge(bytes int64) *largeClaim {
	if t.largeBytes.Add(bytes) > largeBudget {
		t.largeBytes.Add(-bytes)
		return nil
	}
	claim := &largeClaim{t: t}
	claim.bytes.Store(bytes)
	return claim
}

// release returns the share to the budget. It does nothing if claim is nil, or was released before.
func (claim *largeClaim) release() {
	if claim != nil {
		claim.t.largeBytes.Add(-claim.bytes.Swap(0))
	}
}

// nextClientFrame is nextFrame for a connection from a client. It refuses and skips the large frames that exceed the budget.
func (c *conn) nextClientFrame(r *bufio.Reader, maxSize int, usePool bool) (frame, error) {
	for {
		head, err := r.Peek(lengthSize)
		if err != nil {
			return frame{}, err
		}
		n := int64(binary.LittleEndian.Uint32(head))
		if n <= maxOrdinaryFrame || n > int64(maxSize) {
			return nextFrame(r, maxSize, usePool) // which also rejects an invalid length
		}
		if _, err := r.Discard(lengthSize); err != nil {
			return frame{}, err
		}

		if claim := c.t.claimLarge(n); claim != nil {
			return c.readLarge(r, int(n), claim)
		}
		if err := c.refuseLarge(r, int(n)); err != nil {
			return frame{}, err
		}
	}
}

// readLarge reads the n bytes of a large frame. It closes the connection if they stop arriving, because the claim keeps other
// clients from sending theirs.
func (c *conn) readLarge(r io.Reader, n int, claim *largeClaim) (f frame, err error) {
	patience := c.t.cfg.Limits.WriteTimeout
	stalled := time.AfterFunc(patience, func() {
		c.t.count(slowClosed)
		c.close(message.Errorf(message.Unavailable, "the peer has not continued a large request for %v", patience))
	})
	defer stalled.Stop()

	b, err := readBody(watchedReader{r: r, timer: stalled, patience: patience}, n, nil)
	if err == nil {
		f, err = parseFrame(b)
	}
	if err != nil {
		claim.release()
		return frame{}, err
	}

	f.claim = claim
	time.AfterFunc(maxClaimTime, claim.release)
	return f, nil
}

// watchedReader restarts a timer before each read.
type watchedReader struct {
	r        io.Reader
	timer    *time.Timer
	patience time.Duration
}

func (w watchedReader) Read(p []byte) (int, error) {
	w.timer.Reset(w.patience)
	return w.r.Read(p)
}

// refuseLarge discards the n bytes of a large frame, and replies Busy.
func (c *conn) refuseLarge(r *bufio.Reader, n int) error {
	header := make([]byte, headerSize)
	if _, err := io.ReadFull(r, header); err != nil {
		return err
	}
	f, err := parseFrame(header) // a client's frame has no list of relays after its payload
	if err != nil {
		return err
	}
	if err := c.validate(&f); err != nil {
		return err
	}
	if _, err := r.Discard(n - headerSize); err != nil {
		return err
	}

	text := fmt.Sprintf("node %s is busy with other large transactions; nothing was changed; try again", c.t.cfg.Self)
	c.refuseRequest(&f, message.Busy, text)
	return nil
}
