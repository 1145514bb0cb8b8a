package prealloc

import (
	"slices"
	"sort"
	"time"

	"dmalloc/block"
	"dmalloc/message"
)

const (
	MaxRuns    = message.MaxRuns // runs per node; beyond that, it allocates through the log
	maxClasses = 32              // sizes tracked; beyond that, the least recently used one without runs is dropped

	Burst         = 200 * time.Millisecond // two requests this close together justify a run; a pause this long closes it
	claimInterval = 50 * time.Millisecond  // longest delay before a block that was handed out is claimed
	idleTimeout   = 30 * time.Second       // an unused run is returned after this time
	retryDelay    = 100 * time.Millisecond // before a failed request is retried
	fullBackoff   = 5 * time.Second        // pause in requesting runs when space is short
)

// Kind is the type of an Ask.
type Kind uint8

const (
	Run    Kind = iota // reserve a new run
	Claim              // report the blocks that were handed out, and open or close further ones
	Settle             // end a run
)

// Ask is a request that the caller must send to a company. At most one Claim or Settle is in flight per run, and at most one Run
// per size.
type Ask struct {
	Kind    Kind
	Size    uint64            // Run: block size
	Count   uint64            // Run: number of blocks
	Company message.CompanyID // Claim, Settle: the run's company
	Number  uint64            // Claim, Settle: the run's number
	Handed  uint64            // Claim, Settle: number of blocks handed out
	End     uint64            // Claim: open the blocks below this index
	Order   uint64            // Claim: sequence number within the run, so that a late Claim has no effect
}

// Given is a run that a company has reserved.
type Given struct {
	Company message.CompanyID
	Number  uint64
	End     uint64          // the blocks below this index are open
	Pieces  []message.Block // the address ranges that contain the blocks
}

// Out is a block that Take has handed out. Before the caller reveals the address, it must record in its file that Handed blocks
// of run Number are handed out. Each run has its own record in that file, and Slot is the index of the record.
type Out struct {
	Company message.CompanyID
	Address message.Addr
	Number  uint64
	Handed  uint64
	Slot    int
}

// reservation is the node's state of one run. Its blocks are handed out in order, so a few indexes into blocks describe it:
//
//	0 ────────── claimed ────────── handed ──────── end ──────────── len(blocks)
//	  handed out,        handed out,         open        reserved,
//	  and claimed        not claimed                     not open
//
// The node and the company may disagree about which blocks are open while a Claim is unanswered. The node therefore keeps two
// bounds. end is the safe one for handing out blocks: it falls when a closing Claim is sent, and rises only with a reply. maxEnd is
// the safe one for deciding that the run is closed: it rises when an opening Claim is sent, and falls only with a reply.
type reservation struct {
	company message.CompanyID
	number  uint64
	blocks  []message.Addr
	slot    int // see Out.Slot

	claimed int // the company has confirmed that the blocks below it were handed out
	handed  int // the blocks below it were handed out; Take advances it
	end     int // the blocks below it may be handed out
	maxEnd  int // the blocks below it may be open at the company

	// What Due needs to choose the next request.
	inFlight       bool          // a Claim or Settle is in flight
	claims         uint64        // number of Claims sent; see Ask.Order
	retryAt        time.Duration // no request is sent before this time, because the last one has failed
	unclaimedSince time.Duration // when the oldest unclaimed block was handed out
	mustClose      bool          // CloseAll or CloseRunOf wants the run closed without delay
	closedAt       time.Duration // when the run was last closed, or -1; only a Take after that opens it again
	settling       bool          // the run is being returned, and hands out no more blocks
}

// left returns the number of blocks that have not been handed out.
func (r *reservation) left() int { return len(r.blocks) - r.handed }

