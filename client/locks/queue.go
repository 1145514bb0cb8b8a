package locks

import (
	"container/list"
	"context"
	"errors"
	"time"

	"dmalloc/internal/client/keywatch"
	"dmalloc/internal/sys/caller"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The acquisitions of one client that wait for the same lock form a queue, and only the first of them sends requests:
//
//  1. A waiter joins the queue, and sleeps until it is the first.
//  2. It tries to take the lock (compete). The leader may delay that request briefly, in case the lock is released.
//  3. If the lock is held, it subscribes to the lock's change feed, and returns to step 2 after each change.
//  4. It leaves when it has the lock or gives up. The next waiter takes over the subscription.
//
// A keyed waiter can also succeed without its turn, because another attempt at the same acquisition may have taken the lock.
// checkHolder finds that out by reading the lock.

// The client nearest to the leader would win every race for a busy lock. So after longestStreak hand-overs among its own waiters,
// a client pauses for yieldTime, to let the others go first.
const (
	longestStreak = 16
	yieldTime     = 2 * time.Millisecond
)

// errWaitOver means that Options.Wait has passed.
var errWaitOver = errors.New("the wait is over")

// queue holds one client's waiters for one lock, in order of arrival.
type queue struct {
	// shared.mu guards these.
	waiters list.List // of *waiter
	keyed   int       // how many of them have an idempotency key

	// Only the first waiter uses these, and passes them on.
	changes *keywatch.Notifier // nil until the lock has been found held, so that an uncontended lock starts no feed
	blocked bool               // the lock was held, and changes will report its release
	streak  int                // attempts since the lock was last found held, or since this client last let the others go first
}

// waiter is an acquisition in a queue.
type waiter struct {
	request uint64        // the acquisition's ID, which the lock stores if this acquisition holds it
	place   *list.Element // in queue.waiters
	first   chan struct{} // closed when it becomes the first
	granted chan uint64   // receives the token if another attempt at its keyed request gets the lock; nil without a key
}

// join appends a waiter to the lock's queue.
//
// In a node, the HTTP server admits waiters by its own limit, which it divides among its callers. MaxWaiters does not apply to
// the waiters that it has admitted, because one caller could use that limit up.
func (a *acquisition) join(ctx context.Context) (*queue, *waiter, error) {
	admitted, err := caller.From(ctx).AdmitWaiter() // true if the HTTP server has admitted this waiter
	if err != nil {
		return nil, nil, err
	}

	s := a.shared
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiters >= MaxWaiters && !admitted {
		return nil, nil, message.Errorf(message.Busy, "cannot wait for lock %s: %d requests are already waiting for locks "+
			"through this client; nothing was changed; try again later", message.Quote(a.name), MaxWaiters)
	}

	q := s.queues[a.name]
	w := &waiter{request: a.request, first: make(chan struct{})}
	if q == nil {
		q = &queue{}
		s.queues[a.name] = q
		close(w.first)
	}
	if a.keyed {
		w.granted = make(chan uint64, 1)
		q.keyed++
	}
	w.place = q.waiters.PushBack(w)
	s.waiters++
	return q, w, nil
}

// leave removes a waiter from its queue, and passes the turn to the next one.
func (a *acquisition) leave(ctx context.Context, q *queue, w *waiter) {
	s := a.shared
	s.mu.Lock()
	defer s.mu.Unlock()
	wasFirst := q.waiters.Front() == w.place
	q.waiters.Remove(w.place)
	s.waiters--
	if a.keyed {
		q.keyed--
	}

	next := q.waiters.Front()
	switch {
	case next == nil:
		delete(s.queues, a.name)
		if q.changes != nil {
			q.changes.Close()
		}
	case plantedStuck && ctx.Err() != nil: // an injected bug: see plant.go
	case wasFirst:
		close(next.Value.(*waiter).first)
	}
}

// wait queues for the lock until it gets it, Options.Wait has passed, or ctx ends.
//
// Each pass of its loop ends in a sleep. A waiter that is not the first sleeps until its turn. The first waiter sleeps only after it,
// or its predecessor, has found the lock held (q.blocked). compete has then subscribed q.changes, which wakes it.
func (a *acquisition) wait(ctx context.Context) (Info, error) {
	q, w, err := a.join(ctx)
	if err != nil {
		return Info{}, err
	}
	defer a.leave(ctx, q, w)

	var waitOver <-chan time.Time
	if a.Wait > 0 {
		t := time.NewTimer(a.Wait)
		defer t.Stop()
		waitOver = t.C
	}

	turn := w.first             // closed when this waiter becomes the first, and then set to nil
	var changed <-chan struct{} // reports changes of the lock; nil until this waiter is the first
	holderIsNews := true        // the holder is checked on joining the queue, and after each refusal
	for {
		if turn != nil && isClosed(turn) {
			turn = nil
		}
		isFirst := turn == nil

		// Only the first waiter sends requests, and only while the lock may be free.
		if isFirst && !q.blocked {
			got, err := a.compete(ctx, q)
			held, isHeld := errors.AsType[*HeldError](err)
			if !isHeld {
				return got, err
			}
			a.announce(held.Info)
			holderIsNews = true
		}

		// The check costs a read, and has two uses. A waiter that has sent no request learns whom it waits for. And a keyed waiter
		// may be a retry of the holder's own request, whose ID is not in the refusal.
		if holderIsNews && (a.Waiting != nil || a.shared.hasKeyed(q)) {
			a.checkHolder(ctx, q)
		}
		holderIsNews = false

		if isFirst {
			changed = q.changes.C
		}
		select {
		case <-turn:
		case <-changed:
			// Try again even if the lock has only passed to another holder. A distant client may never see a busy lock free, so
			// it has to queue at the leader again.
			//
			// If the lock is free, the next request goes ahead of those that the leader has queued. That is fair, because this
			// client has already waited through the leader's queue once.
			a.sawFree = !q.changes.Held()
			q.blocked = false
		case token := <-w.granted: // checkHolder has found that another attempt at this request holds the lock
			return a.won(token, a.begin), nil
		case <-waitOver:
			return Info{}, errWaitOver
		case <-ctx.Done():
			return Info{}, a.expired(ctx)
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// compete makes one attempt of the first waiter to take the lock, and records in q.blocked whether the lock was held.
func (a *acquisition) compete(ctx context.Context, q *queue) (Info, error) {
	q.streak++
	if q.streak > longestStreak {
		q.streak = 0
		wait.Sleep(ctx, yieldTime)
	}

	// Subscribe before try reads the holder, so that no release after that read is missed.
	onRefusal := func() {
		q.streak = 0
		if q.changes == nil {
			q.changes = a.shared.watches.Notify(schema, keyOf(a.name))
		}
	}
	got, err := a.try(ctx, onRefusal)
	// After a success, blocked is false although the lock is held. The next waiter then sends its request at once, and the leader
	// queues it.
	q.blocked = message.CodeOf(err) == message.Taken
	return got, err
}

// announce calls Options.Waiting, once.
func (a *acquisition) announce(held Info) {
	if f := a.Waiting; f != nil {
		a.Waiting = nil
		f(held)
	}
}

// hasKeyed reports whether some waiter of q has an idempotency key.
func (s *shared) hasKeyed(q *queue) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return q.keyed > 0
}

// checkHolder reads who holds the lock, and reports that through Options.Waiting. It also wakes the waiters that are retries of
// the request that got the lock. They would otherwise wait for their own lock to expire.
func (a *acquisition) checkHolder(ctx context.Context, q *queue) {
	r, err := read(ctx, a.store, a.name)
	if err != nil || r.Token == 0 { // an error shows again in the next attempt
		return
	}
	if r.request != a.request { // the caller's own request is not another holder
		a.announce(r.Info)
	}

	a.shared.mu.Lock()
	defer a.shared.mu.Unlock()
	for e := q.waiters.Front(); e != nil && q.keyed > 0; e = e.Next() {
		if w := e.Value.(*waiter); w.request == r.request {
			select {
			case w.granted <- r.Token:
			default:
			}
		}
	}
}
