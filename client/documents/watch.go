package documents

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/watch"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// All document watches of a client share one changeFeed, which polls the companies, and its Board (watch.Board), the state
// machine that decides which event each watcher gets next. Events are not pushed:
//
//  1. OpenDocuments registers a watch with the feed.
//  2. When the Board has events for the watch, the feed signals the watch's channel, News.
//  3. The caller calls Next, which takes one event from the Board and converts it to a DocumentEvent.
//
// Many watchers may receive the same event, so it is built and encoded only once (eventCache).

// MaxWatched is the largest number of documents in one watch.
const MaxWatched = 10_000

// Seen names a document to watch, and the version of it that the caller has already seen, if any. Take Hash and Rev from the
// event or read that returned that version, or leave them zero.
type Seen struct {
	Name string // NAMESPACE/ID
	Hash string // content hash of the caller's version
	Rev  uint64 // revision of the caller's version
	Sync bool   // do not start from this client's copy: read the document from the cluster after the watch has started
}

// The kinds of a DocumentEvent.
const (
	// DocumentWhole means that Document holds the whole document.
	DocumentWhole = "document"
	// DocumentChanged means that applying Changes to the version From gives the document.
	DocumentChanged = "changes"
	// DocumentCurrent means that the watcher's version is current.
	DocumentCurrent = "current"
	// DocumentGone means that the document does not exist. Rev is at least its last rev, and less than any future one.
	DocumentGone = "gone"
	// DocumentRolledBack means that a live document's leader died, and the versions between From and Rev are lost. The next event
	// has the surviving state, if that differs.
	DocumentRolledBack = "fell_back"
	// DocumentState concerns the whole watch. Fresh says whether the owners are reachable, and SinceMS for how long they have not been.
	DocumentState = "state"
)

// DocumentEvent reports the state of a watched document. All watchers share what it points to, so that must not be modified.
type DocumentEvent struct {
	Name     string
	Kind     string
	Rev      uint64
	From     uint64   // of DocumentChanged and DocumentRolledBack: see there
	Hash     string   // the content hash of the version Rev
	Edits    []string // IDs of the document's last 64 edits, or of those among them that are new since From
	Changes  []document.Change
	Document *document.Document
	Fresh    bool  // true if this version is known to be the newest; if false, a later event confirms or replaces it
	SinceMS  int64 // for how many milliseconds the owners have been unreachable
	// Cached is one reason why Fresh is false: the event shows what the cluster has cached, and the namespace's custom pager has
	// not confirmed that yet. Cached and Fresh are never both set.
	Cached bool

	shared *sharedEvent // lets all watchers of the event share its JSON
}

