package company

import (
	"container/list"

	"dmalloc/internal/core/evicted"
	"dmalloc/message"
)

const (
	// MaxWindow is how many requests of a client may be under way. Beyond it they are refused with Busy.
	MaxWindow = 1 << 16
	// MaxClients is how many clients are remembered. Beyond it the longest unused is forgotten.
	MaxClients = 1 << 16
	// MaxAnswers is how many answers are kept for all clients together. Beyond it the longest unused
	// client is forgotten.
	MaxAnswers = 1 << 20
)

// client is one whose requests have been done.
type client struct {
	id       message.ClientID
	lastSeen uint64 // the company's clock when it was last heard
	w        *replyWindow

	since   evicted.Horizon // when this entry was made; later evictions have not affected the client
	attempt message.Attempt // that stored the answers
}

// window is what a client was answered. Those of an older generation belong to a snapshot, too, and are
// copied before they change.
type replyWindow struct {
	gen     uint64
	low     uint64
	replies replyList
}

// clients is whom the company remembers.
type clients struct {
	gen        uint64
	byID       map[message.ClientID]*list.Element // of *client
	lru        *list.List                         // the longest unused first
	replyCount int                                // of all

	format7 bool // an entry of format 7 was applied, so evictions are recorded
	evicted evicted.Set
}

func newClients() clients {
	return clients{byID: map[message.ClientID]*list.Element{}, lru: list.New()}
}

// open returns the client's window, to be changed, and notes that it was heard.
func (s *clients) touch(id message.ClientID, clock uint64) *replyWindow {
	e, ok := s.byID[id]
	if !ok {
		if len(s.byID) >= MaxClients {
			s.evict(s.lru.Front(), clock)
		}
		e = s.lru.PushBack(&client{id: id, w: &replyWindow{gen: s.gen}, since: s.evicted.Replies})
		s.byID[id] = e
	}
	s.lru.MoveToBack(e)
	c := e.Value.(*client)
	c.lastSeen = clock
	if c.w.gen != s.gen {
		c.w = &replyWindow{gen: s.gen, low: c.w.low, replies: c.w.replies.clone()}
	}
	return c.w
}

// raise drops the answers that the client has.
func (s *clients) advanceLow(w *replyWindow, low uint64) {
	if low <= w.low {
		return
	}
	s.replyCount -= w.replies.drop(low)
	w.low = low
}

// note records an attempt that may store an answer under the client that was opened last.
func (s *clients) noteAttempt(a message.Attempt) {
	if c := s.lru.Back().Value.(*client); s.format7 {
		c.attempt = evicted.Join(c.attempt, a)
	}
}

// keep remembers an answer of the client that was opened last.
func (s *clients) store(w *replyWindow, a storedReply) {
	before := w.replies.len()
	w.replies.put(a)
	s.replyCount += w.replies.len() - before
	for s.replyCount > MaxAnswers && s.lru.Len() > 1 {
		s.evict(s.lru.Front(), s.lru.Back().Value.(*client).lastSeen)
	}
}

// forgot reports whether a request that has no stored answer may have had one.
func (s *clients) mayHaveEvicted(m *message.Message, clock uint64) bool {
	if m.Attempt == (message.Attempt{}) {
		return false
	}
	since := s.evicted.Replies
	if e := s.byID[m.Client]; e != nil {
		since = e.Value.(*client).since
	}
	return s.evicted.Refuses(m.Attempt, since, clock)
}

func (s *clients) evict(e *list.Element, clock uint64) {
	c := s.lru.Remove(e).(*client)
	if s.format7 {
		s.evicted.Add(c.attempt, c.lastSeen, clock)
	}
	s.replyCount -= c.w.replies.len()
	delete(s.byID, c.id)
}

// expire forgets those not heard for too long.
func (s *clients) expire(clock uint64) {
	for e := s.lru.Front(); e != nil && clock-e.Value.(*client).lastSeen > retention; e = s.lru.Front() {
		s.evict(e, clock)
	}
	s.evicted.Expire(clock)
}

// snapshot lists the clients, the longest unused first. It costs a few words for each; the windows are
// shared until they change.
func (s *clients) snapshot() []client {
	s.gen++
	return s.list()
}

func (s *clients) list() []client {
	all := make([]client, 0, s.lru.Len())
	for e := s.lru.Front(); e != nil; e = e.Next() {
		all = append(all, *e.Value.(*client))
	}
	return all
}
