package web

import (
	"sync"

	"dmalloc/client"
	"dmalloc/message"
)

const (
	// maxWatchBytes bounds the bookkeeping for the documents that streams watch on one node. Their contents have a bound of their
	// own, watch.DefaultLimit.
	maxWatchBytes = 48 << 20
	// maxEventBytes bounds the memory of the large events that streams are writing on one node.
	maxEventBytes = 48 << 20

	subscriptionCost = 256 // bytes for each document of each stream, without its name and hash
	documentCost     = 768 // bytes for each distinct document, without its name and key
)

// watchBudget accounts for the memory that streams of documents hold. Data that streams share is charged once.
type watchBudget struct {
	documents sharedCosts[string] // by name
	events    sharedCosts[*byte]  // by the address of their text
}

func newWatchBudget() *watchBudget {
	return &watchBudget{
		documents: sharedCosts[string]{pool: newPool(maxWatchBytes, 0), held: map[string]sharedCost{}},
		events:    sharedCosts[*byte]{pool: newPool(maxEventBytes, 0), held: map[*byte]sharedCost{}},
	}
}

// subscribe charges a caller for watching the documents in seen, until it calls release.
func (b *watchBudget) subscribe(who identity, seen []client.Seen) (release func(), err error) {
	names := make([]string, len(seen))
	own := 0 // the bytes that no other stream shares
	for i, s := range seen {
		names[i] = s.Name
		own += subscriptionCost + len(s.Name) + len(s.Hash)
	}

	// A distinct document keeps its name twice: as the name, and in its key.
	release, ok := b.documents.acquire(who, own, names, func(name string) int { return documentCost + 2*len(name) })
	if !ok {
		return nil, message.Errorf(message.Busy, "this node cannot watch %d more documents: its streams have used all %s of the memory for watches; "+
			"close other streams, watch fewer documents, or try another node", len(seen), message.SizeText(maxWatchBytes))
	}
	return release, nil
}

// chargeEvent charges a caller for an event that its stream may be slow to send, until it calls release. The cost is twice the
// size of the text, because the event also retains the document from which the text was made.
func (b *watchBudget) chargeEvent(who identity, text []byte) (release func(), ok bool) {
	// Streams that send the same event share its text, so the address of the first byte identifies it.
	return b.events.acquire(who, 0, []*byte{&text[0]}, func(*byte) int { return 2 * len(text) })
}

// sharedCosts charges a pool for reference-counted objects. The first user of an object pays until the last one releases it.
type sharedCosts[K comparable] struct {
	pool *pool

	mu   sync.Mutex
	held map[K]sharedCost
}

// sharedCost is the charge for one object.
type sharedCost struct {
	users, size int
	payer       *share // the share of the object's first user
}

// acquire charges the caller who for own bytes, which it shares with nobody, and for each object in keys that has no user yet.
// If the total does not fit into the pool, acquire charges nothing and reports false.
func (c *sharedCosts[K]) acquire(who identity, own int, keys []K, cost func(K) int) (release func(), ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	total := own
	for _, k := range keys {
		if c.held[k].users == 0 {
			total += cost(k)
		}
	}

	// The share can outlive the caller's request, and must not keep that in memory. So it gets a stand-in with the same identity.
	payer := c.pool.newShare(&request{caller: who})
	if !payer.tryGrow(int64(total)) {
		return nil, false
	}

	for _, k := range keys {
		x := c.held[k]
		if x.users == 0 {
			x = sharedCost{size: cost(k), payer: payer}
			total -= x.size
		}
		x.users++
		c.held[k] = x
	}
	// Only the unshared bytes remain in total: own, and the extra charge for a new key that is listed twice.
	return func() { c.release(payer, total, keys) }, true
}

// release undoes acquire. It refunds the unshared bytes to payer, and each object that has lost its last user to whoever paid for
// it.
func (c *sharedCosts[K]) release(payer *share, own int, keys []K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	payer.shrink(int64(own))
	for _, k := range keys {
		x := c.held[k]
		x.users--
		if x.users > 0 {
			c.held[k] = x
			continue
		}
		delete(c.held, k)
		x.payer.shrink(int64(x.size))
	}
}

// shrink gives back a part of a share.
func (s *share) shrink(by int64) {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	s.pool.resize(s, s.size-by)
	s.pool.dispatch()
}

// ReserveWatches charges the caller for watching documents, until it calls release.
func (c *Call) ReserveWatches(seen []client.Seen) (release func(), err error) {
	return c.s.watches.subscribe(c.request.caller, seen)
}