// sizeClass holds the runs of one block size, in the order in which they are used, and tracks the demand for that size.
//
// A size is busy if Take was called for it less than Burst ago, and otherwise idle. A busy size keeps its open blocks. It is in
// demand if that Take also followed the one before it within Burst. Only a size in demand gets more blocks.
type sizeClass struct {
	size      uint64
	runs      []*reservation
	lastTake  time.Duration // when Take was last called for the size
	used      bool          // Take has been called, so lastTake is valid
	burst     bool          // the last two calls of Take were less than Burst apart
	inFlight  bool          // a request for a new run (an Ask of the kind Run) is in flight
	mustClose bool          // close that new run as soon as it arrives; CloseAll sets it
	retryAt   time.Duration // no new run is requested before this time
}

// Pool holds the runs of a node.
type Pool struct {
	runLength    int // blocks per run
	classes      map[uint64]*sizeClass
	slots        [MaxRuns]bool // the records of the caller's file that are in use; see Out.Slot
	lastCloseAll time.Duration // when CloseAll was last called, or -1; only sizes requested since then open or reserve blocks
	ended        bool          // End has been called
	rows         []Row         // the result of End
}

// New returns a Pool that requests runs of the given number of blocks.
func New(blocks int) *Pool {
	return &Pool{runLength: blocks, classes: map[uint64]*sizeClass{}, lastCloseAll: -1}
}

// Take hands out an open block of the given size, if there is one. If kick is true, an Ask may have become due, and the caller
// should call Due without waiting for its timer.
func (pool *Pool) Take(size uint64, now time.Duration) (out Out, ok, kick bool) {
	if pool.ended || pool.runLength == 0 || size == 0 || size > message.MaxRunSize {
		return Out{}, false, false
	}
	c := pool.class(size, now)
	if c == nil {
		return Out{}, false, false
	}

	c.burst = c.used && now-c.lastTake < Burst
	c.lastTake = now
	c.used = true

	for _, r := range c.runs {
		if r.settling || r.handed >= r.end {
			continue
		}
		if r.handed == r.claimed { // this is the first unclaimed block, so a Claim will be due after claimInterval
			r.unclaimedSince = now
			kick = true
		}
		a := r.blocks[r.handed]
		r.handed++

		// Due opens more blocks, or reserves the next run, at these thresholds. A run has at most MaxOpen open blocks.
		open := r.end - r.handed
		if open == message.MaxOpen/2 || open == 0 || r.left() == pool.runLength/4 {
			kick = true
		}
		out = Out{Company: r.company, Address: a, Number: r.number, Handed: uint64(r.handed), Slot: r.slot}
		return out, true, kick
	}
	return Out{}, false, c.burst // no block is open; during a burst, Due should get some
}

// class returns the class for size. If the class is new and the table is full, it evicts the least recently used class without
// runs, or returns nil if there is none.
func (pool *Pool) class(size uint64, now time.Duration) *sizeClass {
	if c := pool.classes[size]; c != nil {
		return c
	}
	if len(pool.classes) >= maxClasses {
		var oldest *sizeClass
		for _, c := range pool.classes {
			evictable := len(c.runs) == 0 && !c.inFlight
			if evictable && (oldest == nil || c.olderThan(oldest)) {
				oldest = c
			}
		}
		if oldest == nil {
			return nil
		}
		delete(pool.classes, oldest.size)
	}

	c := &sizeClass{size: size, lastTake: now}
	pool.classes[size] = c
	return c
}

// olderThan reports whether c was used less recently than other. The size breaks a tie.
func (c *sizeClass) olderThan(other *sizeClass) bool {
	return c.lastTake < other.lastTake || (c.lastTake == other.lastTake && c.size < other.size)
}

// sorted returns the classes by size, so that results do not depend on map order.
func (pool *Pool) sorted() []*sizeClass {
	all := make([]*sizeClass, 0, len(pool.classes))
	for _, c := range pool.classes {
		all = append(all, c)
	}
	sort.Slice(all, func(i, j int) bool { return all[i].size < all[j].size })
	return all
}

