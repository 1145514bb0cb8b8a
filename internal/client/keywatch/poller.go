package keywatch

import (
	"bytes"
	"context"
	"slices"
	"time"

	"dmalloc/internal/client/feed"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/tables/fanout"
	"dmalloc/message"
)

// A poller asks one company again and again for the changes after a cursor. The Board stores that cursor, which is 0 until the
// first reply. A reply has one of two effects:
//
//	take     it has the changes: they go to the subscribers, and the cursor advances past them
//	restart  it is the first reply, or reports a gap: the cursor jumps, and the subscribers read their keys again
//
// A barrier fetches changes too (catchUp), concurrently with the long poll. So the cursor may have moved by the time that a reply
// arrives, and both functions first check whether the reply still applies.

// poller follows the feed of one company.
type poller struct {
	hub       *Hub
	company   message.CompanyID
	ctx       context.Context
	cancel    context.CancelFunc
	interrupt chan struct{} // abandons the current poll, because a table was added
	begun     chan struct{} // closed when the feed has its first cursor
	silence   *time.Timer   // fires when no owner has replied for feed.UnreachableTimeout

	// Hub.mu guards these.
	owner       message.NodeID // the last one that replied
	restarts    int            // counts the calls of restart that have moved the cursor
	lastReply   time.Time
	unreachable bool // set by the timer silence, and cleared by the next reply
}

// poll is a request, with what is needed to tell whether its reply still applies.
type poll struct {
	feed.Request
	filterVersion int // Hub.filterVersion when the request was made
	restarts      int // poller.restarts at that time
}

// startPoller starts to follow a company. h.mu must be held.
func (h *Hub) startPoller(c message.CompanyID) {
	p := &poller{
		hub:       h,
		company:   c,
		interrupt: make(chan struct{}, 1),
		begun:     make(chan struct{}),
		lastReply: time.Now(),
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	// Slack is an allowance for a distant or slow cluster.
	p.silence = time.AfterFunc(feed.UnreachableTimeout+p.hub.store.Slack(), func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		p.unreachable = time.Since(p.lastReply) >= feed.UnreachableTimeout // a reply may have arrived while this waited for h.mu
		h.checkReach()
	})
	h.pollers[c] = p
	go p.run()
}

// stopPoller ends a poller. Its goroutine exits promptly, and no longer touches the Hub. h.mu must be held.
func (h *Hub) stopPoller(p *poller) {
	p.cancel()
	p.silence.Stop()
	delete(h.pollers, p.company)
	h.board.Advance(p.company, 0) // cursor 0 makes the Board forget the company
}

// run follows the feed until the poller is stopped.
func (p *poller) run() {
	h := p.hub
	var q poll // the poll in progress
	// Follow loops: it sends the request from Next, and passes the reply to Handle.
	h.source.Follow(p.ctx, feed.Stream{
		Interrupt: p.interrupt,
		Next: func() feed.Request {
			h.mu.Lock()
			defer h.mu.Unlock()
			select {
			case <-p.interrupt: // discard a pending interrupt, because this poll will already ask for the added tables
			default:
			}
			q = p.nextPoll()
			return q.Request
		},
		Handle: func(from message.NodeID, a *message.Message) error {
			if q.Cursor == 0 || a.FeedReply().Gap { // the first reply, or changes were missed
				p.restart(q, from, a.FeedReply().Cursor)
				return nil
			}
			return p.take(q, from, a)
		},
		Polled: func() {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.reconcile() // the cached directory may have changed
		},
		// Standby reports whether the other owners should buffer the changes too, so that a failover leaves no gap. Only watches
		// need that, because a gap costs the user of a Notifier just one read.
		Standby: func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			return h.watches > 0
		},
	})
}

// nextPoll returns the request for the changes after the cursor. h.mu must be held.
func (p *poller) nextPoll() poll {
	h := p.hub
	request := feed.Request{Company: p.company, Kind: message.KeyFeed, Cursor: h.board.Cursor(p.company), Tables: h.filter}
	return poll{Request: request, filterVersion: h.filterVersion, restarts: p.restarts}
}

// replied records a sign of life. h.mu must be held.
func (p *poller) replied(from message.NodeID) {
	p.owner = from
	p.lastReply = time.Now()
	p.silence.Reset(feed.UnreachableTimeout + p.hub.store.Slack())
	if p.unreachable {
		p.unreachable = false
		p.hub.checkReach()
	}
}