// WatchDocuments calls f with the events of documents until ctx ends or f fails. The first event for each document has its state,
// or confirms that the caller's version is current. After that, f gets the newest state whenever it changes. States may be
// skipped, but never the last one, and revs increase. A reported state is never rolled back, except that of a live document (see
// DocumentRolledBack).
//
// A slow f delays no other watcher and no writer. Owners may crash, hang or be partitioned away without an event being missed. If
// no owner of a company replies for three seconds, f gets an event of the kind DocumentState, and another one when contact is
// restored.
func (dc *DocumentClient) WatchDocuments(ctx context.Context, seen []Seen, f func(DocumentEvent) error) error {
	w, err := dc.OpenDocuments(ctx, seen)
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		for e, ok := w.Next(); ok; e, ok = w.Next() {
			if err := f(e); err != nil {
				return err
			}
		}
		select {
		case <-w.News():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// DocumentWatch is the pull form of WatchDocuments: the caller fetches events with Next. Only one goroutine may use it at a time.
type DocumentWatch struct {
	feed    *changeFeed
	watcher watch.Watcher // this watch as the Board knows it
	seen    []Seen        // without duplicates
	news    chan struct{} // returned by News

	// pending is set while the Board may have events for this watch. The feed sets it before it signals news, and Next clears it.
	// It is cleared only while feed.mu is held.
	pending atomic.Bool
}

// OpenDocuments starts to watch documents. The caller must call Close.
func (dc *DocumentClient) OpenDocuments(ctx context.Context, seen []Seen) (*DocumentWatch, error) {
	if dc.store.InTx(ctx) || scope.Snapshot(ctx) != nil {
		return nil, message.Errorf(message.InvalidArgument, "documents cannot be watched in a transaction or a snapshot")
	}
	if len(seen) == 0 || len(seen) > MaxWatched {
		return nil, message.Errorf(message.InvalidArgument, "a watch must have 1 to %d documents, not %d", MaxWatched, len(seen))
	}

	// Locate each document. The feed also gets a fingerprint of each namespace, by which it notices that the namespace was
	// recreated or has another pager, and that the locations are therefore out of date.
	w := &DocumentWatch{feed: dc.feed, seen: make([]Seen, 0, len(seen)), news: make(chan struct{}, 1)}
	locations := make([]watch.Seen, 0, len(seen))
	names := make(map[string]bool, len(seen))
	fingerprints := map[string]string{}
	for _, s := range seen {
		if names[s.Name] { // a duplicate name is watched once
			continue
		}
		names[s.Name] = true
		w.seen = append(w.seen, s)
		err := withDocument(ctx, dc.store, s.Name, func(x *location) error {
			fingerprints[x.Name] = namespaceFingerprint(x.Schema) // x.Name is the namespace
			// This client's copy of a live document may have been lost with its leader, so it is reported only once confirmed.
			confirm := s.Sync || isLiveNamespace(x.Schema)
			locations = append(locations, watch.Seen{
				Company: x.feedID(),
				Key:     string(x.key),
				Name:    s.Name,
				Rev:     s.Rev,
				Hash:    s.Hash,
				Sync:    confirm,
			})
			return nil
		})
		if err != nil {
			return nil, err
		}
	}

	// The field Watcher.Wake is not a callback, but a back pointer. With it, the feed finds the watch of a watcher that has events.
	w.watcher.Wake = w
	w.feed.subscribe(w, locations, fingerprints)
	return w, nil
}

// News returns the watch's notification channel. It receives a value when Next may have an event; call Next until it returns false.
func (w *DocumentWatch) News() <-chan struct{} { return w.news }

// Wake makes News receive a value, so that a caller can wait for other things on the same channel. Any goroutine may call it.
func (w *DocumentWatch) Wake() { wait.Signal(w.news) }

// Next returns the next event, or false if there is none yet. It does not block.
func (w *DocumentWatch) Next() (DocumentEvent, bool) {
	if !w.pending.Load() { // fast path: avoid feed.mu, which all watchers share, when there is no event
		return DocumentEvent{}, false
	}

	cf := w.feed
	cf.mu.Lock()
	e, ok := cf.board.Next(&w.watcher)
	// If the Board has nothing more for this watcher, take the fast path until the feed sets pending again.
	if idle := cf.board.SuspendIfIdle(&w.watcher); idle {
		w.pending.Store(false)
	}

	// All watchers of one state share an eventCache. The Board keeps it with that state, as the state's memo.
	memo, _ := e.Memo.(*eventCache)
	if ok && e.State != nil && memo == nil {
		memo = &eventCache{}
		cf.board.SetMemo(&e, memo)
	}
	if cf.board.HasRequests() { // taking an event can make further reads necessary
		cf.dispatch()
	}
	cf.mu.Unlock()

	if !ok {
		return DocumentEvent{}, false
	}
	return memo.event(&e), true
}

// Close ends the watch. The client stops polling a company when its last watcher has left.
func (w *DocumentWatch) Close() { w.feed.unsubscribe(w) }

// eventCache holds the events that were built from one state of a document, so that each is built once for all watchers.
type eventCache struct {
	last   atomic.Pointer[sharedEvent] // most watchers receive the same event, and find it here without the lock
	mu     sync.Mutex
	events map[eventKey]*sharedEvent
}

// eventKey holds what can differ between the events that are built from one state.
type eventKey struct {
	kind          watch.Kind
	from          uint64
	name          string
	fresh, cached bool
}

// sharedEvent is an event and its JSON, shared by the watchers that receive it.
type sharedEvent struct {
	key        eventKey
	buildOnce  sync.Once
	event      DocumentEvent
	encodeOnce sync.Once
	encoded    []byte
}

// event converts an event of the Board. s may be nil if the event has no state.
func (s *eventCache) event(e *watch.Event) DocumentEvent {
	if e.Kind == watch.Reachability {
		x := DocumentEvent{Kind: DocumentState, Fresh: e.Fresh, shared: &sharedEvent{}}
		if !e.Fresh {
			x.SinceMS = time.Now().UnixMilli() - e.Since
		}
		return x
	}
	if e.Kind == watch.RolledBack {
		return DocumentEvent{
			Kind:   DocumentRolledBack,
			Name:   e.Name,
			From:   e.Before, // the versions between Before and After are lost
			Rev:    e.After,
			shared: &sharedEvent{},
		}
	}

	shared := s.find(eventKey{kind: e.Kind, from: e.FromRev, name: e.Name, fresh: e.Fresh, cached: e.Cached})
	shared.buildOnce.Do(func() { shared.event = buildEvent(e) })
	x := shared.event
	x.shared = shared
	return x
}

// find returns the event with a key, which may not have been built yet.
func (s *eventCache) find(key eventKey) *sharedEvent {
	t := s.last.Load()
	if t != nil && t.key == key {
		return t
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	t = s.events[key]
	if t == nil {
		t = &sharedEvent{key: key}
		if s.events == nil {
			s.events = map[eventKey]*sharedEvent{}
		}
		s.events[key] = t
	}
	s.last.Store(t)
	return t
}

// buildEvent converts an event of the Board. It sends a diff if possible, and otherwise the whole document.
func buildEvent(e *watch.Event) DocumentEvent {
	x := DocumentEvent{Name: e.Name, Rev: e.State.Rev, Hash: e.Hash, Fresh: e.Fresh, Cached: e.Cached}
	switch e.Kind {
	case watch.Current:
		x.Kind = DocumentCurrent
		return x
	case watch.Gone:
		x.Kind = DocumentGone
		return x
	}

	to, err := document.ParseStored(e.State.Stored)
	if err != nil { // cannot happen: the Board has parsed it before
		return x
	}
	x.Edits = to.Edits()
	x.Kind = DocumentWhole
	x.Document = &to.Document
	if e.Kind != watch.Changes { // the Board has no earlier state that the watcher knows, so there is nothing to diff
		return x
	}

	from, err := document.ParseStored(e.From.Stored)
	if err != nil {
		return x
	}
	changes := document.Diff(&from.Document, &to.Document)
	replayed := document.Replay(&from.Document, changes)
	if !document.Equal(replayed, &to.Document) {
		// A diff cannot express a change of the document's type, or of its link to the previous document.
		return x
	}

	known := from.Edits()
	x.Edits = slices.DeleteFunc(x.Edits, func(id string) bool { return slices.Contains(known, id) })
	x.Kind = DocumentChanged
	x.Document = nil
	x.From = e.FromRev
	x.Changes = changes
	return x
}

// MarshalJSON encodes the event without its kind, as HTTP event streams send it. All watchers of the same event get the same
// slice, so it must not be modified.
func (e DocumentEvent) MarshalJSON() ([]byte, error) {
	t := e.shared
	if t == nil {
		return escapeSeparators(e.appendJSON(nil)), nil
	}
	t.encodeOnce.Do(func() { t.encoded = escapeSeparators(e.appendJSON(nil)) })
	return t.encoded, nil
}

// escapeSeparators escapes U+2028 and U+2029, as encoding/json does, because JavaScript may take them for line ends.
func escapeSeparators(b []byte) []byte {
	for _, s := range [][2]string{{"\u2028", `\u2028`}, {"\u2029", `\u2029`}} {
		if bytes.Contains(b, []byte(s[0])) {
			b = bytes.ReplaceAll(b, []byte(s[0]), []byte(s[1]))
		}
	}
	return b
}

// appendJSON appends the event as a JSON object. Its members depend on the kind.
func (e *DocumentEvent) appendJSON(b []byte) []byte {
	if e.Kind == DocumentState {
		b = append(b, `{"fresh":`...)
		b = strconv.AppendBool(b, e.Fresh)
		if !e.Fresh {
			b = append(b, `,"since_ms":`...)
			b = strconv.AppendInt(b, e.SinceMS, 10)
		}
		return append(b, '}')
	}

	b = append(b, `{"name":`...)
	b = append(b, message.JSON(e.Name)...)
	if e.Kind == DocumentRolledBack {
		b = appendVersion(b, "from", e.From)
		b = appendVersion(b, "rev", e.Rev)
		return append(b, '}')
	}

	b = appendVersion(b, "rev", e.Rev)
	if e.Kind != DocumentGone {
		b = append(b, `,"hash":"`...)
		b = append(b, e.Hash...)
		b = append(b, '"')
	}

	switch e.Kind {
	case DocumentWhole:
		b = append(b, `,"fresh":`...)
		b = strconv.AppendBool(b, e.Fresh)
		b = append(b, `,"document":`...)
		const withPositions = false
		b = e.Document.AppendJSON(b, withPositions)
	case DocumentChanged:
		b = appendVersion(b, "from", e.From)
		b = append(b, `,"changes":`...)
		b = document.AppendChanges(b, e.Changes)
	}

	// The other kinds have the member "fresh" only as a warning that a custom pager has not confirmed the state.
	if e.Cached && e.Kind != DocumentWhole {
		b = append(b, `,"fresh":false`...)
	}
	if len(e.Edits) > 0 {
		b = append(b, `,"edits":`...)
		b = append(b, message.JSON(e.Edits)...)
	}
	return append(b, '}')
}

// appendVersion appends a comma and a JSON member whose value is a version. The version is a string, because a JavaScript number
// cannot hold 64 bits.
func appendVersion(b []byte, name string, version uint64) []byte {
	b = append(b, `,"`...)
	b = append(b, name...)
	b = append(b, `":"`...)
	b = strconv.AppendUint(b, version, 10)
	return append(b, '"')
}

// Watched lists the documents that are watched through this client, sorted by name.
func (dc *DocumentClient) Watched() []message.Watched {
	cf := dc.feed
	cf.mu.Lock()
	rows := cf.board.Rows()
	cf.mu.Unlock()
	all := make([]message.Watched, len(rows))
	for i, r := range rows {
		all[i] = message.Watched{
			Name:     r.Name,
			Company:  companyOf(r.Company),
			Watchers: r.Watchers,
			Rev:      r.Rev,
			Fresh:    r.Fresh,
		}
	}
	slices.SortFunc(all, func(a, b message.Watched) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// DocumentWatchers counts the watchers of a document on one node, such as browsers, or in this client.
type DocumentWatchers struct {
	Node     *message.NodeID `json:"node"` // nil: this client
	Watchers int             `json:"watchers"`
	Rev      uint64          `json:"rev,string"` // the version known there; 0 if there is none, or the document does not exist
	Fresh    bool            `json:"fresh"`      // that version is the newest
}

// ListWatchers returns the number of watchers of a document on each node, and in this client. It omits nodes that do not reply.
// It cannot count the watchers in other Go programs, because those poll the document's owners (replicas) directly.
func (dc *DocumentClient) ListWatchers(ctx context.Context, name string) (all []DocumentWatchers, err error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	// Only check that the name is valid, and that its namespace exists.
	if err := withDocument(ctx, dc.store, name, func(*location) error { return nil }); err != nil {
		return nil, err
	}

	// Each node lists its watches in an SQL table. The name is written in hexadecimal, so that it needs no quoting.
	query := fmt.Sprintf("SELECT watchers, ifnull(rev, 0), fresh FROM watches WHERE name = CAST(x'%x' AS TEXT)", name)
	var wg sync.WaitGroup
	var mu sync.Mutex // guards all
	for _, n := range dc.store.Directory().Present() {
		wg.Go(func() {
			m := message.New(message.SQL)
			m.Data = []byte(query)
			reply, err := dc.store.Call(ctx, n.ID, m, time.Second)
			if err != nil {
				listing.From(ctx).OmitNode(n.ID) // tells the caller that the node is unreachable
				return
			}
			if reply.Status != message.Done { // the node is reachable, but has no count to give
				return
			}

			// A node without watchers of the document returns no row.
			var result struct{ Rows [][]uint64 }
			err = json.Unmarshal(reply.Data, &result)
			if err != nil || len(result.Rows) != 1 || len(result.Rows[0]) != 3 {
				return
			}
			row := result.Rows[0]

			mu.Lock()
			defer mu.Unlock()
			all = append(all, DocumentWatchers{Node: &n.ID, Watchers: int(row[0]), Rev: row[1], Fresh: row[2] == 1})
		})
	}
	wg.Wait()

	slices.SortFunc(all, func(a, b DocumentWatchers) int { return int(*a.Node) - int(*b.Node) })
	if !dc.store.Config.InNode { // a node's own client was counted above
		for _, w := range dc.Watched() {
			if w.Name == name {
				all = append(all, DocumentWatchers{Watchers: w.Watchers, Rev: w.Rev, Fresh: w.Fresh})
			}
		}
	}
	return all, ctx.Err()
}
