package web

import (
	"context"
	"sync"

	"dmalloc/internal/command/replybudget"
	"dmalloc/message"
)

// This file charges the replies that a request fetches from the cluster to the pool of transfers, before it fetches them (WEB3).

const (
	// maxAdvances is the number of reads that may fetch a long reply before it is charged. Each has at most message.MaxData bytes.
	maxAdvances = 4
	// copiesOfReply is how often a request holds the data of a reply: as it has arrived, decoded, and in the response.
	copiesOfReply = 3
	// maxCharged limits the replies that count for one request. A response has at most half as much data, so further replies
	// replace earlier ones, as when a scan starts again after a conflict.
	maxCharged = 2 * message.MaxAtomic
)

// WithMemory runs read, which loads and sends a response whose size is not known in advance. The replies that it fetches from the
// cluster are charged as they are needed, until it calls TryKeep for the response. If that fails, read must drop the response
// and return its size as need. WithMemory then waits until that much is reserved, and runs read again. This way, a request holds
// no response while it waits. read returns a need of 0 when it has finished or failed.
func (c *Call) WithMemory(read func() (need int, err error)) error {
	c.replies = replyBudget{call: c, besides: c.memory.held()}
	defer c.replies.setOpen(false)

	for {
		c.replies.setOpen(true)
		need, err := read()
		if refusal := c.replies.setOpen(false); refusal != nil && c.W.Status == 0 {
			return refusal
		}
		if need == 0 {
			return err
		}
		if err := c.Reserve(need); err != nil {
			return err
		}
	}
}

// TryKeep ends the loading of a response under WithMemory, and sets the request's reservation to the n bytes that it holds while it
// sends. It reports false if that needs more memory than is free, or if a part of the response is missing for lack of memory.
func (c *Call) TryKeep(n int) bool {
	if c.replies.setOpen(false) != nil || !c.tryReserve(n) {
		return false
	}
	c.memory.lowerTo(int64(n))
	return true
}

// ReplyBudget implements replybudget.Payer. A handler that does not use WithMemory reserves its buffers itself.
func (c *httpCaller) ReplyBudget() replybudget.Budget {
	if c.replies.call == nil {
		return nil
	}
	return &c.replies
}

// replyBudget implements replybudget.Budget for one request.
type replyBudget struct {
	call    *Call
	besides int // what the request has reserved for other purposes

	// mu guards the fields below and call.memory, because a request may read from several companies at once. It is held during
	// a wait for memory.
	mu      sync.Mutex
	open    bool  // the request is loading its response; otherwise replies are not charged
	charged int   // bytes of replies
	refusal error // why a Charge has failed
}

// setOpen begins or ends the loading of a response, and returns the error of any Charge that has failed.
func (b *replyBudget) setOpen(open bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open = open
	b.charged = 0
	return b.refusal
}

func (b *replyBudget) TryAdvance() bool {
	if b.call.s.advances.Add(1) <= maxAdvances {
		return true
	}
	b.EndAdvance()
	return false
}

func (b *replyBudget) EndAdvance() { b.call.s.advances.Add(-1) }

func (b *replyBudget) TryCharge(n int) bool {
	if !b.mu.TryLock() { // another read of this request may be waiting for memory
		return n <= message.ShortData
	}
	defer b.mu.Unlock()
	if !b.call.tryReserve(b.needFor(n)) {
		return false
	}
	b.charged += n
	return true
}

func (b *replyBudget) Charge(ctx context.Context, n int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.refusal == nil {
		b.refusal = b.call.reserve(ctx, b.needFor(n))
	}
	b.charged += n
	return b.refusal
}

// needFor returns the reservation that the request needs with a further reply of n bytes, or 0 if that costs nothing. b.mu is held.
func (b *replyBudget) needFor(n int) int {
	total := min(b.charged+n, maxCharged)
	if !b.open || total <= message.ShortData {
		return 0
	}
	return b.besides + copiesOfReply*total
}
