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
	id   message.ClientID
	last uint64 // the company's clock when it was last heard
	w    *window

	since   evicted.Horizon // when this entry was made; later evictions have not affected the client
	attempt message.Attempt // that stored the answers
}

// window is what a client was answered. Those of an older generation belong to a snapshot, too, and are
// copied before they change.
type window struct {
	gen     uint64
	low     uint64
	answers answers
}

// clients is whom the company remembers.
type clients struct {
	gen     uint64
	byID    map[message.ClientID]*list.Element // of *client
	used    *list.List                         // the longest unused first
	answers int                                // of all

	extended bool // an entry of format 7 was applied, so evictions are recorded
	evicted  evicted.Set
}

func newClients() clients {
	return clients{byID: map[message.ClientID]*list.Element{}, used: list.New()}
}

// open returns the client's window, to be changed, and notes that it was heard.
func (s *clients) open(id message.ClientID, clock uint64) *window {
	e, ok := s.byID[id]
	if !ok {
		if len(s.byID) >= MaxClients {
			s.forget(s.used.Front(), clock)
		}
		e = s.used.PushBack(&client{id: id, w: &window{gen: s.gen}, since: s.evicted.Replies})
		s.byID[id] = e
	}
	s.used.MoveToBack(e)
	c := e.Value.(*client)
	c.last = clock
	if c.w.gen != s.gen {
		c.w = &window{gen: s.gen, low: c.w.low, answers: c.w.answers.clone()}
	}
	return c.w
}

// raise drops the answers that the client has.
func (s *clients) raise(w *window, low uint64) {
	if low <= w.low {
		return
	}
	s.answers -= w.answers.drop(low)
	w.low = low
}

// note records an attempt that may store an answer under the client that was opened last.
func (s *clients) note(a message.Attempt) {
	if c := s.used.Back().Value.(*client); s.extended {
		c.attempt = evicted.Join(c.attempt, a)
	}
}

// keep remembers an answer of the client that was opened last.
func (s *clients) keep(w *window, a answer) {
	before := w.answers.len()
	w.answers.put(a)
	s.answers += w.answers.len() - before
	for s.answers > MaxAnswers && s.used.Len() > 1 {
		s.forget(s.used.Front(), s.used.Back().Value.(*client).last)
	}
}

// forgot reports whether a request that has no stored answer may have had one.
func (s *clients) forgot(m *message.Message, clock uint64) bool {
	if m.Attempt == (message.Attempt{}) {
		return false
	}
	since := s.evicted.Replies
	if e := s.byID[m.Client]; e != nil {
		since = e.Value.(*client).since
	}
	return s.evicted.Refuses(m.Attempt, since, clock)
}

func (s *clients) forget(e *list.Element, clock uint64) {
	c := s.used.Remove(e).(*client)
	if s.extended {
		s.evicted.Add(c.attempt, c.last, clock)
	}
	s.answers -= c.w.answers.len()
	delete(s.byID, c.id)
}

// expire forgets those not heard for too long.
func (s *clients) expire(clock uint64) {
	for e := s.used.Front(); e != nil && clock-e.Value.(*client).last > expiry; e = s.used.Front() {
		s.forget(e, clock)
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
	all := make([]client, 0, s.used.Len())
	for e := s.used.Front(); e != nil; e = e.Next() {
		all = append(all, *e.Value.(*client))
	}
	return all
}
