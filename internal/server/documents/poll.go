package documents

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// FEED is a long poll. The watcher sends a cursor, which is its position in the company's changes. The node replies with the
// changes after that cursor as soon as there are any, together with the next cursor. The cursor is lost if the node no longer
// has those changes. The reply then has Gap set, and the watcher must read its keys again.
//
// A company has two feeds, so this file serves a poll in two ways:
//
//	the feed of                  a cursor is    who answers    code
//	changes in the log           a log index    any replica    handleFeed, longPoll
//	live documents (LiveFeed)    a version      the leader     handleLiveFeed, cache.serveFeed
//
// Both reply at once if they can. Otherwise a goroutine waits, and holds a place in the semaphore s.feeds.slots meanwhile.

// handleFeed serves FEED. m.Data lists the IDs of the tables to watch, and is empty for all tables.
func (s *Service) handleFeed(m *message.Message, reply service.Reply) {
	r := s.host.Route(m, reply)
	if r == nil {
		return
	}
	poll := m.FeedRequest()
	if poll.Kind == message.LiveFeed {
		s.handleLiveFeed(r, m, reply)
		return
	}

	if len(m.Data)%message.TableID != 0 || len(m.Data) > message.MaxTables*message.TableID {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf(
			"FEED requires up to %d table ids of %d bytes each, but got %d bytes",
			message.MaxTables, message.TableID, len(m.Data))))
		return
	}
	cursorGeneration := poll.Cursor >> message.IndexBits // a cursor is a log index, whose top bits are the company's generation
	if cursorGeneration > r.Generation {
		reply(m.Answer(message.Stale, fmt.Sprintf(
			"company %s has a newer generation than the replica on node %s; try another owner", m.Company, s.host.ID())))
		return
	}

	q := &longPoll{host: s.host, m: m, r: r, f: s.feeds.subscribe(r), cursor: poll.Cursor}
	for id := range slices.Chunk(m.Data, message.TableID) {
		q.tables = append(q.tables, string(id))
	}
	if poll.Kind == message.KeyFeed { // such a poll wants the new values too, not only the keys
		q.f.wantValues(q.tables)
	}

	a, more := q.try()
	if a != nil {
		reply(a)
		return
	}

	// Nothing has changed yet, so wait in a goroutine.
	select {
	case s.feeds.slots <- struct{}{}:
	default:
		reply(m.Answer(message.Busy, fmt.Sprintf(
			"node %s has reached its limit of %d pending change feed requests; try another owner of company %s",
			s.host.ID(), maxPolls, m.Company)))
		return
	}
	started := s.host.Go(func() {
		defer func() { <-s.feeds.slots }()
		reply(q.wait(more))
	})
	if !started {
		<-s.feeds.slots
		reply(m.Answer(message.Unavailable, "the node is shutting down"))
	}
}

// longPoll is a FEED request in progress.
type longPoll struct {
	host   service.Host
	m      *message.Message // the request
	r      *owner.Replica   // the company's replica on this node
	f      *feed            // the buffer of that replica's recent changes
	cursor uint64           // the watcher's cursor; try advances it past changes of other tables
	tables []string         // the IDs of the watched tables; empty for all
}

// try returns a reply if there are changes or the cursor is lost. Otherwise it returns a channel that the next change closes.
func (q *longPoll) try() (a *message.Message, more <-chan struct{}) {
	if q.cursor == 0 { // a new watcher only asks for its first cursor
		q.f.mu.Lock()
		defer q.f.mu.Unlock()
		return q.response(nil, q.f.last, false), nil // no changes, the feed's newest position, and not lost
	}

	values := q.m.FeedRequest().Kind == message.KeyFeed
	rows, next, lost, more := q.f.collect(q.cursor, q.tables, values)
	// collect also reports a lost cursor if the changes of one log entry exceed a reply. Without their values, they may fit.
	if lost && values {
		rows, next, lost, more = q.f.since(q.cursor, q.tables)
	}
	if lost || len(rows) > 0 {
		return q.response(rows, next, lost), nil
	}
	q.cursor = next
	return nil, more
}

// response builds a reply with the encoded changes in rows, and the next cursor.
func (q *longPoll) response(rows []byte, next uint64, lost bool) *message.Message {
	if next == 0 { // the replica has not applied any entry
		return q.m.Answer(message.Unavailable, fmt.Sprintf(
			"company %s has not elected a leader yet, according to node %s", q.r.ID, q.host.ID()))
	}
	a := q.m.Answer(message.Done, "")
	a.Data = rows
	a.Epoch = q.host.Directory().Epoch // lets the watcher notice that its directory is out of date
	reply := message.FeedReply{Cursor: next, Gap: lost}
	if q.m.FeedRequest().Kind == message.KeyFeed {
		reply.NowMS = q.r.WallClock()
	}
	message.Set(a, reply)
	return a
}