// Due returns the requests to send now, and the time until another can become due without a new event. For each size, it first
// collects the Claim or Settle of each run, and then decides whether to reserve another run.
//
// A size can have several runs, because the next one is reserved before the current one is used up. Only the first run that has
// blocks left may open more of them.
func (pool *Pool) Due(now time.Duration) (asks []Ask, wait time.Duration) {
	wait = idleTimeout
	wakeAt := func(t time.Duration) { wait = min(wait, max(t-now, time.Millisecond)) } // shortens wait so that it ends by t
	if pool.ended {
		return nil, wait
	}

	for _, c := range pool.sorted() {
		busy := c.used && now-c.lastTake < Burst
		left := 0     // blocks that the runs can still hand out
		first := true // stays true until the loop has passed a run that has blocks left
		for _, r := range c.runs {
			if r.settling {
				continue
			}
			left += r.left()
			if r.inFlight {
				first = first && r.left() == 0
				continue
			}
			if now < r.retryAt {
				wakeAt(r.retryAt)
			} else if a, ok := pool.dueForRun(c, r, busy, first, now, wakeAt); ok {
				r.inFlight = true
				asks = append(asks, a)
			}
			first = first && r.left() == 0
		}

		if busy {
			wakeAt(c.lastTake + Burst) // the size is idle from then on, and its runs must be closed
		}

		// Reserve another run if the size is in demand and its runs are nearly used up. Demand from before CloseAll does not count.
		inDemand := busy && c.burst && c.lastTake > pool.lastCloseAll
		runningLow := left <= pool.runLength/4
		if !inDemand || !runningLow || c.inFlight || pool.freeSlot() < 0 {
			continue
		}
		if now < c.retryAt {
			wakeAt(c.retryAt)
			continue
		}
		c.inFlight = true
		pool.slots[pool.freeSlot()] = true // reserved for the requested run; Gave finds it again with pendingSlot
		asks = append(asks, Ask{Kind: Run, Size: c.size, Count: uint64(pool.runLength)})
	}
	return asks, wait
}

// dueForRun returns the Claim or Settle that is due for r, if any. busy says whether the size is busy (see sizeClass), and first
// that all earlier runs of the size are used up. If a Claim will be due later, dueForRun passes that time to wakeAt.
func (pool *Pool) dueForRun(
	c *sizeClass,
	r *reservation,
	busy, first bool,
	now time.Duration,
	wakeAt func(time.Duration),
) (Ask, bool) {
	// claim returns a Claim that reports the blocks handed out, and leaves those below end open.
	claim := func(end int) (Ask, bool) {
		r.maxEnd = max(r.maxEnd, end)
		r.claims++
		return Ask{
			Kind:    Claim,
			Company: r.company,
			Number:  r.number,
			Handed:  uint64(r.handed),
			End:     uint64(end),
			Order:   r.claims,
		}, true
	}

	idleButOpen := !busy && r.maxEnd > r.handed
	inDemand := busy && c.burst && c.lastTake > max(r.closedAt, pool.lastCloseAll)
	fewOpen := r.end-r.handed <= message.MaxOpen/2
	canOpenMore := r.end < len(r.blocks)
	hasUnclaimed := r.handed > r.claimed

	// The first case that applies wins. In order, the cases close the run, open more blocks, report the blocks that were handed
	// out, wait to report them, and settle the run. A Claim that closes or opens blocks includes that report too.
	switch {
	case r.mustClose || idleButOpen:
		r.end = r.handed // RUN1: stop handing out the blocks that are being closed
		r.closedAt = now
		return claim(r.handed)
	case inDemand && first && fewOpen && canOpenMore:
		return claim(min(r.handed+message.MaxOpen, len(r.blocks))) // opens more blocks
	case hasUnclaimed && (r.left() == 0 || now-r.unclaimedSince >= claimInterval):
		return claim(max(r.end, r.handed)) // only reports, and leaves the same blocks open
	case hasUnclaimed:
		wakeAt(r.unclaimedSince + claimInterval)
	case !busy && now-c.lastTake >= idleTimeout:
		r.settling = true
		return Ask{Kind: Settle, Company: r.company, Number: r.number, Handed: uint64(r.handed)}, true
	}
	return Ask{}, false
}

