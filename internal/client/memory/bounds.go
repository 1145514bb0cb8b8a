package memory

import (
	"context"
	"sync"
	"time"

	"dmalloc/message"
)

// checkBounds looks up the allocation that contains a, and checks that a transfer of n bytes stays within it. It records the
// transfer, so that checkBoundsCached can skip the lookup for a call that continues it.
func (mc *Client) checkBounds(ctx context.Context, action string, n int, a message.Addr) error {
	x, err := mc.Lookup(ctx, a)
	if err == nil {
		err = x.Fits(action, a, uint64(n))
	}
	if err == nil {
		mc.transfers.begin(x, a+message.Addr(n))
	}
	return err
}

// checkBoundsCached is checkBounds for a call that may be one of a series, as when a file is copied in parts. It looks up the
// allocation only for the first call.
func (mc *Client) checkBoundsCached(ctx context.Context, action string, n int, a message.Addr) error {
	if mc.transfers.continues(a, uint64(n), time.Now()) {
		return nil
	}
	return mc.checkBounds(ctx, action, n, a)
}

// recentTransfers remembers where the client's last large transfers ended. A call that starts where another ended continues that
// transfer, and reuses its lookup. If another client frees the allocation in the meantime, the transfer writes into freed memory,
// but a new lookup would not rule that out either.
type recentTransfers struct {
	mu  sync.Mutex
	all [4]struct { // the oldest first
		x   message.Allocation
		end message.Addr // where the next call is expected to start
		at  time.Time    // when the last call began
	}
}

// maxTransferGap is the longest time between the starts of two calls that count as one transfer.
const maxTransferGap = 5 * time.Second

// begin records a transfer within x whose first call ends at end. It replaces the oldest transfer.
func (r *recentTransfers) begin(x message.Allocation, end message.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	copy(r.all[:], r.all[1:])
	last := &r.all[len(r.all)-1]
	last.x = x
	last.end = end
	last.at = time.Now()
}

// continues reports whether the n bytes at a continue a transfer within its allocation. If so, it advances that transfer.
func (r *recentTransfers) continues(a message.Addr, n uint64, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.all {
		t := &r.all[i]
		follows := t.end == a && now.Sub(t.at) < maxTransferGap
		if follows && t.x.Fits("", a, n) == nil { // the error is not shown, so it needs no action
			t.end = a + message.Addr(n)
			t.at = now
			return true
		}
	}
	return false
}

// reset forgets all transfers. It is called when one fails, because the lookups may be out of date.
func (r *recentTransfers) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.all[:])
}
