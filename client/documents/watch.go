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
	"time"

	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/document"
	"dmalloc/internal/core/watch"
	"dmalloc/message"
)

// MaxWatched is how many documents one watch has at most.
const MaxWatched = 10_000

// Seen is a document to watch, with what is there of it already: the hash and the rev of an earlier event or read, if there was one.
type Seen struct {
	Name string // NAMESPACE/ID
	Hash string
	Rev  uint64
	Sync bool // tell nothing of it that was not read from the cluster now
}

// The kinds of a DocumentEvent.
const (
	DocumentWhole   = "document"  // Document is what it is
	DocumentChanged = "changes"   // Changes make it of the one at rev From
	DocumentCurrent = "current"   // what you have is what there is
	DocumentGone    = "gone"      // it is not there. Rev is not less than those that it had, and less than those that it will have
	DocumentFell    = "fell_back" // it is live, and its leader has died: all that it was between From and Rev is lost. The next event says what there is, if that shows
	DocumentState   = "state"     // of all: whether the owners of the documents can be reached, and else since when not
)

// DocumentEvent says what has become of a document. All watchers share what it points to.
type DocumentEvent struct {
	Name     string
	Kind     string
	Rev      uint64
	From     uint64
	Hash     string
	Edits    []string // ids of the edits that it has: the last 64, or of those the ones that are new since From
	Changes  []document.Change
	Document *document.Document
	Fresh    bool  // it is the newest. Otherwise it may be old, and an event follows when that is known
	SinceMS  int64 // for how long the owners could not be reached

	shared *sharedEvent
}

// WatchDocuments tells f what has become of documents until ctx ends or f fails. First it says of each what it is, or that what you have is
// what there is. Then f gets the newest state whenever it has changed: states may be skipped, but never the last one, and revs grow. Nothing
// is told that could be taken back.
//
// A slow f holds nobody up. Owners may die, hang, or be cut off: if none of a company answers for three seconds, an event of the kind state
// says so, and another one when that is over. Nothing is missed.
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

// DocumentWatch returns the news of documents one at a time, where WatchDocuments would call a function. Only one goroutine may use it at a time.
type DocumentWatch struct {
	feed    *changeFeed
	watcher watch.Watcher
	seen    []Seen // each document once
	wake    chan struct{}
}

