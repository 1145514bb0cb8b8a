package broker

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// updateTimeout is how long the broker may be unreachable before the watchers are told.
	updateTimeout = 2 * replyTimeout
	updateBackoff = 250 * time.Millisecond
)

// Session registers the documents of one namespace that are watched through a client. The broker keeps the registration only in
// memory, and only while Run renews it.
//
// Set marks a document as dirty, and Run's next request tells the broker. The broker asks the pager to supply the document, and
// passes the answer on in a later reply. If the broker has lost the registration, or a request fails, all watched documents become
// dirty again.
type Session struct {
	client    Client
	namespace string
	answered  func(fresh map[string]bool) // receives the pager's answers; see NewSession

	mu        sync.Locker     // belongs to the caller of NewSession; guards the fields below
	watched   map[string]bool // the IDs of the documents that have a watcher
	dirty     map[string]bool // documents that the broker has yet to be told about
	interrupt func()          // ends the long poll in progress; may be nil
}

// NewSession returns a session without documents. The caller holds mu when it calls Set or Len. Run holds it when it calls
// answered with the documents that the pager has supplied (true) or cannot supply (false).
func NewSession(c Client, namespace string, mu sync.Locker, answered func(fresh map[string]bool)) *Session {
	return &Session{
		client:    c,
		namespace: namespace,
		answered:  answered,
		mu:        mu,
		watched:   map[string]bool{},
		dirty:     map[string]bool{},
	}
}

// Set records that a document has got its first watcher, or has lost its last one.
func (s *Session) Set(id string, watched bool) {
	s.dirty[id] = true
	if watched {
		s.watched[id] = true
	} else {
		delete(s.watched, id)
	}
	if s.interrupt != nil {
		s.interrupt()
	}
}

// Len returns the number of watched documents.
func (s *Session) Len() int { return len(s.watched) }

// Run keeps the broker informed until ctx ends, and then withdraws the registration. Each request adds and removes documents, or
// is a long poll if nothing has changed. Each reply has the pager's new answers in Fresh.
func (s *Session) Run(ctx context.Context) {
	q := paging.Request{Namespace: s.namespace, Session: rand.Uint64() | 1} // the ID is never 0

	epoch := uint64(0) // the broker's epoch in its last reply; it changes when the broker has lost the registration
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, updateTimeout)
		s.prepare(&q, cancel)
		r, err := s.client.Ask(attempt, message.PagerWatch, q)
		cancel()

		// An interrupted request matches neither case. It was a long poll, which carries no changes, so none has to be repeated.
		switch {
		case err == nil:
			q.Ack = slices.Collect(maps.Keys(r.Fresh)) // the next request acknowledges these answers
			forgotten := epoch != 0 && r.Epoch != epoch
			s.received(r.Fresh, forgotten)
			epoch = r.Epoch
		case message.CodeOf(err) != message.Canceled: // Canceled means that Set has interrupted the long poll, or that ctx has ended
			// What the broker has applied is unknown, so a new session replaces this one, which expires.
			q.Session = rand.Uint64() | 1
			q.Ack = nil
			epoch = 0
			s.failed()
			wait.Sleep(ctx, updateBackoff)
		}
	}

	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), paging.MaxWait)
	defer cancel()
	withdraw := paging.Request{Namespace: s.namespace, Session: q.Session, Seq: q.Seq + 1, End: true}
	_, _ = s.client.Ask(end, message.PagerWatch, withdraw) // on failure, the registration expires
}

// prepare moves changes into the next request. Only a request without any is a long poll, which Set may interrupt.
func (s *Session) prepare(q *paging.Request, cancel func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q.Seq++
	q.Add = nil
	q.Remove = nil
	s.interrupt = nil

	for id := range s.dirty {
		if q.IDs() == paging.MaxIDs {
			break
		}
		delete(s.dirty, id)
		if s.watched[id] {
			q.Add = append(q.Add, id)
		} else {
			q.Remove = append(q.Remove, id)
		}
	}
	if q.IDs() == 0 {
		s.interrupt = cancel
	}
}

// received passes on the broker's answers. If the broker has forgotten the registration, all documents are registered again.
func (s *Session) received(fresh map[string]bool, forgotten bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Drop the answers that concern earlier watchers: the document is no longer watched, or its new watcher is not registered yet.
	maps.DeleteFunc(fresh, func(id string, _ bool) bool { return s.dirty[id] || !s.watched[id] })
	s.answered(fresh)
	if forgotten {
		maps.Copy(s.dirty, s.watched)
	}
}

// failed reports that the pager cannot supply any watched document, and marks all of them for registration with the next session.
func (s *Session) failed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dirty = maps.Clone(s.watched)
	none := make(map[string]bool, len(s.watched))
	for id := range s.watched {
		none[id] = false
	}
	s.answered(none)
}