// wait returns the reply at the next change. After a timeout, it reports that nothing has changed only if a majority confirms
// that this replica is up to date. Otherwise a partitioned replica would report no changes forever.
func (q *longPoll) wait(more <-chan struct{}) *message.Message {
	requested := time.Duration(min(q.m.FeedRequest().WaitMS, math.MaxInt32)) * time.Millisecond // min prevents an overflow
	timer := time.NewTimer(min(requested, maxPollWait))
	defer timer.Stop()
	for waits := true; waits; {
		select {
		case <-more:
			var a *message.Message
			a, more = q.try()
			if a != nil {
				return a
			}
		case <-timer.C:
			waits = false
		case <-q.host.Context().Done():
			return q.m.Answer(message.Unavailable, "the node is shutting down")
		}
	}

	// The wait is over without a change. AwaitFresh waits until a majority confirms that this replica is up to date. The replica
	// may apply further entries meanwhile, so the feed is checked once more.
	ctx, cancel := wait.Within(q.host.Context(), confirmTimeout)
	defer cancel()
	if err := q.r.AwaitFresh(ctx); err != nil {
		return q.m.Answer(message.Unavailable, fmt.Sprintf(
			"node %s cannot confirm with a majority that its replica of company %s is up to date; try another owner",
			q.host.ID(), q.r.ID))
	}
	if a, _ := q.try(); a != nil {
		return a
	}
	// Nothing has changed. The replica is now up to date, so it lags the cursor only if the cluster has been rolled back,
	// and the cursor is then lost.
	applied := q.r.Status().Applied
	return q.response(nil, min(q.cursor, applied), applied < q.cursor)
}

// handleLiveFeed serves a FEED for live documents, which only the leader knows.
func (s *Service) handleLiveFeed(r *owner.Replica, m *message.Message, reply service.Reply) {
	q := &request{m: m, reply: reply, fromMemory: (*cache).serveFeed}
	s.cacheFor(r).serve(q)
}

// serveFeed serves a FEED for live documents, whose cursors are versions. It replies at the next change, or when the poll times
// out. It is called with c.mu held, as a request's fromMemory. It always returns true, because the request never needs the log.
func (c *cache) serveFeed(q *request) bool {
	s := c.s
	f := c.feed
	poll := q.m.FeedRequest()
	// answer and refuse send the reply and return true, which is serveFeed's result.
	refuse := func(code message.Code, why string) bool {
		c.afterUnlock(func() { q.reply(q.m.Answer(code, why)) })
		return true
	}
	answer := func(rows []byte, next uint64, lost bool) bool {
		if lost || poll.Cursor == 0 { // tell the watcher which versions may have been lost with earlier leaders
			if err := service.View(c.r, func(x *company.Company) { rows = x.AppendGaps(slices.Clip(rows)) }); err != nil {
				return refuse(message.CodeOf(err), err.Error())
			}
		}
		a := q.m.Answer(message.Done, "")
		a.Data = rows
		a.Epoch = s.host.Directory().Epoch
		message.Set(a, message.FeedReply{Cursor: next, Gap: lost})
		c.respond(q, a)
		return true
	}

	// A cursor from before this leader took over is lost. The watcher gets the renewals, which say what version each document had
	// at that time, and the first cursor of this leader's feed.
	if rows, first, ok := f.renewalsFor(poll.Cursor); ok {
		return answer(rows, first, true)
	}
	if poll.Cursor == 0 { // a new watcher only asks for its first cursor
		return answer(nil, c.set.Clock(), false) // Clock is the latest version issued
	}
	rows, next, lost, more := f.since(poll.Cursor, nil)
	if lost || len(rows) > 0 || poll.WaitMS == 0 {
		return answer(rows, next, lost)
	}

	// Nothing has changed yet, so wait in a goroutine, if the node's limit of waiting polls allows it.
	select {
	case s.feeds.slots <- struct{}{}:
	default:
		return refuse(message.Busy, fmt.Sprintf(
			"node %s has reached its limit of %d pending change feed requests", s.host.ID(), maxPolls))
	}

	requested := time.Duration(min(poll.WaitMS, 1<<20)) * time.Millisecond // min prevents an overflow
	timeout := min(requested, maxPollWait)
	started := s.host.Go(func() {
		defer func() { <-s.feeds.slots }()
		ctx, cancel := context.WithTimeout(s.host.Context(), timeout)
		defer cancel()
		select {
		case <-more:
		case <-ctx.Done():
		}

		// Serve the request again, this time without a wait.
		again := *q.m
		message.Set(&again, message.FeedRequest{Kind: poll.Kind, Cursor: poll.Cursor})
		c.serve(&request{m: &again, reply: q.reply, fromMemory: q.fromMemory})
	})
	if !started {
		<-s.feeds.slots
		return refuse(message.Unavailable, "the node is shutting down")
	}
	return true
}
