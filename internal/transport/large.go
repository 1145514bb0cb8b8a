package transport

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// The other limits of a node count connections and requests, which would let thousands of clients occupy megabytes each. This file
// bounds the bytes (TRANSPORT19). A large request holds a share of the node's budget from its first byte to its final reply, and
// only a few handlers at a time may build a long reply. Once a reply is queued, it counts as clients.go describes.

const (
	// maxSmallFrame is the longest request that is not large. Every connection may hold one that is still arriving.
	maxSmallFrame = clientBufferSize
	// guaranteedSize is the most that the items and name checks of a transaction of the guaranteed size take.
	guaranteedSize = message.MaxTxBytes + message.MaxTxItems*message.NameCheckSize
	// maxOrdinaryFrame holds any request with a transaction of the guaranteed size.
	maxOrdinaryFrame = maxMessageFrame - (message.MaxWeight-1)*guaranteedSize
	// maxClaimTime ends the claim of a request that has arrived, but is never answered. No handler waits that long.
	maxClaimTime = time.Minute
	// minProgress is how much of a request must arrive in each Limits.WriteTimeout, if others are refused meanwhile.
	minProgress = 64 << 10
)

// sizeClass is the part of the budget for the requests of similar length. Each has its own, so that none starves another.
type sizeClass struct {
	maxFrame int64
	// budget is the total from which on requests are refused. The last one may exceed it, so that a request's length does not
	// affect its chance.
	budget int64
	// patience is how long a request counts after it has arrived. One that waits for longer, as for a lease or a pager, is in a
	// queue with a bound of its own, and must not keep out the requests for other companies.
	patience time.Duration
}

var sizeClasses = [...]sizeClass{
	{maxFrame: message.ShortData, budget: 16 << 20, patience: 5 * time.Second},
	{maxFrame: maxOrdinaryFrame, budget: 32 << 20, patience: 5 * time.Second},        // twice a company's entries in flight
	{maxFrame: maxMessageFrame, budget: maxMessageFrame + 1, patience: maxClaimTime}, // no queue takes more than two of the longest
}

// largeBudget has the state of each size class.
type largeBudget [len(sizeClasses)]classUse

// classUse is what the requests of one size class hold.
type classUse struct {
	bytes    atomic.Int64
	refusals atomic.Uint64
}

// largeClaim is one request's share of the budget.
type largeClaim struct {
	class  *sizeClass
	use    *classUse
	bytes  atomic.Int64               // 0 once released
	expiry atomic.Pointer[time.Timer] // nil until the request has arrived
}

// claim takes the share of a frame with the given length, which is at most maxMessageFrame. It returns nil if the budget is used up.
func (b *largeBudget) claim(bytes int64) *largeClaim {
	i := slices.IndexFunc(sizeClasses[:], func(c sizeClass) bool { return bytes <= c.maxFrame })
	class, use := &sizeClasses[i], &b[i]
	if before := use.bytes.Add(bytes) - bytes; before >= class.budget {
		use.bytes.Add(-bytes)
		use.refusals.Add(1)
		return nil
	}

	claim := &largeClaim{class: class, use: use}
	claim.bytes.Store(bytes)
	return claim
}

// release returns the share to the budget. It does nothing if claim is nil, or was released before.
func (claim *largeClaim) release() {
	if claim == nil {
		return
	}
	claim.use.bytes.Add(-claim.bytes.Swap(0))
	if expiry := claim.expiry.Load(); expiry != nil {
		expiry.Stop()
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
		if n <= maxSmallFrame || n > int64(maxSize) {
			return nextFrame(r, maxSize, usePool) // which also rejects an invalid length
		}
		if _, err := r.Discard(lengthSize); err != nil {
			return frame{}, err
		}

		if claim := c.t.large.claim(n); claim != nil {
			return c.readLarge(r, int(n), claim)
		}
		if err := c.refuseLarge(r, int(n)); err != nil {
			return frame{}, err
		}
	}
}

// readLarge reads the n bytes of a large frame. It closes the connection if they stop arriving, or only trickle while other
// requests are refused, because the claim keeps other clients from sending theirs.
func (c *conn) readLarge(r io.Reader, n int, claim *largeClaim) (f frame, err error) {
	patience := c.t.cfg.Limits.WriteTimeout
	stalled := time.AfterFunc(patience, func() {
		c.t.count(slowClosed)
		c.close(message.Errorf(message.Unavailable, "the peer has not continued a large request for %v", patience))
	})
	defer stalled.Stop()

	b, err := readBody(newWatchedReader(r, stalled, patience, claim.use), n, nil)
	if err == nil {
		f, err = parseFrame(b)
	}
	if err != nil {
		claim.release()
		return frame{}, err
	}

	f.claim = claim
	claim.expiry.Store(time.AfterFunc(claim.class.patience, claim.release))
	return f, nil
}

// watchedReader restarts a timer while a frame makes progress. Any byte is progress, unless a request of the frame's size class has
// been refused since the timer was last restarted. It then takes minProgress bytes.
type watchedReader struct {
	r        io.Reader
	timer    *time.Timer
	patience time.Duration
	use      *classUse

	// Both are since the timer was last restarted.
	received int
	refusals uint64 // use.refusals at that time
}

func newWatchedReader(r io.Reader, timer *time.Timer, patience time.Duration, use *classUse) *watchedReader {
	return &watchedReader{r: r, timer: timer, patience: patience, use: use, refusals: use.refusals.Load()}
}

func (w *watchedReader) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	w.received += n

	refusals := w.use.refusals.Load()
	if refusals == w.refusals || w.received >= minProgress {
		w.timer.Reset(w.patience)
		w.received = 0
		w.refusals = refusals
	}
	return n, err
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

	text := fmt.Sprintf("node %s is busy with other large requests; nothing was changed; try again", c.t.cfg.Self)
	c.refuseRequest(&f, message.Busy, text)
	return nil
}

// maxReplyBuilders is the number of handlers that may build a long reply to a client at once. It exceeds a node's threads, because a
// handler may wait for the disk.
const maxReplyBuilders = 16

// buildsLongReply reports whether the handler of m may copy a long reply before it returns. Reads of keys do not, because they leave
// long replies to their company's read worker.
func buildsLongReply(m *message.Message) bool {
	switch m.Op {
	case message.READ: // a lease holder answers from its cache
		return m.Size > message.ShortData
	case message.REGGET, message.REGSHOW:
		return true
	}
	return false
}

// handleInTurn calls Config.Handle. A client's request that may need a long reply first waits for its turn, and so do the requests
// after it on its connection. Other nodes never wait, because each has only one connection for requests.
func (c *conn) handleInTurn(from Peer, x *inboundRequest) {
	if c.node == message.NoNode && buildsLongReply(&x.m) {
		c.t.replyBuilders <- struct{}{}
		defer func() { <-c.t.replyBuilders }()
	}
	c.t.cfg.Handle(c.ctx, from, &x.m, x.reply)
}
