package keywatch

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"dmalloc/internal/client/feed"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/tables/fanout"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The Board does no I/O. It hands out tasks instead, one at a time for each watch. This file runs them, and reports each result
// to a method of the Board:
//
//	task    when                                what it does                                      reported to
//	Sync    the watch begins                    waits for a barrier                               Synced
//	Page    the watch needs the range's state   reads the next keys, then waits for a barrier     Paged
//	Replay  the watch resumes from a position   fetches the changes since then                    Replayed, Resumed
//	Load    the next change lacks its value     reads that key                                    Loaded
//
// A position is the cursors of all feeds at some event of an earlier watch.

const (
	firstPageRows = 64        // later pages adapt to the size of the rows
	minPageBytes  = 16 << 10  // the size of a page if there are very many watches
	maxPageBytes  = 512 << 10 // and if there are few
	rowOverhead   = 200       // bytes of memory for a queued row, besides its key and value
)

// retryBackoff separates the attempts of a task or a barrier.
var retryBackoff = backoff.Exponential{First: feed.MinBackoff, Max: feed.PollWait}

// start runs a task of the Board in the background, and retries it until it succeeds or the watch ends. h.mu must be held.
func (w *Watch) start(t fanout.Task) {
	w.tasks.Go(func() {
		for pause := retryBackoff.First; ; pause = retryBackoff.Next(pause) {
			ctx, cancel := wait.WithIdleTimeout(w.ctx, requestTimeout) // a page may have to cross a slow link
			err := w.run(ctx, &t)
			cancel()
			if isFatal(err) {
				if message.CodeOf(err) == message.Missing {
					err = w.table.droppedError()
				}
				w.hub.locked(func(*fanout.Board) { w.fail(err) }) // cancels w.ctx, which ends the loop
			}
			if err == nil || !wait.Sleep(w.ctx, pause) {
				return
			}
		}
	})
}

// run is one attempt of a task.
func (w *Watch) run(ctx context.Context, t *fanout.Task) error {
	switch t.Kind {
	case fanout.Sync:
		return w.sync(ctx, t)
	case fanout.Page:
		return w.readPage(ctx, t)
	case fanout.Load:
		return w.load(ctx, t)
	}
	return w.replay(ctx, t)
}

// locked calls do with h.mu held.
func (h *Hub) locked(do func(*fanout.Board)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	do(&h.board)
}

