package run

import (
	"slices"
	"sort"
	"time"

	"dmalloc/block"
	"dmalloc/message"
)

const (
	MaxRuns    = message.MaxRuns // that a node has at once; beyond them it allocates the usual way
	maxClasses = 32              // sizes that are remembered; beyond them the one asked for least lately is forgotten

	Burst         = 200 * time.Millisecond // a size that is asked for again within it is worth a run; without it blocks are closed
	claimInterval = 50 * time.Millisecond  // for which a hand-out is not told
	idleTimeout   = 30 * time.Second       // for which a run that nobody uses is kept
	retryDelay    = 100 * time.Millisecond // after which what failed is asked again
	fullBackoff   = 5 * time.Second        // for which no run is asked for after there was no room
)

// Kind is what an Ask asks.
type Kind uint8

const (
	Run Kind = iota
	Claim
	Settle
)

// Ask is a message that is due. At most one of each run is under way, and one for a run of each size.
type Ask struct {
	Kind    Kind
	Size    uint64            // Run: of a block
	Count   uint64            // Run: of blocks
	Company message.CompanyID // of the run; not of Run
	Number  uint64            // its
	Handed  uint64            // blocks that are handed out
	End     uint64            // Claim: those below it shall be open
	Order   uint64            // Claim: its number in the run; an older one that comes late does nothing
}

// Given is a run that a company has set aside.
type Given struct {
	Company message.CompanyID
	Number  uint64
	End     uint64          // blocks below it are open
	Pieces  []message.Block // where they lie
}

// Out is a block that is handed out. Before anybody is told of it, it must be kept that Handed blocks of run Number
// are, in Slot, which no other run has.
type Out struct {
	Company message.CompanyID
	Address message.Addr
	Number  uint64
	Handed  uint64
	Slot    int
}

// aside is a run.
type reservation struct {
	company        message.CompanyID
	number         uint64
	blocks         []message.Addr
	handed         int // handed out
	claimed        int // of those the company knows
	end            int // those below may be handed out
	maxEnd         int // those below may be open in the company: an answer may have been lost
	claims         uint64
	slot           int
	inFlight       bool          // a message about it is under way
	unclaimedSince time.Duration // when the first was handed out that is not told
	retryAt        time.Duration // before it nothing is asked
	mustClose      bool          // all that is open is to be told or closed, now
	closedAt       time.Duration // when it was last
	settling       bool          // nothing of it is handed out any more
}

func (r *reservation) left() int { return len(r.blocks) - r.handed }

// class is the runs of one size, in the order in which they are used up.
type sizeClass struct {
	size      uint64
	runs      []*reservation
	lastTake  time.Duration // when one was asked for
	used      bool          // one was
	burst     bool          // the last two were asked for shortly after each other
	inFlight  bool          // a Run is under way
	mustClose bool          // what it brings is to be closed at once
	retryAt   time.Duration
}

// Stock is what a node has aside.
type Stock struct {
	runLength int // a run
	classes   map[uint64]*sizeClass
	slots     [MaxRuns]bool
	lastTell  time.Duration // when Tell was called last: what nobody has asked for since is not asked for
	ended     bool
	rows      []Row // when it did
}

// New makes a stock that asks for so many blocks at once.
func New(blocks int) *Stock {
	return &Stock{runLength: blocks, classes: map[uint64]*sizeClass{}, lastTell: -1}
}

// Take hands a block of a size out, if one is open. kick says that something may be due before the time that Due said.
func (s *Stock) Take(size uint64, now time.Duration) (out Out, ok, kick bool) {
	if s.ended || s.runLength == 0 || size == 0 || size > message.MaxRunSize {
		return Out{}, false, false
	}
	c := s.class(size, now)
	if c == nil {
		return Out{}, false, false
	}
	c.burst = c.used && now-c.lastTake < Burst
	c.lastTake, c.used = now, true
	for _, r := range c.runs {
		if r.settling || r.handed >= r.end {
			continue
		}
		if r.handed == r.claimed {
			r.unclaimedSince, kick = now, true
		}
		a := r.blocks[r.handed]
		r.handed++
		if left := r.end - r.handed; left == message.MaxOpen/2 || left == 0 || r.left() == s.runLength/4 {
			kick = true
		}
		return Out{Company: r.company, Address: a, Number: r.number, Handed: uint64(r.handed), Slot: r.slot}, true, kick
	}
	return Out{}, false, c.burst
}

// class finds a size's, and makes room for a new one.
func (s *Stock) class(size uint64, now time.Duration) *sizeClass {
	if c := s.classes[size]; c != nil {
		return c
	}
	if len(s.classes) >= maxClasses {
		var oldest *sizeClass
		for _, c := range s.classes {
			if len(c.runs) == 0 && !c.inFlight && (oldest == nil || c.lastTake < oldest.lastTake || c.lastTake == oldest.lastTake && c.size < oldest.size) {
				oldest = c
			}
		}
		if oldest == nil {
			return nil
		}
		delete(s.classes, oldest.size)
	}
	c := &sizeClass{size: size, lastTake: now}
	s.classes[size] = c
	return c
}

