package keywatch

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/tables/fanout"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Kind is the kind of an Event.
type Kind int

// The kinds of events. The first three are those of package fanout.
const (
	Changed = Kind(fanout.Changed) // a key was set or removed
	Reset   = Kind(fanout.Reset)   // the state of the range follows, and replaces what was delivered before
	Ready   = Kind(fanout.Ready)   // the state is complete
	Reach   = Ready + 1            // a company has stopped replying, or all reply again
)

// Event is what a Watch delivers.
type Event struct {
	Kind     Kind
	Change   *fanout.Change // for Changed. Watches share it, so it must not be modified
	Shared   *Shared        // for Changed
	Silence  time.Duration  // for Reach: how long a company has been silent; 0 if all reply
	Position string         // if not empty, another watch can continue after this event
}

// Shared is the work on one change that all watches of a Hub share.
type Shared struct {
	// Decode lets the first consumer of the change set Decoded for all of them.
	Decode  sync.Once
	Decoded any

	// Watch.load uses these to read a value that the feed has omitted. Hub.mu guards them.
	loading chan struct{}  // closed when the running read ends; nil if there is none
	loaded  bool           // a read has succeeded
	state   *fanout.Change // the result of that read; nil if the key no longer exists
}

// sharedOf returns the Shared of a change. It is stored in the change's field Memo, and created on first use. h.mu must be held.
func sharedOf(c *fanout.Change) *Shared {
	if c.Memo == nil {
		c.Memo = &Shared{}
	}
	return c.Memo.(*Shared)
}

// Watch delivers the state of a range of stored keys, and then its changes. Only one goroutine may use it at a time.
type Watch struct {
	hub    *Hub
	table  *table
	wake   chan struct{}   // the channel that News returns
	ctx    context.Context // ends at Close, or when the watch fails
	cancel context.CancelFunc
	tasks  sync.WaitGroup // the goroutines that run its tasks (tasks.go)

	rowsPerPage int // how many rows the next Page task asks for; only the running task uses it

	// Hub.mu guards these.
	watcher     fanout.Watcher // this watch as the Board knows it
	err         error          // why the watch has ended
	unreachable bool           // the last Reach event has reported a silent company
}

// Open starts to watch the range that keys selects in a table. If position is not empty, the watch tries to continue after the
// event that had it. ctx limits only the call itself. The caller must call Close.
func (h *Hub) Open(
	ctx context.Context,
	name string,
	keys func(*kv.Schema) (kv.Range, error),
	position string,
) (*Watch, *kv.Schema, error) {
	if scope.Active(ctx) {
		return nil, nil, message.Errorf(message.InvalidArgument, "cannot watch keys in a transaction or a snapshot, which shows a single instant; start the watch outside it")
	}

	var s *kv.Schema
	var r kv.Range
	h.store.CurrentDirectory(ctx) // refreshes the cached directory, which may have a dropped table of this name
	err := h.store.WithTable(ctx, name, func(found *kv.Schema) (err error) {
		s = found
		if s.Pager != nil {
			return message.Errorf(message.InvalidArgument, "%s is a document namespace, not a table; use `doc watch` to watch its documents", name)
		}
		r, err = keys(s)
		return err
	})
	if err != nil {
		return nil, nil, err
	}

	w := &Watch{hub: h, wake: make(chan struct{}, 1), rowsPerPage: firstPageRows}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.watcher = fanout.Watcher{
		Table: s.Prefix,
		Range: fanout.Range{From: string(r.From), Before: string(r.Before)},
		Wake:  func() { wait.Signal(w.wake) },
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	w.table = h.retain(s)
	w.table.watches[w] = true
	h.watches++
	h.board.Join(&w.watcher, position)
	return w, s, nil
}

// News returns a channel that receives a value when Next may have an event or an error.
func (w *Watch) News() <-chan struct{} { return w.wake }

// Next returns the next event, or false if there is none yet. It does not block. After an error the watch has ended.
func (w *Watch) Next() (Event, bool, error) {
	h := w.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.err != nil {
		return Event{}, false, w.err
	}

	// A change of reachability is reported before any other event.
	since := w.table.unreachableSince
	unreachable := !since.IsZero()
	if unreachable != w.unreachable {
		w.unreachable = unreachable
		e := Event{Kind: Reach}
		if unreachable {
			e.Silence = time.Since(since)
		}
		return e, true, nil
	}

	next, ok := h.board.Next(&w.watcher)
	if task, due := h.board.Task(&w.watcher); due { // the Board needs a read or a barrier for this watch
		w.start(task)
	}
	if !ok {
		return Event{}, false, nil
	}

	e := Event{Kind: Kind(next.Kind), Change: next.Change, Position: h.board.Position(&w.watcher)}
	if e.Change != nil {
		e.Shared = sharedOf(e.Change)
	}
	return e, true, nil
}

// Position returns the position after the last event that Next has returned, or "" if there is none at the moment. It advances
// while other keys change, and a recent position is more likely to be resumable.
func (w *Watch) Position() string {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	return w.hub.board.Position(&w.watcher)
}

// fail ends the watch with an error. h.mu must be held.
func (w *Watch) fail(err error) {
	if w.err == nil {
		w.err = err
		w.cancel()
		w.hub.board.Leave(&w.watcher)
		wait.Signal(w.wake)
	}
}

// Close ends the watch, and waits for its reads.
func (w *Watch) Close() {
	h := w.hub
	h.mu.Lock()
	w.fail(message.Errorf(message.Canceled, "the watch is closed"))
	if w.table.watches[w] {
		delete(w.table.watches, w)
		h.watches--
		h.release(w.table)
	}
	h.mu.Unlock()
	w.tasks.Wait()
}