// OpenDocuments begins to watch documents. Close has to be called.
func (dc *DocumentClient) OpenDocuments(ctx context.Context, seen []Seen) (*DocumentWatch, error) {
	if dc.store.InTx(ctx) || kv.SnapshotOf(ctx) != nil {
		return nil, message.Errorf(message.InvalidArgument, "documents cannot be watched in a transaction or a snapshot")
	}
	if len(seen) == 0 || len(seen) > MaxWatched {
		return nil, message.Errorf(message.InvalidArgument, "one watch has 1 to %d documents, not %d", MaxWatched, len(seen))
	}
	w := &DocumentWatch{feed: dc.feed, seen: make([]Seen, 0, len(seen)), wake: make(chan struct{}, 1)}
	locations := make([]watch.Seen, 0, len(seen))
	names, namespaces := make(map[string]bool, len(seen)), map[string]string{}
	for _, s := range seen {
		if names[s.Name] { // V12: watching twice is watching once
			continue
		}
		names[s.Name] = true
		w.seen = append(w.seen, s)
		err := withDocument(ctx, dc.store, s.Name, func(x *location) error {
			namespaces[x.Name] = incarnation(x.Schema)
			locations = append(locations, watch.Seen{Company: x.feedID(), Key: string(x.key), Name: s.Name, Rev: s.Rev, Hash: s.Hash, Sync: s.Sync})
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	w.watcher.Wake = w.wake
	w.feed.subscribe(w, locations, namespaces)
	return w, nil
}

// News has something when Next may have, too.
func (w *DocumentWatch) News() <-chan struct{} { return w.wake }

// Next is the next event, if there is one now.
func (w *DocumentWatch) Next() (DocumentEvent, bool) {
	cf := w.feed
	cf.mu.Lock()
	e, ok := cf.board.Next(&w.watcher)
	memo, _ := e.Memo.(*eventCache)
	if ok && e.State != nil && memo == nil {
		memo = &eventCache{}
		cf.board.Keep(&e, memo)
	}
	if cf.board.Asks() {
		cf.dispatch()
	}
	cf.mu.Unlock()
	if !ok {
		return DocumentEvent{}, false
	}
	return memo.event(&e), true
}

// Close ends the watch. When the last watcher of a company has left, its owners are not asked any more.
func (w *DocumentWatch) Close() { w.feed.unsubscribe(w) }

// eventCache is what is made of a state once for all who are told of it.
type eventCache struct {
	mu     sync.Mutex
	events map[eventKey]*sharedEvent
}

type eventKey struct {
	kind  watch.Kind
	from  uint64
	name  string
	fresh bool
}

// sharedEvent is an event that many watchers get.
type sharedEvent struct {
	buildOnce  sync.Once
	event      DocumentEvent
	encodeOnce sync.Once
	encoded    []byte
}

func (s *eventCache) event(e *watch.Event) DocumentEvent {
	if e.Kind == watch.Reach {
		x := DocumentEvent{Kind: DocumentState, Fresh: e.Fresh, shared: &sharedEvent{}}
		if !e.Fresh {
			x.SinceMS = time.Now().UnixMilli() - e.Since
		}
		return x
	}
	if e.Kind == watch.Fell {
		return DocumentEvent{Kind: DocumentFell, Name: e.Name, From: e.Before, Rev: e.After, shared: &sharedEvent{}}
	}
	key := eventKey{e.Kind, e.FromRev, e.Name, e.Fresh}
	s.mu.Lock()
	t := s.events[key]
	if t == nil {
		t = &sharedEvent{}
		if s.events == nil {
			s.events = map[eventKey]*sharedEvent{}
		}
		s.events[key] = t
	}
	s.mu.Unlock()
	t.buildOnce.Do(func() { t.event = buildEvent(e) })
	x := t.event
	x.shared = t
	return x
}

// buildEvent makes an event that people and programs understand.
func buildEvent(e *watch.Event) DocumentEvent {
	x := DocumentEvent{Name: e.Name, Rev: e.State.Rev, Hash: e.Hash, Fresh: e.Fresh}
	switch e.Kind {
	case watch.Current:
		x.Kind = DocumentCurrent
		return x
	case watch.Gone:
		x.Kind = DocumentGone
		return x
	}
	to, err := document.ParseStored(e.State.Stored)
	if err != nil { // the Board has read it
		return x
	}
	x.Edits = to.Edits()
	x.Kind, x.Document = DocumentWhole, &to.Document
	if e.Kind != watch.Changes {
		return x
	}
	from, err := document.ParseStored(e.From.Stored)
	if err != nil {
		return x
	}
	changes := document.Diff(&from.Document, &to.Document)
	if !document.Equal(document.Replay(&from.Document, changes), &to.Document) { // no change says another type or link back
		return x
	}
	known := from.Edits()
	x.Edits = slices.DeleteFunc(x.Edits, func(id string) bool { return slices.Contains(known, id) })
	x.Kind, x.Document, x.From, x.Changes = DocumentChanged, nil, e.FromRev, changes
	return x
}

// MarshalJSON writes the event without its kind, as streams over HTTP have it. All who are told the same get the same bytes: do not change
// them.
func (e DocumentEvent) MarshalJSON() ([]byte, error) {
	t := e.shared
	if t == nil {
		return escapeSeparators(e.appendJSON(nil)), nil
	}
	t.encodeOnce.Do(func() { t.encoded = escapeSeparators(e.appendJSON(nil)) })
	return t.encoded, nil
}

// escapeSeparators escapes U+2028 and U+2029, as encoding/json does. Older copies of client.js take them for line ends.
func escapeSeparators(b []byte) []byte {
	for _, s := range [][2]string{{"\u2028", `\u2028`}, {"\u2029", `\u2029`}} {
		if bytes.Contains(b, []byte(s[0])) {
			b = bytes.ReplaceAll(b, []byte(s[0]), []byte(s[1]))
		}
	}
	return b
}

func (e *DocumentEvent) appendJSON(b []byte) []byte {
	if e.Kind == DocumentState {
		b = strconv.AppendBool(append(b, `{"fresh":`...), e.Fresh)
		if !e.Fresh {
			b = strconv.AppendInt(append(b, `,"since_ms":`...), e.SinceMS, 10)
		}
		return append(b, '}')
	}
	b = append(append(b, `{"name":`...), message.JSON(e.Name)...)
	if e.Kind == DocumentFell {
		b = append(strconv.AppendUint(append(b, `,"from":"`...), e.From, 10), '"')
		return append(append(strconv.AppendUint(append(b, `,"rev":"`...), e.Rev, 10), '"'), '}')
	}
	b = append(strconv.AppendUint(append(b, `,"rev":"`...), e.Rev, 10), '"')
	if e.Kind != DocumentGone {
		b = append(append(append(b, `,"hash":"`...), e.Hash...), '"')
	}
	switch e.Kind {
	case DocumentWhole:
		b = strconv.AppendBool(append(b, `,"fresh":`...), e.Fresh)
		b = e.Document.AppendJSON(append(b, `,"document":`...), false)
	case DocumentChanged:
		b = append(strconv.AppendUint(append(b, `,"from":"`...), e.From, 10), '"')
		b = document.AppendChanges(append(b, `,"changes":`...), e.Changes)
	}
	if len(e.Edits) > 0 {
		b = append(append(b, `,"edits":`...), message.JSON(e.Edits)...)
	}
	return append(b, '}')
}

// Watched lists the documents that are watched through this client, by name.
func (dc *DocumentClient) Watched() []message.Watched {
	cf := dc.feed
	cf.mu.Lock()
	rows := cf.board.Rows()
	cf.mu.Unlock()
	all := make([]message.Watched, len(rows))
	for i, r := range rows {
		all[i] = message.Watched{Name: r.Name, Company: companyOf(r.Company), Watchers: r.Watchers, Rev: r.Rev, Fresh: r.Fresh}
	}
	slices.SortFunc(all, func(a, b message.Watched) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// DocumentWatchers says who watches a document: through a node, as browsers do, or through this client.
type DocumentWatchers struct {
	Node     *message.NodeID `json:"node"` // nil: this client
	Watchers int             `json:"watchers"`
	Rev      uint64          `json:"rev,string"` // that is known there; 0: none, or the document is not there
	Fresh    bool            `json:"fresh"`      // it is the newest
}

// WhoWatches asks all nodes how many watch a document through them. Nodes that do not answer are left out, and so are other programs, which
// ask the owners themselves.
func (dc *DocumentClient) WhoWatches(ctx context.Context, name string) (all []DocumentWatchers, err error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	if err := withDocument(ctx, dc.store, name, func(*location) error { return nil }); err != nil {
		return nil, err
	}
	query := fmt.Sprintf("SELECT watchers, ifnull(rev, 0), fresh FROM watches WHERE name = CAST(x'%x' AS TEXT)", name)
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, n := range dc.store.Directory().Present() {
		wg.Go(func() {
			m := message.New(message.SQL)
			m.Data = []byte(query)
			a, err := dc.store.Call(ctx, n.ID, m, time.Second)
			var rows struct{ Rows [][]uint64 }
			if err != nil || a.Status != message.Done || json.Unmarshal(a.Data, &rows) != nil || len(rows.Rows) != 1 || len(rows.Rows[0]) != 3 {
				return
			}
			r := rows.Rows[0]
			mu.Lock()
			defer mu.Unlock()
			all = append(all, DocumentWatchers{&n.ID, int(r[0]), r[1], r[2] == 1})
		})
	}
	wg.Wait()
	slices.SortFunc(all, func(a, b DocumentWatchers) int { return int(*a.Node) - int(*b.Node) })
	if !dc.feed.cfg.InNode { // a node's own client is among them
		for _, w := range dc.Watched() {
			if w.Name == name {
				all = append(all, DocumentWatchers{nil, w.Watchers, w.Rev, w.Fresh})
			}
		}
	}
	return all, ctx.Err()
}
