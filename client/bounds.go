package client

import (
	"context"
	"sync"
	"time"

	"dmalloc/message"
)

// Fits says whether n bytes at address a lie within the allocation x. OutOfBounds means that they end past it, and
// NotAllocated that x does not hold a. what names the operation in the text: "read" or "write".
func Fits(x message.Allocation, what string, a message.Addr, n uint64) error {
	if a < x.Address || uint64(a-x.Address) >= x.Size {
		return message.Errorf(message.NotAllocated, "%s is outside the allocation of %s at %s; run `t` to list the allocations", a, message.SizeText(x.Size), x.Address)
	}
	if left := x.Size - uint64(a-x.Address); n > left {
		return message.Errorf(message.OutOfBounds, "cannot %s %s at %s: the allocation of %s at %s has only %s left from that address",
			what, message.SizeText(n), a, message.SizeText(x.Size), x.Address, message.SizeText(left))
	}
	return nil
}

// fits refuses a transfer that leaves its allocation, which it looks up.
func (h *Heap) checkBounds(ctx context.Context, what string, n int, a message.Addr) error {
	x, err := h.Lookup(ctx, a)
	if err == nil {
		err = Fits(x, what, a, uint64(n))
	}
	if err == nil {
		h.transfers.begin(x, a+message.Addr(n))
	}
	return err
}

// fitsOn is fits for a call that may be one of many, as when a file is copied part by part: the allocation is looked up for
// the first.
func (h *Heap) checkBoundsCached(ctx context.Context, what string, n int, a message.Addr) error {
	if h.transfers.continues(a, uint64(n), time.Now()) {
		return nil
	}
	return h.checkBounds(ctx, what, n, a)
}

// ongoing knows where the long transfers of this client have come to. A call that begins where another one has ended goes on
// with its transfer, and the allocation that was looked up still counts. If somebody frees it meanwhile, the transfer writes
// into freed memory, and another look would not prevent that.
type recentTransfers struct {
	mu  sync.Mutex
	all [4]struct { // the oldest first
		x   message.Allocation
		end message.Addr // where it goes on
		at  time.Time    // when the last call began
	}
}

// partMost is how long one part of a transfer takes at most, as a rule.
const maxTransferGap = 5 * time.Second

func (r *recentTransfers) begin(x message.Allocation, end message.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	copy(r.all[:], r.all[1:])
	last := &r.all[len(r.all)-1]
	last.x, last.end, last.at = x, end, time.Now()
}

// goesOn says whether n bytes at a are the next part of a transfer, and within its allocation.
func (r *recentTransfers) continues(a message.Addr, n uint64, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.all {
		if t := &r.all[i]; t.end == a && now.Sub(t.at) < maxTransferGap && Fits(t.x, "", a, n) == nil {
			t.end, t.at = a+message.Addr(n), now
			return true
		}
	}
	return false
}

// stop forgets the transfers: an answer did not fit to what was looked up.
func (r *recentTransfers) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.all[:])
}
