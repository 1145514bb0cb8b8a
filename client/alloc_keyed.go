package client

import (
	"context"
	"fmt"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/names"
	"dmalloc/message"
)

// This file lets an allocation with an idempotency key span companies. Such a request first asks each company for all of the space,
// and every repetition gets the same stored refusals. But the division into blocks depends on the current free space, which an
// earlier repetition may have taken. So the directory stores the division, and all repetitions run the same two-phase commit.

// keyedSpanFormat is the first data format in which that is allowed. In an older cluster, a node of the previous release would refuse
// the retry of such an allocation, although it exists.
const keyedSpanFormat = 10

// maySpanKeyed reports whether h has an idempotency key under which size bytes may span companies.
func (h *Heap) maySpanKeyed(size uint64) bool {
	return h.key != nil && size > message.PageSize && h.directory().Format() >= keyedSpanFormat
}

// excludeNewCompanies marks as tried the companies that have been added since the request first met a full one. A repetition would
// otherwise allocate there, and never reach the spanning allocation that an earlier one has made.
func (h *Heap) excludeNewCompanies(ctx context.Context, label string, tried map[message.CompanyID]bool) error {
	count, err := idempotency.Pin(ctx, caller{h}, label+" companies", func() (int, error) { return len(h.directory().Companies), nil })
	if err == nil && count > len(h.directory().Companies) {
		_, err = h.readDirectory(ctx)
	}
	for c := count; c <= int(message.MaxCompany); c++ {
		tried[message.CompanyID(c)] = true
	}
	return err
}

// spanPlan is what the directory stores for one try at a keyed spanning allocation.
type spanPlan struct {
	// Client sends the try's messages. It is random, because the companies may keep their replies for longer than the directory
	// keeps the plan, and those replies must not answer for a new one.
	Client message.ClientID
	Blocks []message.Block
	Made   time.Time
}

// mallocSpanningKeyed is mallocSpanning under an idempotency key. label is unique to the allocation within the request.
// Each try has a client ID of its own, so a repetition replays the failed tries from the stored replies, and then reaches the last.
func (h *Heap) mallocSpanningKeyed(ctx context.Context, label string, size uint64, o MallocOptions) (message.Allocation, error) {
	for try := 0; ; try++ {
		a, again, err := h.trySpanningKeyed(ctx, fmt.Sprint(label, " try ", try), size, o)
		if !again || try >= lastSpanningTry {
			return a, err
		}
	}
}

// trySpanningKeyed makes one try. again reports that no repetition of this try can allocate.
func (h *Heap) trySpanningKeyed(
	ctx context.Context, label string, size uint64, o MallocOptions,
) (a message.Allocation, again bool, err error) {
	plan, err := idempotency.PinLookup(ctx, caller{h}, label, func() (spanPlan, *message.Company, error) {
		base := h.unkeyed() // it has the real estimates of free space
		d, err := h.readDirectory(ctx)
		if err == nil {
			err = base.refreshFreeSpace(ctx)
		}
		if err != nil {
			return spanPlan{}, nil, err
		}
		blocks, err := base.divide(size)
		if err != nil {
			return spanPlan{}, nil, err
		}
		return spanPlan{idempotency.NewID(), blocks, time.Now()}, d.Company(blocks[0].Company), nil
	})
	if err != nil {
		return a, false, err
	}

	h = h.Idempotent(plan.Client)
	home := plan.Blocks[0].Company
	if len(plan.Blocks) == 1 { // the company is new, or has regained space since its refusal
		a, err = h.mallocAt(ctx, home, size, o)
		_, nameRefused := err.(names.Refusal)
		return a, message.CodeOf(err) == message.OutOfMemory && !nameRefused, err
	}

	// The stored reply to a RESERVE outlives the reservation. The home refuses the COMMIT then, but remembers an abort only for
	// ClientExpiry, whereas each repetition renews the stored reply. So abort an old try again, unless it has committed.
	txn := message.Txn{Client: h.id, Seq: 1}
	if time.Since(plan.Made) > message.ClientExpiry/2 {
		m := message.New(message.OUTCOME)
		m.Txn = txn
		if _, err := rpc.Ask(ctx, caller{h}, home, m); err != nil {
			return a, false, err
		}
	}
	return h.commitBlocks(ctx, txn, plan.Blocks, size, o)
}

// allocationLabel names the allocation that h is about to make. One key may cover several, which their sequence numbers tell apart.
func (h *Heap) allocationLabel() string { return fmt.Sprint("malloc ", h.seqs.Issued()) }