// freeSlot returns the index of an unused record of the caller's file, or -1 if the node already has MaxRuns runs.
func (pool *Pool) freeSlot() int { return slices.Index(pool.slots[:], false) }

// find returns the run with the given company and number and its class, or nil if the run has been dropped.
func (pool *Pool) find(company message.CompanyID, number uint64) (*sizeClass, *reservation) {
	for _, c := range pool.classes {
		for _, r := range c.runs {
			if r.company == company && r.number == number {
				return c, r
			}
		}
	}
	return nil, nil
}

// drop removes a run and frees its slot.
func (pool *Pool) drop(c *sizeClass, r *reservation) {
	c.runs = slices.DeleteFunc(c.runs, func(x *reservation) bool { return x == r })
	pool.slots[r.slot] = false
}

// DropGeneration drops the runs of a company with numbers below first, because the company has started a new generation without them.
func (pool *Pool) DropGeneration(company message.CompanyID, first uint64) {
	for _, c := range pool.classes {
		for _, r := range slices.Clone(c.runs) {
			if r.company == company && r.number < first {
				pool.drop(c, r)
			}
		}
	}
}

// Gave records the result of a Run request. g is nil if the request was rejected or got no reply, and full means that no company
// had space. Gave returns false if the pool no longer expects the run, as after End.
func (pool *Pool) Gave(a Ask, g *Given, full bool, now time.Duration) bool {
	c := pool.classes[a.Size]
	if c == nil || !c.inFlight {
		return false
	}
	c.inFlight = false
	slot := pool.pendingSlot()
	if g == nil {
		c.mustClose = false
		pool.slots[slot] = false
		c.retryAt = now + retryDelay
		if full {
			c.retryAt = now + fullBackoff
		}
		return true
	}

	// Cut the pieces into blocks. A block's footprint is its size with padding.
	footprint := message.Addr(block.Footprint(a.Size))
	r := &reservation{company: g.Company, number: g.Number, slot: slot, mustClose: c.mustClose, closedAt: -1}
	c.mustClose = false
	for _, p := range g.Pieces {
		for at := p.Address; at+footprint <= p.Address+message.Addr(p.Size); at += footprint {
			r.blocks = append(r.blocks, at)
		}
	}

	r.end = min(int(min(g.End, message.MaxRun)), len(r.blocks)) // the inner min keeps the conversion from overflowing
	r.maxEnd = r.end
	if len(r.blocks) <= pool.runLength/2 { // space is short, so another request would not get more
		c.retryAt = now + fullBackoff
	}
	c.runs = append(c.runs, r)
	return true
}

// pendingSlot returns a slot that Due has reserved for a Run in flight: one that is taken, but belongs to no run. Such slots are
// interchangeable.
func (pool *Pool) pendingSlot() int {
	used := [MaxRuns]bool{}
	for _, c := range pool.classes {
		for _, r := range c.runs {
			used[r.slot] = true
		}
	}
	for i := range pool.slots {
		if pool.slots[i] && !used[i] {
			return i
		}
	}
	return 0 // unreachable: every Run in flight has a slot
}

// Outcome is the result of a Claim or Settle.
type Outcome uint8

const (
	Did     Outcome = iota // the company has applied the request
	Unknown                // no reply, or a temporary rejection; the request is retried
	Fenced                 // the company no longer has this run for this session
)

// Done records the result of a Claim or Settle. For a Claim, end is the index below which the company now has blocks open.
func (pool *Pool) Done(a Ask, o Outcome, end uint64, now time.Duration) {
	c, r := pool.find(a.Company, a.Number)
	if r == nil {
		return
	}
	r.inFlight = false
	switch {
	case o == Fenced, o == Did && a.Kind == Settle:
		pool.drop(c, r)
	case o == Unknown:
		r.retryAt = now + retryDelay
	default:
		pool.applyClaim(c, r, a, end, now)
	}
}

