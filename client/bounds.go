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
	if room := x.Size - uint64(a-x.Address); n > room {
		return message.Errorf(message.OutOfBounds, "cannot %s %s at %s: the allocation of %s at %s has only %s left from that address",
			what, message.SizeText(n), a, message.SizeText(x.Size), x.Address, message.SizeText(room))
	}
	return nil
}

// fits refuses a transfer that leaves its allocation, which it looks up.
func (h *Heap) fits(ctx context.Context, what string, n int, a message.Addr) error {
	x, err := h.Lookup(ctx, a)
	if err == nil {
		err = Fits(x, what, a, uint64(n))
	}
	if err == nil {
		h.ongoing.begin(x, a+message.Addr(n))
	}
	return err
}

// fitsOn is fits for a call that may be one of many, as when a file is copied part by part: the allocation is looked up for
// the first.
func (h *Heap) fitsOn(ctx context.Context, what string, n int, a message.Addr) error {
	if h.ongoing.goesOn(a, uint64(n), time.Now()) {
		return nil
	}
	return h.fits(ctx, what, n, a)
}

// ongoing knows where the long transfers of this client have come to. A call that begins where another one has ended goes on
// with its transfer, and the allocation that was looked up still counts. If somebody frees it meanwhile, the transfer writes
// into freed memory, and another look would not prevent that.
type ongoing struct {
	mu  sync.Mutex
	all [4]struct { // the oldest first
		x   message.Allocation
		end message.Addr // where it goes on
		at  time.Time    // when the last call began
	}
}

// partMost is how long one part of a transfer takes at most, as a rule.
const partMost = 5 * time.Second

func (o *ongoing) begin(x message.Allocation, end message.Addr) {
	o.mu.Lock()
	defer o.mu.Unlock()
	copy(o.all[:], o.all[1:])
	last := &o.all[len(o.all)-1]
	last.x, last.end, last.at = x, end, time.Now()
}

// goesOn says whether n bytes at a are the next part of a transfer, and within its allocation.
func (o *ongoing) goesOn(a message.Addr, n uint64, now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range o.all {
		if t := &o.all[i]; t.end == a && now.Sub(t.at) < partMost && Fits(t.x, "", a, n) == nil {
			t.end, t.at = a+message.Addr(n), now
			return true
		}
	}
	return false
}

// stop forgets the transfers: an answer did not fit to what was looked up.
func (o *ongoing) stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	clear(o.all[:])
}
