package web

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// reserveDivisor makes each of a pool's two reserves a quarter of its limit.
const reserveDivisor = 4

// pool shares a limited resource among callers (WEB11): slots for requests or streams, or bytes of memory. A caller is a token
// together with an IP address. What one request holds is its share, and a share that is not empty is a holder.
//
//	0                       limit           +1/4            +1/2
//	├── anybody ──────────────┼── address ────┼── token ──────┤
//	                              reserve         reserve
//
// A single caller may use the whole limit, because it may be a proxy for many users. Beyond the limit are two reserves, which
// keep that caller from starving the others. An amount is light if it is less than half of one reserve. The address reserve
// admits a caller whose own holding is light. The token reserve admits it only if its token's holding, at all addresses, is
// light.
//
// A share can grow in three ways:
//
//	tryGrow   succeeds if the amount fits now, and otherwise fails
//	displace  for slots, after tryGrow has failed: evicts a blocked request, and takes over its share
//	grow      for memory: waits in the queue, and evicts blocked requests meanwhile
//
// To evict a request is to abort it. That is allowed only once it has been blocked for longer than the grace period, for example
// because its sender has stopped in the middle of the body.
type pool struct {
	limit int64
	grace time.Duration // how long a holder may be blocked before it can be evicted

	mu        sync.Mutex            // guards the fields below, and the fields of all shares
	used      int64                 // the sum of all shares
	byToken   map[*credential]int64 // what each token holds, at all addresses
	byCaller  map[identity]int64    // what each token holds at each address
	holders   []*share              // in no order
	queue     []*share              // the shares that wait in grow: the holders and then the others, each oldest first
	overdrawn *share                // the one holder that was let past the limit to break a deadlock: see overdraft
}

// share is what one request holds of a pool.
type share struct {
	pool    *pool
	request *request
	size    int64         // what it holds; only pool.resize changes it
	index   int           // its position in pool.holders, while size > 0
	want    int64         // while it is in pool.queue: the total size that it waits for
	granted chan struct{} // pool.dispatch closes it when the share has that size
}

func newPool(limit int64, grace time.Duration) *pool {
	return &pool{limit: limit, grace: grace, byToken: map[*credential]int64{}, byCaller: map[identity]int64{}}
}

// newShare returns an empty share, which must be released.
func (p *pool) newShare(r *request) *share { return &share{pool: p, request: r} }

func (p *pool) inUse() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used
}

// tryGrow raises the share to size if there is room now.
func (s *share) tryGrow(size int64) bool {
	p := s.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if size <= s.size {
		return true
	}
	first := len(p.queue) == 0 // no share waits ahead of this one
	if !p.fits(s, size, first) {
		return false
	}
	p.resize(s, size)
	return true
}

// displace evicts a blocked request and takes over its share, without waiting for it to end.
func (s *share) displace() bool {
	p := s.pool
	p.mu.Lock()
	defer p.mu.Unlock()

	const alsoQueued = true // a request that waits for memory still holds its slot
	victim := p.victim(s.request.caller, alsoQueued)
	if victim == nil || !victim.request.evict() {
		return false
	}
	p.resize(s, s.size+victim.size)
	p.resize(victim, 0)
	return true
}

// grow raises the share to size. It waits for room until ctx ends, and evicts holders with slow callers meanwhile.
func (s *share) grow(ctx context.Context, size int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Mark the request as waiting. If it is evicted meanwhile, cancel ends the wait, and unblock returns the reason.
	if err := s.request.block(queued, time.Now(), cancel); err != nil {
		return err
	}

	p := s.pool
	p.mu.Lock()
	s.want = max(size, s.size)
	s.granted = make(chan struct{})
	p.enqueue(s)
	p.dispatch()
	p.mu.Unlock()

	tick := time.NewTicker(p.grace / 16) // nothing signals the end of a holder's grace period, so poll
	defer tick.Stop()
	for {
		p.evictFor(s)
		select {
		case <-s.granted:
			return s.request.unblock(nil)
		case <-ctx.Done():
			p.mu.Lock()
			p.queue = slices.DeleteFunc(p.queue, func(x *share) bool { return x == s })
			p.dispatch() // this share may have held up those behind it
			p.mu.Unlock()
			return s.request.unblock(ctx.Err())
		case <-tick.C:
		}
	}
}

// enqueue adds a share to the queue. A holder goes ahead of the empty shares, because what it holds is of no use until it has the
// rest. The caller holds p.mu.
func (p *pool) enqueue(s *share) {
	at := len(p.queue)
	for s.size > 0 && at > 0 && p.queue[at-1].size == 0 {
		at--
	}
	p.queue = slices.Insert(p.queue, at, s)
}

// release empties the share. It can grow again afterwards.
func (s *share) release() { s.lowerTo(0) }

// lowerTo sets the share to size, if it is larger. A nil share holds nothing.
func (s *share) lowerTo(size int64) {
	if s == nil {
		return
	}
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	s.pool.resize(s, min(size, s.size))
	s.pool.dispatch()
}

// held returns the size of the share, which may be nil.
func (s *share) held() int {
	if s == nil {
		return 0
	}
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	return int(s.size)
}

// light reports whether a caller that holds this amount may use a reserve. The amount must be less than half of one reserve.
func (p *pool) light(held int64) bool { return held < p.limit/reserveDivisor/2 }