// limited calls read as soon as fewer than maxReads other reads are running.
func (h *Hub) limited(ctx context.Context, read func() error) error {
	select {
	case h.reads <- struct{}{}:
		defer func() { <-h.reads }()
		return read()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// withSchema calls f with the current schema of the watched table.
func (w *Watch) withSchema(ctx context.Context, f func(*kv.Schema) error) error {
	return w.hub.store.WithTable(ctx, w.table.name, func(s *kv.Schema) error {
		if s.Prefix != w.table.id {
			return w.table.droppedError()
		}
		return f(s)
	})
}

// sync runs a Sync task, which waits until the feeds have reached the present.
func (w *Watch) sync(ctx context.Context, t *fanout.Task) error {
	err := w.hub.awaitBarrier(ctx, w.table)
	if err == nil {
		w.hub.locked(func(b *fanout.Board) { b.Synced(t) })
	}
	return err
}

// readPage runs a Page task. It reads the next keys of the range, and passes them to the Board after a barrier. The barrier
// brings the feeds past the instant of the read, so that no change that is older than the page can arrive after it.
func (w *Watch) readPage(ctx context.Context, t *fanout.Task) (err error) {
	var rows []*fanout.Change
	end := t.Range.Before // the key before which the page ends
	if t.Range.Single() {
		var c *fanout.Change
		c, err = w.readKey(ctx, t.Range.From)
		if c != nil {
			rows = append(rows, c)
		}
	} else {
		err = w.hub.limited(ctx, func() (err error) {
			rows, end, err = w.listRange(ctx, t.Range)
			return err
		})
	}
	if err != nil {
		return err
	}

	if err := w.hub.awaitBarrier(ctx, w.table); err != nil {
		return err
	}
	w.hub.locked(func(b *fanout.Board) { b.Paged(t, rows, end) })
	return nil
}

// listRange reads the first page of r. end is the key before which the page ends. The page is sized so that the pages of all
// watches together take about a quarter of the Board's memory limit.
func (w *Watch) listRange(ctx context.Context, r fanout.Range) (rows []*fanout.Change, end string, err error) {
	h := w.hub
	var page kv.Page
	err = w.withSchema(ctx, func(s *kv.Schema) (err error) {
		keys := kv.Range{From: []byte(r.From), Before: []byte(r.Before)}
		page, err = h.store.ListRange(ctx, s, keys, kv.ListOptions{Limit: h.store.PageKeys(w.rowsPerPage), Values: true})
		return err
	})
	if err != nil {
		return nil, "", err
	}
	end = r.Before
	if page.Next != nil {
		end = string(page.Next)
	}

	// Compute this watch's share of the memory, and cut the page where it exceeds that.
	var budget int // in bytes
	h.locked(func(b *fanout.Board) {
		total := cmp.Or(b.Limit, fanout.DefaultLimit) / 4
		share := total / max(h.watches, 1)
		budget = min(max(share, minPageBytes), maxPageBytes, total)
	})

	size := 0
	now := time.Now()
	for _, row := range page.Rows {
		if size >= budget {
			end = string(row.Key)
			break
		}
		size += rowOverhead + len(row.Key) + len(row.Value)
		rows = append(rows, &fanout.Change{
			Key:     string(row.Key),
			Version: row.Version,
			Kind:    row.Kind,
			Value:   bytes.Clone(row.Value),
			Size:    len(row.Value),
			Expires: expires(now, row.TTL),
		})
	}

	if size > 0 { // next time, ask for as many rows of this average size as fit the budget
		w.rowsPerPage = min(max(budget*len(rows)/size, 1), kv.MaxPage)
	}
	return rows, end, nil
}

// readKey returns the state of a key, or nil if it does not exist.
func (w *Watch) readKey(ctx context.Context, key string) (c *fanout.Change, err error) {
	err = w.withSchema(ctx, func(s *kv.Schema) error {
		v, err := w.hub.store.Get(ctx, s, []byte(key))
		if err == nil && v.Version != 0 {
			c = &fanout.Change{
				Key:     key,
				Version: v.Version,
				Kind:    v.Kind,
				Value:   v.Data,
				Size:    len(v.Data),
				Expires: expires(time.Now(), v.TTL),
			}
		}
		return err
	})
	return c, err
}

// load runs a Load task, which reads a key whose value the feed has omitted. Several watches may have the same change, and only
// one of them does the read. The others wait for the channel Shared.loading to close, and then look again. They find the result
// or, if the read has failed, one of them repeats it.
func (w *Watch) load(ctx context.Context, t *fanout.Task) error {
	h := w.hub
	for {
		h.mu.Lock()
		s := sharedOf(t.Change)
		if s.loaded {
			h.board.Loaded(t, s.state)
			h.mu.Unlock()
			return nil
		}
		otherLoad := s.loading
		if otherLoad == nil {
			s.loading = make(chan struct{})
		}
		h.mu.Unlock()

		if otherLoad != nil {
			select {
			case <-otherLoad:
				continue
			case <-ctx.Done():
				return ctx.Err()
			}
		}

		// This watch does the read. After a success, the next iteration passes the result to the Board.
		c, err := w.readKey(ctx, t.Change.Key)
		h.mu.Lock()
		close(s.loading)
		s.loading = nil
		s.loaded = err == nil
		s.state = c
		h.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// replay runs a Replay task. Owners buffer their recent changes, and replay fetches from those buffers what has happened since
// the position at which w resumes.
func (w *Watch) replay(ctx context.Context, t *fanout.Task) error {
	h := w.hub
	var companies []message.CompanyID
	h.locked(func(*fanout.Board) { companies = w.table.companies })
	err := h.limited(ctx, func() error {
		return wait.Each(companies, func(c message.CompanyID) error { return w.replayCompany(ctx, t, c) })
	})
	// A failure is not retried. The Board is told, and has the range read again instead.
	h.locked(func(b *fanout.Board) { b.Resumed(t, err == nil) })
	return nil
}

// errForgotten ends a replay that cannot be completed.
var errForgotten = message.Errorf(message.Stale, "no owner has the changes since the position")

// replayCompany tries each owner in turn, because only those that have been polled lately buffer changes.
func (w *Watch) replayCompany(ctx context.Context, t *fanout.Task, c message.CompanyID) error {
	h := w.hub
	// For each company, t.From has the cursor of the position, and t.To the feed's cursor when the task began. The feed itself
	// delivers the changes after t.To.
	q := feed.Request{Company: c, Kind: message.KeyFeed, Cursor: t.From[c], Tables: []byte(w.table.id)}
	if q.Cursor == 0 || q.Cursor > t.To[c] { // the position lacks this company, or is ahead of its feed
		return errForgotten
	}

	for _, owner := range h.source.Owners(q) {
		for q.Cursor < t.To[c] {
			a, err := h.source.Fetch(ctx, owner, q)
			if err != nil || a.FeedReply().Gap || a.FeedReply().Cursor <= q.Cursor {
				break // try the next owner, from the same cursor
			}
			rows, err := message.ParseFeedRows(a.Data)
			if err != nil {
				break
			}

			now := time.Now()
			void := false // the Board no longer wants this replay
			h.locked(func(b *fanout.Board) {
				for i := range rows {
					change := changeOf(&rows[i], a, now)
					if change != nil && rows[i].Index <= t.To[c] {
						b.Replayed(t, change)
					}
				}
				void = t.Void()
			})
			if void {
				return errForgotten
			}
			q.Cursor = a.FeedReply().Cursor
		}
	}
	if q.Cursor < t.To[c] {
		return errForgotten
	}
	return nil
}
