package company

import (
	"container/list"
	"encoding/binary"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// This file has the deduplication table, which makes requests safe to retry. A client numbers its requests (Seq), and the company
// stores the reply to each until the client acknowledges it, by sending a later request whose Low is greater than that number.
//
// The table is bounded, so it evicts whole clients. A late retry of an evicted request would then be applied twice. From format 7 on,
// package evicted remembers enough to refuse it instead. For that, a request has a message.Attempt: its age, a hash of its
// idempotency key (Key), and a random ID for this attempt at it. An eviction leaves two traces:
//
//   - The horizon is the time at which the newest evicted reply was last used. A retry that was first sent no later is refused.
//   - A tombstone holds the Key and the ID of the evicted client's attempt. Any other attempt with that Key is refused.
//
// The table may know no Attempt of a client: its request stated none, its entries are older than format 7, or it came from a heap
// snapshot. From format 8 on, the tombstone of such a client holds its ID instead.

const (
	// MaxWindow is how many requests a client may have outstanding. Further ones are refused with Busy.
	MaxWindow = 1 << 16
	// MaxClients is how many clients are remembered. Beyond it, the least recently used one is evicted. The company's weight
	// multiplies this limit and the next.
	MaxClients = 1 << 16
	// MaxStoredReplies limits the stored replies of all clients together. Beyond it, the least recently used client is evicted.
	MaxStoredReplies = 1 << 20
)

// client is the deduplication state of one client.
type client struct {
	id       message.ClientID
	lastSeen uint64 // the company's clock at its last request
	w        *replyWindow

	// since is the table's horizon at the time that this client was added. Later evictions have removed none of this client's
	// replies, so mayHaveEvicted judges its retries by this older horizon.
	since evicted.Horizon
	// attempt is what the client's tombstone will hold. noteAttempt sets it.
	attempt message.Attempt

	sum uint32 // of the other fields, except w
}

func (c *client) checksum() uint32 {
	h := integrity.Hash(0).ID(c.id).Word(c.lastSeen).Word(uint64(c.since))
	return h.Word(c.attempt.Key).Word(uint64(c.attempt.ID)<<32 | uint64(c.attempt.Age)).Sum()
}

func (c *client) seal() { c.sum = c.checksum() }

// check checks the client and its window. Each reply is checked when it is used.
func (c *client) check() {
	if c.sum != c.checksum() || c.w.sum != c.w.checksum() {
		integrity.Fail(ofReplies)
	}
}

// clientAt checks and returns the client at a place in clients.lru.
func clientAt(e *list.Element) *client {
	c := e.Value.(*client)
	c.check()
	return c
}

// clientRef is an item of the index of clients. The index is no map, because a map would miss an ID with a flipped bit without
// notice, and that client's retries would be applied again.
type clientRef struct {
	id    idWords
	place *list.Element
}

// idWords is a client's ID in the form that is fastest to compare.
type idWords struct{ high, low uint64 }

func refTo(id message.ClientID, place *list.Element) clientRef {
	return clientRef{idWords{binary.BigEndian.Uint64(id[:8]), binary.BigEndian.Uint64(id[8:])}, place}
}

func clientLess(a, b clientRef) bool {
	return a.id.high < b.id.high || (a.id.high == b.id.high && a.id.low < b.id.low)
}

func (r clientRef) checksum() uint32 { return integrity.Hash(0).Word(r.id.high).Word(r.id.low).Sum() }

// replyWindow holds a client's stored replies. It is copied on write: one with an older gen is shared with a snapshot.
type replyWindow struct {
	gen     uint64 // clients.gen when the window was created
	low     uint64 // the client has acknowledged all replies below this sequence number
	replies replyList
	sum     uint32 // of the numbers above, and those of replies
}

func (w *replyWindow) checksum() uint32 {
	s := &w.replies
	h := integrity.Hash(0).Word(w.gen).Word(w.low)
	h = h.Word(uint64(s.head)).Word(uint64(len(s.buf))).Word(uint64(cap(s.buf)))
	return h.Word(s.highest).Sum()
}

// seal updates the checksum after a change, and returns w.
func (w *replyWindow) seal() *replyWindow {
	w.sum = w.checksum()
	return w
}

// covers reports whether a reply to request seq may be stored in the window: COMPANY6.
func (w *replyWindow) covers(seq uint64) bool { return seq >= w.low && seq-w.low < MaxWindow }

// clients is the deduplication table.
type clients struct {
	gen        uint64 // counts the snapshots, to tell which windows they share
	byID       ordered.Tree[clientRef]
	lru        *list.List // of *client, least recently used first
	replyCount int        // over all clients

	// localTexts is set once an entry with rules.localTexts was applied. Raft snapshots record it in their version.
	localTexts bool

	// ApplyTo sets keepsHistory, byClient and weight from each entry.
	weight       int         // multiplies the limits (PACKING4)
	keepsHistory bool        // an entry with rules.retryHistory was applied, so evictions are recorded
	limit        int         // the configured number of clients, which applies with keepsHistory if it is below MaxClients
	byClient     bool        // rules.clientTombstones
	evicted      evicted.Set // the tombstones and, in its field Replies, the horizon
}

func newClients(limit int) clients {
	// Until the first entry, the weight is the largest, so that loading a snapshot evicts nothing.
	byID := ordered.NewChecked(ofReplies, clientLess, clientRef.checksum)
	return clients{byID: byID, lru: list.New(), limit: limit, weight: message.MaxWeight}
}

// len returns the number of clients.
func (s *clients) len() int {
	if s.lru.Len() != s.byID.Len() {
		integrity.Fail(ofReplies)
	}
	return s.lru.Len()
}

// placeOf returns a client's place in s.lru, or nil. The caller checks the client with clientAt.
func (s *clients) placeOf(id message.ClientID) *list.Element {
	if last := s.lru.Back(); last != nil && last.Value.(*client).id == id { // requests often come in a series from one client
		return last
	}
	ref, _ := s.byID.Get(refTo(id, nil))
	return ref.place
}

// find returns a client, or nil.
func (s *clients) find(id message.ClientID) *client {
	if e := s.placeOf(id); e != nil {
		return clientAt(e)
	}
	return nil
}

// setWeight sets the factor for the limits on clients, replies and tombstones. If it falls, the table stops growing, and shrinks
// as its entries expire. Only the replies are cut back at once.
func (s *clients) setWeight(weight int) {
	s.weight = weight
	s.evicted.Weight = weight
}

// touch marks a client as most recently used, adding it if necessary, and returns its window for writing.
func (s *clients) touch(id message.ClientID, clock uint64) *replyWindow {
	e := s.placeOf(id)
	if e == nil {
		full := s.len() >= s.weight*MaxClients || (s.keepsHistory && s.len() >= s.weight*s.limit)
		if full {
			s.evict(s.lru.Front(), clock)
		}
		c := &client{id: id, w: (&replyWindow{gen: s.gen}).seal(), since: s.evicted.Replies}
		c.seal()
		e = s.lru.PushBack(c)
		s.byID.ReplaceOrInsert(refTo(id, e))
	}

	s.lru.MoveToBack(e)
	c := clientAt(e)
	c.lastSeen = clock
	c.seal()
	if c.w.gen != s.gen { // a snapshot shares the window, so copy it
		c.w = &replyWindow{gen: s.gen, low: c.w.low, replies: c.w.replies.clone()}
		c.w.seal()
	}
	return c.w
}

// advanceLow drops the replies below low, which the client has acknowledged.
func (s *clients) advanceLow(w *replyWindow, low uint64) {
	if low <= w.low {
		return
	}
	s.replyCount -= w.replies.drop(low)
	w.low = low
	w.seal()
}

// noteAttempt records the Attempt of a request that is about to be applied, for the client that was touched last.
func (s *clients) noteAttempt(a message.Attempt) {
	c := s.lru.Back().Value.(*client)
	if !s.keepsHistory {
		return
	}

	c.attempt = evicted.Join(c.attempt, a) // keeps the key, and notes whether more than one attempt has used it
	// Join ignores an attempt without an idempotency key, which needs no tombstone. Keep its ID anyway. Otherwise c.attempt would
	// stay empty, and evict would take the client for one whose Attempt is unknown.
	if s.byClient && c.attempt.ID == 0 {
		c.attempt.ID = a.ID
	}
	c.seal()
}

// store stores a reply for the client that was touched last.
func (s *clients) store(w *replyWindow, a storedReply) {
	before := w.replies.len()
	w.replies.put(a)
	w.seal()
	s.replyCount += w.replies.len() - before

	// Evict the least recently used clients, but never the one that was just touched. Its lastSeen is the present clock.
	for s.replyCount > s.weight*MaxStoredReplies && s.len() > 1 {
		s.evict(s.lru.Front(), s.lru.Back().Value.(*client).lastSeen)
	}
}

// mayHaveEvicted reports whether a request that has no stored reply may have had one.
func (s *clients) mayHaveEvicted(m *message.Message, clock uint64) bool {
	if s.byClient && s.evicted.RefusesClient(m) {
		return true
	}
	if m.Attempt == (message.Attempt{}) { // with neither an age nor a key, there is nothing more to go by
		return false
	}

	// Refuses compares the request's age with the horizon, and looks for a tombstone of its key. MayHaveLost covers recoveries.
	since := s.evicted.Replies
	if c := s.find(m.Client); c != nil {
		since = c.since
	}
	return s.evicted.Refuses(m.Attempt, since, clock) || s.evicted.MayHaveLost(m, clock)
}

// evict removes a client and its replies. From format 7 on, it records the eviction so that late retries can be refused.
func (s *clients) evict(e *list.Element, clock uint64) {
	c := clientAt(e)
	s.lru.Remove(e)
	// A client whose Attempt is unknown may be using an idempotency key, and retry much later, if it has never acknowledged a reply
	// (low is still 1, the first sequence number). So its client ID gets the tombstone, which refuses that retry (EVICTED6).
	if s.byClient && c.attempt == (message.Attempt{}) && c.w.low == 1 {
		c.attempt = evicted.OfClient(c.id)
	}
	if s.keepsHistory {
		s.evicted.Add(c.attempt, c.lastSeen, clock)
	}

	s.replyCount -= c.w.replies.len()
	s.byID.Delete(refTo(c.id, nil))
}

// expire evicts the clients that have been idle for longer than retention, and removes the tombstones that are as old.
func (s *clients) expire(clock uint64) {
	for e := s.lru.Front(); e != nil && clock-clientAt(e).lastSeen > retention; e = s.lru.Front() {
		s.evict(e, clock)
	}
	s.evicted.Expire(clock)
}

// snapshot lists the clients, least recently used first. It copies a few words per client, and shares the windows.
func (s *clients) snapshot() []client {
	s.gen++
	return s.list()
}

func (s *clients) list() []client {
	all := make([]client, 0, s.len())
	for e := s.lru.Front(); e != nil; e = e.Next() {
		all = append(all, *e.Value.(*client))
	}
	return all
}

// HasReply reports whether m is a retry whose reply is stored.
func (c *Company) HasReply(m *message.Message) (stored bool) {
	if known := c.clients.find(m.Client); known != nil {
		_, stored = known.w.replies.find(m.Seq)
	}
	return stored
}