// sorted are the classes in an order that does not depend on a map's.
func (s *Stock) sorted() []*sizeClass {
	all := make([]*sizeClass, 0, len(s.classes))
	for _, c := range s.classes {
		all = append(all, c)
	}
	sort.Slice(all, func(i, j int) bool { return all[i].size < all[j].size })
	return all
}

// Due is what is to be asked now, and how long nothing else will be, if nothing happens.
func (s *Stock) Due(now time.Duration) (asks []Ask, wait time.Duration) {
	wait = idleTimeout
	wakeAt := func(t time.Duration) { wait = min(wait, max(t-now, time.Millisecond)) }
	if s.ended {
		return nil, wait
	}
	for _, c := range s.sorted() {
		busy := c.used && now-c.lastTake < Burst
		left, first := 0, true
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
			} else if a, ok := s.dueForRun(c, r, busy, first, now, wakeAt); ok {
				r.inFlight = true
				asks = append(asks, a)
			}
			first = first && r.left() == 0
		}
		if busy {
			wakeAt(c.lastTake + Burst)
		}
		if !busy || !c.burst || c.inFlight || c.lastTake <= s.lastTell || left > s.runLength/4 || s.freeSlot() < 0 {
			continue
		}
		if now < c.retryAt {
			wakeAt(c.retryAt)
			continue
		}
		c.inFlight = true
		s.slots[s.freeSlot()] = true // kept for it
		asks = append(asks, Ask{Kind: Run, Size: c.size, Count: uint64(s.runLength)})
	}
	return asks, wait
}

// dueOf is what is to be asked about a run.
func (s *Stock) dueForRun(c *sizeClass, r *reservation, busy, first bool, now time.Duration, wakeAt func(time.Duration)) (Ask, bool) {
	claim := func(end int) (Ask, bool) {
		r.maxEnd = max(r.maxEnd, end)
		r.claims++
		return Ask{Kind: Claim, Company: r.company, Number: r.number, Handed: uint64(r.handed), End: uint64(end), Order: r.claims}, true
	}
	switch {
	case r.mustClose || !busy && r.maxEnd > r.handed:
		r.end, r.closedAt = r.handed, now // RUN1: from now on nothing of it is handed out
		return claim(r.handed)
	case busy && c.burst && c.lastTake > max(r.closedAt, s.lastTell) && first && r.end-r.handed <= message.MaxOpen/2 && r.end < len(r.blocks):
		return claim(min(r.handed+message.MaxOpen, len(r.blocks)))
	case r.handed > r.claimed && (r.left() == 0 || now-r.unclaimedSince >= claimInterval):
		return claim(max(r.end, r.handed))
	case r.handed > r.claimed:
		wakeAt(r.unclaimedSince + claimInterval)
	case !busy && now-c.lastTake >= idleTimeout:
		r.settling = true
		return Ask{Kind: Settle, Company: r.company, Number: r.number, Handed: uint64(r.handed)}, true
	}
	return Ask{}, false
}

func (s *Stock) freeSlot() int { return slices.Index(s.slots[:], false) }

// find is the run that an Ask is about, nil if it is over.
func (s *Stock) find(company message.CompanyID, number uint64) (*sizeClass, *reservation) {
	for _, c := range s.classes {
		for _, r := range c.runs {
			if r.company == company && r.number == number {
				return c, r
			}
		}
	}
	return nil, nil
}

// drop forgets a run that is over.
func (s *Stock) drop(c *sizeClass, r *reservation) {
	c.runs = slices.DeleteFunc(c.runs, func(x *reservation) bool { return x == r })
	s.slots[r.slot] = false
}

// Outgrow forgets the runs of a company with numbers below first: the company has begun anew without them.
func (s *Stock) Outgrow(company message.CompanyID, first uint64) {
	for _, c := range s.classes {
		for _, r := range slices.Clone(c.runs) {
			if r.company == company && r.number < first {
				s.drop(c, r)
			}
		}
	}
}

