package pagers

import (
	"math/rand/v2"
	"time"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/message"
)

// The pager is told when a document gets its first watcher (a Watch call) and when it loses its last (Unwatch). This file tracks
// who watches what. Each client has a session, which it renews with a long poll. Its requests add and remove documents. The
// replies carry news: for each document, whether the pager has supplied it, or cannot.
//
// News must survive a lost reply, so the client acknowledges it. A document's entry in session.news goes through these steps:
//
//	false     its state has changed (report)
//	true      a reply has carried that state (updateSession); further replies repeat it
//	removed   a later request has acknowledged it (apply)
//
// A client numbers its requests (Seq), because a new one may overtake one that is still waiting. Only the newest gets news.

const (
	// sessionTimeout is how long the watches of a client that has crashed still count.
	sessionTimeout = 10 * time.Second
	maxSessions    = 4096
	// pagerSession holds the documents that the pager reports as watched after a failover. Nothing renews it, so those that no
	// client claims get their Unwatch call when it expires.
	pagerSession = 0
)

// callBackoff separates the failed calls for one document.
var callBackoff = backoff.Exponential{First: time.Second, Max: 32 * time.Second}

// freshness is the outcome of a document's Watch call.
type freshness uint8

const (
	pending     freshness = iota // there is none yet
	supplied                     // the pager has supplied the document
	unavailable                  // the call has failed, or no pager is running
)

// session is the set of documents that one client watches.
type session struct {
	epoch     uint64    // random, so that the client notices when its session was replaced
	seq       uint64    // of the last request that was applied
	renewed   time.Time // when the last request arrived
	documents map[string]*docState
	// news has the documents whose state the client has not acknowledged. The value is true once that state has been sent.
	news map[string]bool
	wake chan struct{} // closed when there is news; nil while no request waits
}

// sessionTable holds the sessions of a namespace, by the ID that each client has chosen.
type sessionTable struct {
	sessions map[uint64]*session
	watches  int // documents of all sessions
}

// report queues the state of d as news for the session's client. A pending state is not news, and withdraws any earlier one.
func (s *session) report(d *docState) {
	if d.state == pending {
		delete(s.news, d.id)
		return
	}
	s.news[d.id] = false
	s.wakeUp()
}

func (s *session) wakeUp() {
	if s.wake != nil {
		close(s.wake)
		s.wake = nil
	}
}

// setState changes the state of d, and reports a change to its watchers.
func (d *docState) setState(state freshness) {
	if d.state != state {
		d.state = state
		for s := range d.watchers {
			s.report(d)
		}
	}
}

