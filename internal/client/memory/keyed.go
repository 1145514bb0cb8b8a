package memory

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// This file has the allocations with an idempotency key. One that must span companies first asks each company for all of the space,
// and every repetition gets the same stored refusals. But the division into blocks depends on the current free space, which an
// earlier repetition may have taken. So the directory stores the division, and all repetitions run the same two-phase commit.

// allocateKeyed is allocate under an idempotency key. It takes no preallocated block, because the reply must be stored.
func (mc *Client) allocateKeyed(ctx context.Context, s *search) (message.Allocation, error) {
	ctx = mc.fenceIfKeyed(ctx)
	if !mc.maySpanKeyed(s.size) {
		x, err := mc.mallocInOne(ctx, s)
		if err == errNoCompany {
			err = cmp.Or(s.alarm, mc.keyedTooLarge(s.size))
		}
		return x, err
	}

	// One key may cover several allocations, which their sequence numbers tell apart.
	label := fmt.Sprint("malloc ", mc.RequestsIssued())
	x, again, err := mc.askNextCompany(ctx, s)
	if again {
		if err := mc.excludeNewCompanies(ctx, label, s); err != nil {
			return x, err
		}
		x, err = mc.mallocInOne(ctx, s)
	}
	if err == errNoCompany {
		return mc.mallocSpanningKeyed(ctx, label, s.size, s.options)
	}
	return x, err
}

// keyedTooLarge returns the error for a keyed allocation that fits in no single company, and may not span several: see
// maySpanKeyed.
func (mc *Client) keyedTooLarge(size uint64) error {
	var sum uint64
	for _, c := range mc.Directory().Companies[1:] {
		sum += c.Capacity
	}
	if size > sum {
		return message.Errorf(message.OutOfMemory,
			"cannot allocate %s: the cluster's total capacity is %s; request less, or run `node add` to add a node",
			message.SizeText(size), message.SizeText(sum))
	}

	all := mc.spaces() // the estimated free space of each company, largest first
	var free uint64
	for _, s := range all {
		free += s.Bytes
	}
	if free < size || size <= message.PageSize { // the key is not the obstacle
		return outOfMemoryError(size, ring.Cause(mc.Directory()), all)
	}

	largest := all[0]
	return message.Errorf(message.OutOfMemory, "cannot allocate %s: during a rolling upgrade, a request with an idempotency key must fit in one company, and the largest free range is about %s, in company %s (nodes %s); request less, or send the request without the key",
		message.SizeText(size), message.SizeText(largest.Bytes), largest.ID, rpc.NodeList(largest.Nodes))
}

// keyedSpanFormat is the first data format in which that is allowed. In an older cluster, a node of the previous release would refuse
// the retry of such an allocation, although it exists.
const keyedSpanFormat = 10

// maySpanKeyed reports whether mc has an idempotency key under which size bytes may span companies.
func (mc *Client) maySpanKeyed(size uint64) bool {
	return mc.Key() != nil && size > message.PageSize && mc.Directory().Format() >= keyedSpanFormat
}

// excludeNewCompanies marks as tried the companies that have been added since the request first met a full one. A repetition would
// otherwise allocate there, and never reach the spanning allocation that an earlier one has made.
func (mc *Client) excludeNewCompanies(ctx context.Context, label string, s *search) error {
	count, err := idempotency.Pin(ctx, mc.Client, label+" companies", idempotency.Lookup[int]{Value: len(mc.Directory().Companies)})
	if err == nil && count > len(mc.Directory().Companies) {
		_, err = mc.Decided(ctx)
	}
	for c := count; c <= int(message.MaxCompany); c++ {
		s.exclude(message.CompanyID(c))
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
func (mc *Client) mallocSpanningKeyed(ctx context.Context, label string, size uint64, o Options) (message.Allocation, error) {
	for try := 0; ; try++ {
		a, again, err := mc.trySpanningKeyed(ctx, fmt.Sprint(label, " try ", try), size, o)
		if !again || try >= lastSpanningTry {
			return a, err
		}
	}
}

// trySpanningKeyed makes one try. again reports that no repetition of this try can allocate.
func (mc *Client) trySpanningKeyed(
	ctx context.Context, label string, size uint64, o Options,
) (a message.Allocation, again bool, err error) {
	plan, err := idempotency.Pin(ctx, mc.Client, label, mc.planSpanning(ctx, size))
	if err != nil {
		return a, false, err
	}

	mc = mc.On(mc.WithKey(plan.Client))
	home := plan.Blocks[0].Company
	if len(plan.Blocks) == 1 { // the company is new, or has regained space since its refusal
		a, err = mc.mallocAt(ctx, home, size, o)
		return a, message.CodeOf(err) == message.OutOfMemory && !isNameRefusal(err), err
	}

	// The stored reply to a RESERVE outlives the reservation. The home refuses the COMMIT then, but remembers an abort only for
	// ClientExpiry, whereas each repetition renews the stored reply. So abort an old try again, unless it has committed.
	txn := message.Txn{Client: mc.ID(), Seq: 1}
	if time.Since(plan.Made) > message.ClientExpiry/2 {
		m := message.New(message.OUTCOME)
		m.Txn = txn
		if _, err := mc.Ask(ctx, home, m); err != nil {
			return a, false, err
		}
	}
	return mc.commitBlocks(ctx, txn, plan.Blocks, size, o)
}

// planSpanning divides size among the companies by their current free space.
func (mc *Client) planSpanning(ctx context.Context, size uint64) idempotency.Lookup[spanPlan] {
	base := mc.Unkeyed() // it has the real estimates of free space
	d, err := mc.Decided(ctx)
	if err == nil {
		err = base.refreshFreeSpace(ctx)
	}
	var blocks []message.Block
	if err == nil {
		blocks, err = base.divide(size)
	}
	if err != nil {
		return idempotency.Lookup[spanPlan]{Err: err}
	}
	return idempotency.Lookup[spanPlan]{Value: spanPlan{rpc.NewID(), blocks, time.Now()}, FoundIn: d.Company(blocks[0].Company)}
}
