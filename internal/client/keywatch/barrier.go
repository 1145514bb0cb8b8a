package keywatch

import (
	"context"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A feed lags behind its company. To combine a read with the feed's changes, a watch must know that the feed has caught up with
// that read. A barrier establishes this. For each company of the table, it takes three steps (drainFeed):
//
//  1. It has the company apply the transactions that have already committed elsewhere (applyCommitted).
//  2. It reads the leader's current log index.
//  3. It fetches changes until the feed's cursor has reached that index (catchUp).
//
// A table runs one barrier at a time. A caller cannot join the running one, which may have read its indexes before the call, so
// it waits for the next one (table.nextBarrier).
//
// Barriers also run without a caller while a table's keys are moving. The changes of a moved key arrive through two feeds, so
// they may be out of order. The Board therefore remembers the newest version that it has heard of each key, until a barrier shows
// that no older one can follow. Board.Moving reports that it is waiting for such a barrier.

const (
	// moveBarrierInterval is the pause before a barrier that only a move needs.
	moveBarrierInterval = 20 * time.Millisecond
	// catchUpPause is the pause after an owner had nothing new, although the leader is ahead.
	catchUpPause = 5 * time.Millisecond
)

// A barrier brings the feeds of a table's companies up to the present. All callers that arrive before it begins share it.
type barrier struct{ done chan struct{} }

// awaitBarrier returns when the Board has heard all changes of a table that were made before the call.
func (h *Hub) awaitBarrier(ctx context.Context, t *table) error {
	h.mu.Lock()
	if t.nextBarrier == nil {
		t.nextBarrier = &barrier{make(chan struct{})}
	}
	b := t.nextBarrier
	h.startBarriers(t)
	h.mu.Unlock()

	select {
	case <-b.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startBarriers makes sure that runBarriers is running. h.mu must be held.
func (h *Hub) startBarriers(t *table) {
	if !t.inBarrier {
		t.inBarrier = true
		go h.runBarriers(t)
	}
}

// runBarriers runs one barrier after another, while callers wait for one or the table's keys are moving.
//
// If the table leaves the Hub, runBarriers returns without completing the barrier. That leaves nobody waiting, because a table
// leaves only after its last subscriber has been closed.
func (h *Hub) runBarriers(t *table) {
	for {
		h.mu.Lock()
		b := t.nextBarrier // nil if no caller waits
		t.nextBarrier = nil
		finished := t.ctx.Err() != nil || (b == nil && !h.board.Moving(t.id))
		if finished {
			t.inBarrier = false
			h.mu.Unlock()
			return
		}
		end := h.board.BeginBarrier(t.id) // end tells the Board that this barrier is complete
		h.mu.Unlock()

		// Retry until the feeds have caught up, or the table has left the Hub.
		pause := retryBackoff.First
		for h.drainFeeds(t) != nil {
			if !wait.Sleep(t.ctx, pause) {
				return
			}
			pause = retryBackoff.Next(pause)
		}

		h.mu.Lock()
		end()
		h.mu.Unlock()
		if b != nil {
			close(b.done)
		} else {
			wait.Sleep(t.ctx, moveBarrierInterval)
		}
	}
}

// drainFeeds is one attempt of a barrier. It finds the pollers of the table's companies, waits until each has a cursor, and then
// runs drainFeed for all of them.
//
// An error makes runBarriers try again. After a fatal error (isFatal), a retry would not help, so drainFeeds ends the table's
// watches and returns nil.
func (h *Hub) drainFeeds(t *table) error {
	ctx, cancel := context.WithTimeout(t.ctx, requestTimeout)
	defer cancel()

	// Find the pollers of the table's companies, by the current directory. If the table has been dropped, err is set and pollers
	// stays empty, so nothing happens until the check of isFatal at the end.
	s, err := h.schema(h.store.CurrentDirectory(ctx), t)
	h.mu.Lock()
	h.reconcile() // starts the pollers of new companies
	var pollers []*poller
	if err == nil {
		for _, c := range s.CompanyIDs() {
			if p := h.pollers[c]; p != nil {
				pollers = append(pollers, p)
			}
		}
	}
	h.mu.Unlock()

	// Wait until each feed has a cursor.
	for _, p := range pollers {
		select {
		case <-p.begun:
		case <-p.ctx.Done():
			return p.ctx.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	if err == nil {
		err = wait.Each(pollers, func(p *poller) error { return h.drainFeed(ctx, t, s, p) })
	}
	if isFatal(err) {
		h.mu.Lock()
		defer h.mu.Unlock()
		t.fail(err)
		return nil
	}
	return err
}

// drainFeed brings the feed of one company up to the present. It reads the table's marker, because the reply has the company's log
// index, and also shows whether the table is being dropped.
func (h *Hub) drainFeed(ctx context.Context, t *table, s *kv.Schema, p *poller) error {
	if err := h.applyCommitted(ctx, p.company); err != nil {
		return err
	}

	m := message.New(message.GET)
	m.Data = s.MarkerKey()
	a, err := h.store.Ask(ctx, p.company, m)
	if err != nil {
		return err
	}
	if a.GetReply().Version != 0 { // the marker exists, which means that the table is being dropped
		return t.droppedError()
	}
	return p.catchUp(ctx, a.Index)
}

// applyCommitted returns when the company c has applied its parts of all transactions that committed before the call. A commit is
// acknowledged as soon as the transaction's home (the company that coordinates it) has decided it. At that time c may have only
// prepared its part, and its feed does not have those changes yet.
func (h *Hub) applyCommitted(ctx context.Context, c message.CompanyID) error {
	a, err := h.store.Ask(ctx, c, message.New(message.LOOK)) // a LOOK without data lists the prepared transactions
	if err != nil {
		return err
	}
	prepared, err := message.ParseDoubts(a.Data)
	if err != nil {
		return err
	}

	return wait.Each(prepared, func(d message.Doubt) error {
		look := message.New(message.LOOK) // with a Txn, it asks for the state of that transaction
		look.Txn = d.Txn
		outcome, err := h.store.Ask(ctx, d.Home, look)
		if err != nil || outcome.LookReply().State != message.TxnCommitted {
			return err
		}

		// The transaction has committed at its home, so commit it in c too. That fails for a read-only client, which then waits
		// until someone else has done so.
		err = h.store.SendTxnOp(ctx, c, message.COMMITPREPARED, d.Txn)
		if err != nil && !commit.Await(ctx, h.store.Client, c, d.Txn) {
			return rpc.Expired(ctx, "waiting for a transaction in company "+c.String(), "nothing was read")
		}
		return nil
	})
}

// catchUp waits until the feed has reached a log index. The long poll does not return for entries that concern other tables, so
// catchUp sends requests of its own, which the owner answers at once.
func (p *poller) catchUp(ctx context.Context, index uint64) error {
	h := p.hub
	for last := uint64(0); p.ctx.Err() == nil; { // last is the cursor of the previous request
		h.mu.Lock()
		q := p.nextPoll()
		owner := p.owner // the one that answered the last poll
		h.mu.Unlock()
		if q.Cursor >= index {
			return nil
		}
		if q.Cursor == last && !wait.Sleep(ctx, catchUpPause) { // the previous request has brought nothing new, so pause first
			return ctx.Err()
		}
		last = q.Cursor

		a, err := h.source.Fetch(ctx, owner, q.Request)
		// Ignore a reply that reports a gap. poller.run restarts the feed when its own long poll meets that gap.
		if err == nil && !a.FeedReply().Gap {
			err = p.take(q, owner, a) // distributes the changes, and advances the cursor
		}
		if err != nil {
			return err
		}
	}
	return p.ctx.Err()
}

// isFatal reports whether an error ends a watch, because trying again would not help.
func isFatal(err error) bool {
	switch message.CodeOf(err) {
	case message.Missing, message.Forbidden, message.InvalidArgument, message.Unsupported, message.Corrupt:
		return true
	}
	return false
}