// fits reports whether s may grow to size. first means that no other share waits ahead of s. Only such a share may use the free
// space within the limit. Any other must qualify for a reserve.
func (p *pool) fits(s *share, size int64, first bool) bool {
	total := p.used - s.size + size
	if first && total <= p.limit {
		return true
	}

	if p.overdrawn != nil && p.overdrawn != s { // an overdraft must not use up the reserves
		total -= p.overdrawn.size
	}
	who := s.request.caller
	reserve := p.limit / reserveDivisor
	fitsAddressReserve := p.light(p.byCaller[who]) && total <= p.limit+reserve
	if fitsAddressReserve {
		return true
	}
	fitsTokenReserve := p.light(p.byToken[who.token]) && total <= p.limit+2*reserve
	return fitsTokenReserve
}

// resize sets the size of a share, and updates the list of holders and the totals. The caller holds p.mu.
func (p *pool) resize(s *share, size int64) {
	switch {
	case size == s.size:
		return
	case s.size == 0:
		s.index = len(p.holders)
		p.holders = append(p.holders, s)
	case size == 0: // move the last holder into its place
		last := len(p.holders) - 1
		moved := p.holders[last]
		moved.index = s.index
		p.holders[s.index] = moved
		p.holders[last] = nil
		p.holders = p.holders[:last]
	}
	delta := size - s.size
	who := s.request.caller
	s.size = size
	p.used += delta
	addOrDelete(p.byToken, who.token, delta)
	addOrDelete(p.byCaller, who, delta)

	overdraftRepaid := p.overdrawn == s && size == 0
	if p.used <= p.limit || overdraftRepaid {
		p.overdrawn = nil
	}
}

// addOrDelete adds delta to an entry of m, and deletes the entry if it becomes zero.
func addOrDelete[K comparable](m map[K]int64, key K, delta int64) {
	if sum := m[key] + delta; sum != 0 {
		m[key] = sum
	} else {
		delete(m, key)
	}
}

// dispatch grants the waiting shares that fit, in the order of the queue. Only a caller that may use a reserve can overtake one that still
// waits. The caller holds p.mu.
func (p *pool) dispatch() {
	grant := func(s *share) {
		p.resize(s, s.want)
		close(s.granted)
	}

	first := true // no share ahead of this one is still waiting
	p.queue = slices.DeleteFunc(p.queue, func(s *share) bool {
		if !p.fits(s, s.want, first) {
			first = false
			return false
		}
		grant(s)
		return true
	})

	if i := p.overdraft(); i >= 0 {
		p.overdrawn = p.queue[i]
		grant(p.queue[i])
		p.queue = slices.Delete(p.queue, i, i+1)
	}
}

// overdraft returns the index in the queue of a share that may exceed the limit, or -1.
//
// Shares grow while their bodies arrive, so the shares in the queue could together hold everything and wait for each other. For
// example, with a limit of 10, two shares hold 5 each and both want 6. To prevent that deadlock, one share is granted as if the
// other queued shares held nothing. The same rule admits a request that is larger than the whole limit, once only queued shares
// hold anything.
//
// There is only one candidate. If a share has already been granted in this way, it is that one, p.overdrawn. Otherwise it is the
// first in the queue.
func (p *pool) overdraft() int {
	active := p.used // what the shares outside the queue hold
	for _, s := range p.queue {
		active -= s.size
	}
	for i, s := range p.queue {
		if p.overdrawn == nil || p.overdrawn == s {
			if active == 0 || active+s.want <= p.limit { // only this one candidate is considered
				return i
			}
			break
		}
	}
	return -1
}

// evictFor evicts one holder for a share in the queue, unless those that are already evicted will free enough.
func (p *pool) evictFor(s *share) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := slices.Index(p.queue, s)
	if at < 0 {
		return
	}

	var short int64 // what s and the shares ahead of it still need, less what evicted holders are about to release
	for _, x := range p.queue[:at+1] {
		short += x.want - x.size
	}
	for _, x := range p.holders {
		if _, _, evicted := x.request.state(); evicted {
			short -= x.size
		}
	}
	if short <= 0 {
		return
	}

	const alsoQueued = false // waiting in this queue is not the fault of a request's sender
	if victim := p.victim(s.request.caller, alsoQueued); victim != nil {
		victim.request.evict()
	}
}

// victim chooses a share to evict among the holders that have been blocked for too long. It prefers the token that holds the most,
// then the address that holds the most, and then the request that has been blocked longest. A request that waits for memory
// qualifies only if alsoQueued is set. victim returns nil if the caller may evict nobody.
func (p *pool) victim(caller identity, alsoQueued bool) (best *share) {
	var bestSince time.Time
	cutoff := time.Now().Add(-p.grace)
	for _, s := range p.holders {
		// A request is working, waiting for its sender or receiver, or queued for memory. since is when it last made progress.
		doing, since, evicted := s.request.state()
		blocked := doing != working && (doing != queued || alsoQueued)
		if evicted || !blocked || since.After(cutoff) {
			continue
		}

		// The caller may not evict from another caller that holds less than it does, unless both have the same token and the
		// caller's own holding is light.
		who := s.request.caller
		if p.compare(who, caller) < 0 {
			lightOnSameToken := who.token == caller.token && p.light(p.byCaller[caller])
			if !lightOnSameToken {
				continue
			}
		}

		// Prefer the caller that holds more and, between equals, the request that has been blocked longer.
		if best == nil || cmp.Or(p.compare(who, best.request.caller), bestSince.Compare(since)) > 0 {
			best, bestSince = s, since
		}
	}
	return best
}

// compare orders two callers by how much their tokens hold, and then by how much they hold at their addresses. The result is
// positive if a holds more.
func (p *pool) compare(a, b identity) int {
	return cmp.Or(cmp.Compare(p.byToken[a.token], p.byToken[b.token]), cmp.Compare(p.byCaller[a], p.byCaller[b]))
}