// updateSession serves PagerWatch. It holds a request that changes nothing until there is news.
func (n *namespace) updateSession(q *paging.Request) (paging.Reply, error) {
	if len(q.Add) > 0 { // find out whether a pager is running, on which the state of the added documents depends
		if err := n.findPager(); err != nil {
			return paging.Reply{}, err
		}
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if q.End {
		n.endSession(q.Session)
		return paging.Reply{}, nil
	}

	created := n.sessions[q.Session] == nil
	s, err := n.renewSession(q.Session, q.Add)
	if err != nil {
		return paging.Reply{}, err
	}
	if q.Seq > s.seq { // otherwise the request is a repeat, or a later one has overtaken it
		s.seq = q.Seq
		n.apply(s, q)
	}

	// Wait for news if the request lists no documents and there is nothing to send. A new session gets its reply at once, so that
	// the client learns its epoch.
	nothingToDo := q.IDs()+len(s.news) == 0
	if q.Seq == s.seq && nothingToDo && !created {
		s.wakeUp() // end the session's previous request, if that is still waiting
		s.wake = make(chan struct{})
		n.await(s.wake, paging.MaxWait)
	}

	// Send the news, unless a later request has arrived, which will get them.
	r := paging.Reply{Epoch: s.epoch, Fresh: map[string]bool{}}
	for id := range s.news {
		superseded := q.Seq != s.seq
		full := len(r.Fresh) == paging.MaxIDs/2 // the client's next request needs space for its own changes too
		if superseded || full {
			break
		}
		s.news[id] = true
		r.Fresh[id] = s.documents[id].state == supplied // false means unavailable, because pending is never news
	}
	return r, nil
}

// renewSession creates or renews a session. It ends the session instead if the documents in add would exceed a limit.
func (n *namespace) renewSession(id uint64, add []string) (*session, error) {
	s := n.sessions[id]
	tooManySessions := s == nil && len(n.sessions) >= maxSessions
	tooManyWatches := n.watches+len(add) > MaxWatches
	if tooManySessions || tooManyWatches {
		n.endSession(id) // its client starts over
		return nil, message.Errorf(message.Busy,
			"namespace %s has reached its limit of %d watched documents or %d watching clients; watch fewer documents",
			n.name, MaxWatches, maxSessions)
	}

	if s == nil {
		s = &session{epoch: rand.Uint64() | 1, documents: map[string]*docState{}, news: map[string]bool{}} // the epoch is never 0
		n.sessions[id] = s
	}
	s.renewed = time.Now()
	return s, nil
}

// apply applies the acknowledgments, removals and additions of a request to its session.
func (n *namespace) apply(s *session, q *paging.Request) {
	for _, id := range q.Ack {
		if s.news[id] { // if false, the state has changed again since it was sent
			delete(s.news, id)
		}
	}
	for _, id := range q.Remove {
		n.unwatch(s, id)
	}
	for _, id := range q.Add {
		d := n.document(id)
		if !d.watchers[s] {
			d.watchers[s] = true
			s.documents[id] = d
			n.watches++
		}
		if n.pager.away { // no pager is running
			d.setState(unavailable)
		}
		s.report(d) // a new watcher needs the present state, but setState reports only changes
		n.schedule(d)
	}
}

func (n *namespace) unwatch(s *session, id string) {
	if d := s.documents[id]; d != nil {
		delete(s.documents, id)
		delete(s.news, id)
		delete(d.watchers, s)
		if len(d.watchers) == 0 { // its Unwatch call need not wait for the backoff of a failed Watch call
			delete(n.retries, d)
		}
		n.watches--
		n.schedule(d)
	}
}

func (n *namespace) endSession(id uint64) {
	if s := n.sessions[id]; s != nil {
		delete(n.sessions, id)
		for document := range s.documents {
			n.unwatch(s, document)
		}
		s.wakeUp()
	}
}

func (n *namespace) expireSessions() {
	for id, s := range n.sessions {
		if time.Since(s.renewed) > sessionTimeout {
			n.endSession(id)
		}
	}
}

// adoptWatched takes over the documents that the pager believes to be watched, because an earlier broker has told it so. They
// are put in pagerSession, which gives their watchers time to return before the pager gets Unwatch calls.
func (n *namespace) adoptWatched(ids []string) {
	// Mark them as notified, so that each is owed an Unwatch call. The limit bounds the memory that a pager's list can take.
	for _, id := range ids {
		if n.documents[id] != nil || len(n.documents) < 2*MaxWatches {
			n.document(id).notified = true
		}
	}
	if s, err := n.renewSession(pagerSession, ids); err == nil {
		n.apply(s, &paging.Request{Add: ids})
	}
	for _, id := range ids { // without space in the session, they get their Unwatch call now
		if d := n.documents[id]; d != nil {
			n.schedule(d)
		}
	}
}

// notify is the task that makes a Watch or Unwatch call. It is repeated with exponential backoff until the pager has supplied the
// document, or has at least heard that it is no longer watched. The caller holds n.mu.
func (n *namespace) notify(d *docState, kind paging.Kind) {
	generation := n.pager.generation // changes if the pager or its options change during the call
	d.notified = true                // even a call that fails may have reached the pager
	d.loaded = 0                     // until a Watch call succeeds
	if kind == paging.Unwatch {      // the pager stops keeping the document up to date, so a new watcher must wait for a Watch call
		d.setState(pending)
	}

	var err error
	n.unlocked(func() { _, err = n.load(d.id, kind) })
	// The first matching case applies. An Unwatch call counts as done even if it was refused, as long as it reached the pager.
	switch code := message.CodeOf(err); {
	case kind == paging.Unwatch && code != message.Timeout && code != message.Unavailable: // the pager has heard it
		d.notified = false
		d.failures = 0
	case generation != n.pager.generation || n.pager.away: // obsolete: reloadAll or readLock has set the state meanwhile
	case err == nil:
		d.loaded = generation
		d.failures = 0
		d.setState(supplied)
	default: // tick schedules the document again at retryAt
		d.retryAt = time.Now().Add(callBackoff.Delay(d.failures))
		n.retries[d] = true
		d.failures++
		d.setState(unavailable)
	}
}