// applyClaim records a successful Claim. The company now has the blocks below end open.
func (pool *Pool) applyClaim(c *sizeClass, r *reservation, a Ask, end uint64, now time.Duration) {
	r.claimed = max(r.claimed, int(a.Handed))
	r.unclaimedSince = now // blocks that were handed out while the Claim was in flight count as unclaimed from now
	r.maxEnd = int(min(end, uint64(len(r.blocks))))
	closedRun := a.Handed == a.End // the Claim left no block open
	if closedRun {
		// Take has had no open block since the Claim was sent, so the company knows of every block that was handed out.
		r.end = r.handed
		r.mustClose = false
	} else {
		// The Claim kept open at least the blocks that could be handed out when it was sent.
		r.end = max(r.handed, r.maxEnd)
	}
	if r.claimed == len(r.blocks) { // all blocks are claimed, so there is nothing to settle
		pool.drop(c, r)
	}
}

// CloseAll makes Due claim every block that was handed out, and close all runs. A company treats an open block as allocated, so
// it knows exactly which blocks are in use only when the run is closed (RUN3). The Allocator of package holder calls CloseAll
// when it is asked to report its blocks, and then waits until Closing is false.
func (pool *Pool) CloseAll(now time.Duration) {
	pool.lastCloseAll = now
	for _, c := range pool.classes {
		c.mustClose = c.inFlight // a run that has been requested will arrive with open blocks
		for _, r := range c.runs {
			if !r.settling && (r.handed > r.claimed || r.maxEnd > r.handed) {
				r.mustClose = true
			}
		}
	}
}

// CloseRunOf closes the run that contains block a, as CloseAll does, if a was handed out but not yet claimed.
func (pool *Pool) CloseRunOf(a message.Addr) {
	if r := pool.unclaimedRunOf(a); r != nil {
		r.mustClose = true
	}
}

// Closing reports whether a run that CloseAll or CloseRunOf marked has not been closed yet.
func (pool *Pool) Closing() bool {
	for _, c := range pool.classes {
		if c.mustClose {
			return true
		}
		for _, r := range c.runs {
			if r.mustClose {
				return true
			}
		}
	}
	return false
}

// unclaimedRunOf returns the run that contains block a if a was handed out but not yet claimed, and nil otherwise.
func (pool *Pool) unclaimedRunOf(a message.Addr) *reservation {
	for _, c := range pool.classes {
		for _, r := range c.runs {
			if i, ok := slices.BinarySearch(r.blocks, a); ok && i >= r.claimed && i < r.handed {
				return r
			}
		}
	}
	return nil
}

// Handed reports whether block a was handed out but not yet claimed. If so, it returns the number of its run, and how many blocks
// of that run are handed out. A FREE of the block carries these numbers, and so also acts as a Claim (RUN7).
func (pool *Pool) Handed(a message.Addr) (number, handed uint64, ok bool) {
	r := pool.unclaimedRunOf(a)
	if r == nil {
		return 0, 0, false
	}
	return r.number, uint64(r.handed), true
}

// Row is the number of blocks handed out from one run.
type Row struct {
	Company message.CompanyID
	Number  uint64
	Handed  uint64
}

// End shuts the Pool down, and returns the number of blocks handed out from each run. No further Claims are needed, because the
// SETTLE of the session carries these numbers. Later calls return the same rows.
func (pool *Pool) End() []Row {
	if pool.ended {
		return pool.rows
	}
	for _, c := range pool.sorted() {
		for _, r := range c.runs {
			pool.rows = append(pool.rows, Row{r.company, r.number, uint64(r.handed)})
		}
	}
	pool.ended = true
	pool.classes = map[uint64]*sizeClass{}
	return pool.rows
}

// Stats summarizes a Pool.
type Stats struct {
	Runs, Left uint64 // number of runs, and of their blocks not yet handed out
}

// Stats returns the current statistics.
func (pool *Pool) Stats() (x Stats) {
	for _, c := range pool.classes {
		for _, r := range c.runs {
			x.Runs++
			x.Left += uint64(r.left())
		}
	}
	return x
}