// Gave is the answer to a Run: nil if there is none, or a refusal. full says that there was no room anywhere. False
// means that the run is not wanted any more.
func (s *Stock) Gave(a Ask, g *Given, full bool, now time.Duration) bool {
	c := s.classes[a.Size]
	if c == nil || !c.inFlight {
		return false
	}
	c.inFlight = false
	slot := s.pendingSlot()
	if g == nil {
		c.mustClose = false
		s.slots[slot] = false
		if c.retryAt = now + retryDelay; full {
			c.retryAt = now + fullBackoff
		}
		return true
	}
	f := message.Addr(block.Footprint(a.Size))
	r := &reservation{company: g.Company, number: g.Number, slot: slot, mustClose: c.mustClose, closedAt: -1}
	c.mustClose = false
	for _, p := range g.Pieces {
		for at := p.Address; at+f <= p.Address+message.Addr(p.Size); at += f {
			r.blocks = append(r.blocks, at)
		}
	}
	r.end = min(int(min(g.End, message.MaxRun)), len(r.blocks))
	r.maxEnd = r.end
	if len(r.blocks) <= s.runLength/2 { // there is not much room; more would not be more
		c.retryAt = now + fullBackoff
	}
	c.runs = append(c.runs, r)
	return true
}

// reserved is a slot that is kept for a run under way.
func (s *Stock) pendingSlot() int {
	used := [MaxRuns]bool{}
	for _, c := range s.classes {
		for _, r := range c.runs {
			used[r.slot] = true
		}
	}
	for i := range s.slots {
		if s.slots[i] && !used[i] {
			return i
		}
	}
	return 0 // there is one for each Run under way
}

// What became of a Claim or a Settle.
type Outcome uint8

const (
	Did     Outcome = iota
	Unknown         // or refused for now: asked again
	Fenced          // the company has no such run of this session any more
)

// Done is the answer to a Claim, with how many blocks the company has open now, or to a Settle.
func (s *Stock) Done(a Ask, o Outcome, end uint64, now time.Duration) {
	c, r := s.find(a.Company, a.Number)
	if r == nil {
		return
	}
	r.inFlight = false
	switch {
	case o == Fenced || o == Did && a.Kind == Settle:
		s.drop(c, r)
	case o == Unknown:
		r.retryAt = now + retryDelay
	default:
		s.applyClaim(c, r, a, end, now)
	}
}

// claimed takes in what a company has open after a Claim. A Claim that opened nothing closed all: since it was asked
// nothing was handed out. Another one opened no less than could be handed out when it was asked.
func (s *Stock) applyClaim(c *sizeClass, r *reservation, a Ask, end uint64, now time.Duration) {
	r.claimed, r.unclaimedSince = max(r.claimed, int(a.Handed)), now
	r.maxEnd = int(min(end, uint64(len(r.blocks))))
	if a.Handed == a.End {
		r.end, r.mustClose = r.handed, false
	} else {
		r.end = max(r.handed, r.maxEnd)
	}
	if r.claimed == len(r.blocks) {
		s.drop(c, r)
	}
}

// Tell has everything told that was handed out, and everything closed, as soon as Due is asked: see Telling.
func (s *Stock) Tell(now time.Duration) {
	s.lastTell = now
	for _, c := range s.classes {
		c.mustClose = c.inFlight
		for _, r := range c.runs {
			if !r.settling && (r.handed > r.claimed || r.maxEnd > r.handed) {
				r.mustClose = true
			}
		}
	}
}

// TellOf is Tell for the run of one block.
func (s *Stock) TellOf(a message.Addr) {
	if r := s.unclaimedRunOf(a); r != nil {
		r.mustClose = true
	}
}

// Telling says whether something is not told yet that Tell has asked for.
func (s *Stock) Telling() bool {
	for _, c := range s.classes {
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

// of finds the run of which a block was handed out that the company may not know of.
func (s *Stock) unclaimedRunOf(a message.Addr) *reservation {
	for _, c := range s.classes {
		for _, r := range c.runs {
			if i, ok := slices.BinarySearch(r.blocks, a); ok && i >= r.claimed && i < r.handed {
				return r
			}
		}
	}
	return nil
}

// Handed says of which run a block is that was handed out and may not be known to be, and how many of it are.
func (s *Stock) Handed(a message.Addr) (number, handed uint64, ok bool) {
	r := s.unclaimedRunOf(a)
	if r == nil {
		return 0, 0, false
	}
	return r.number, uint64(r.handed), true
}

// Row is how much of a run is handed out.
type Row struct {
	Company message.CompanyID
	Number  uint64
	Handed  uint64
}

// End says what was handed out of each run, and ends it all: there is nothing to be told any more, for who settles a
// session tells it. It may be called again.
func (s *Stock) End() []Row {
	if s.ended {
		return s.rows
	}
	for _, c := range s.sorted() {
		for _, r := range c.runs {
			s.rows = append(s.rows, Row{r.company, r.number, uint64(r.handed)})
		}
	}
	s.ended, s.classes = true, map[uint64]*sizeClass{}
	return s.rows
}

// Stats sums a stock up.
type Stats struct {
	Runs, Left uint64 // blocks that are not handed out
}

func (s *Stock) Stats() (x Stats) {
	for _, c := range s.classes {
		for _, r := range c.runs {
			x.Runs++
			x.Left += uint64(r.left())
		}
	}
	return x
}