// restart continues the feed at a cursor without knowing the changes before it. The tables that may have keys in the company must
// be read again.
func (p *poller) restart(q poll, from message.NodeID, cursor uint64) {
	h := p.hub
	d := p.directoryAfterGap() // if not nil, it shows which tables the gap cannot concern
	h.mu.Lock()
	defer h.mu.Unlock()
	// If the cursor has moved, a barrier has fetched the changes meanwhile.
	if p.ctx.Err() != nil || h.board.Cursor(p.company) != q.Cursor {
		return
	}

	p.replied(from)
	p.restarts++
	h.board.Advance(p.company, cursor)
	for _, t := range h.tables {
		t.notifyAll()
		if d != nil {
			s, err := h.schema(d, t)
			if err == nil && !slices.Contains(s.CompanyIDs(), p.company) { // the table has no keys in this company
				continue
			}
		}
		h.board.Lost(t.id) // the table's watchers read its state again
	}
	if q.Cursor == 0 { // the first reply, for which barriers wait
		close(p.begun)
	}
}

// directoryAfterGap returns the current directory if that can spare a watched table from being read again, and otherwise nil.
//
// A gap does not concern a table that has no keys in this company. The directory lists a company for a table before the first
// key moves there, so a current directory can prove that, but the cached one cannot.
func (p *poller) directoryAfterGap() *message.Directory {
	h := p.hub
	useful := false // by the cached directory, some watched table has no keys in this company
	h.mu.Lock()
	for _, t := range h.tables {
		if !useful && len(t.watches) > 0 {
			useful = !slices.Contains(t.companies, p.company)
		}
	}
	h.mu.Unlock()

	if !useful {
		return nil
	}
	ctx, cancel := h.store.WithTimeout(p.ctx, feed.PollWait)
	defer cancel()
	d, err := h.store.Decided(ctx) // a linearizable read of the directory
	if err != nil {
		return nil
	}
	return d
}

// take distributes the changes in a reply. A barrier may have fetched some of them already.
func (p *poller) take(q poll, from message.NodeID, a *message.Message) error {
	rows, err := message.ParseFeedRows(a.Data)
	if err != nil {
		return err
	}
	h := p.hub
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()

	// Discard the reply if a table was added or the feed was restarted since the request. The cursor stays, so the next poll asks
	// for the same changes.
	outdated := q.filterVersion != h.filterVersion || q.restarts != p.restarts
	if p.ctx.Err() != nil || outdated {
		return nil
	}

	p.replied(from)
	cursor := h.board.Cursor(p.company)
	for i := range rows {
		r := &rows[i]
		if r.Index <= cursor || len(r.Key) <= message.TableID { // already heard, or not a key of a table
			continue
		}

		// A stored key consists of the table's ID, a byte for the key space, and the user's key. A key that is in neither
		// SpaceKeys nor SpaceChunks is one of the table's two internal keys, which the last two cases tell apart by their length.
		t := h.tables[string(r.Key[:message.TableID])]
		switch space := r.Key[message.TableID]; {
		case t == nil:
			// Nobody watches this table.
		case space == kv.SpaceKeys:
			if c := changeOf(r, a, now); c != nil {
				t.notify(c)
				h.board.Heard(t.id, c)
			}
		case space == kv.SpaceChunks:
			// The chunks of large values are not keys of the table.
		case len(r.Key) == message.TableID+1: // the marker, which only a drop sets in a table
			t.notifyAll()
			t.fail(t.droppedError())
		default: // the placement record: keys are moving between companies, whose feeds barriers must keep in step
			h.board.Moved(t.id)
			h.startBarriers(t)
		}
	}
	h.board.Advance(p.company, max(cursor, a.FeedReply().Cursor))
	return nil
}

// changeOf converts a row of the reply a, which arrived at the time now. It returns nil if the key has only moved to another
// company. The change is Partial if the row lacks some or all of the value.
func changeOf(r *message.FeedRow, a *message.Message, now time.Time) *fanout.Change {
	if r.Cause == message.CauseMoved {
		return nil
	}
	c := &fanout.Change{Key: string(r.Key), Version: r.Version}
	if r.Version == 0 { // the key was removed
		c.Before = r.Before // the version that was removed
		c.Expired = r.Cause == message.CauseExpired
		return c
	}

	// In a feed of keys, Edit has the value, and NowMS is the clock by which its deadline counts. They are missing if the owner had
	// not been asked for values yet.
	v, ok := message.ParseFeedValue(r.Edit)
	if !ok || a.FeedReply().NowMS == 0 {
		c.Partial = true // a watch reads the value itself
		return c
	}
	c.Kind = v.Kind
	c.Size = int(v.Size)
	c.Partial = !v.Complete()
	c.Value = bytes.Clone(v.Data) // so that a queued change does not keep the whole reply in memory
	c.Expires = expires(now, message.TimeLeft(v.Deadline, a.FeedReply().NowMS))
	return c
}

// expires converts the time that a key has left into a Change's Expires: Unix milliseconds, or 0 if the key does not expire.
func expires(now time.Time, ttl time.Duration) int64 {
	if ttl == 0 {
		return 0
	}
	return now.Add(ttl).UnixMilli()
}
