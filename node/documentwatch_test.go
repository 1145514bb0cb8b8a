package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// witness watches documents, makes copies of them by what it is told, and complains about revs that do not grow.
type witness struct {
	t      testing.TB
	mu     sync.Mutex // guards what follows
	docs   map[string]*client.Document
	revs   map[string]uint64
	events map[string]int // by kind
	news   chan struct{}  // closed by the next event
	done   chan error
}

func (h *herd) witness(ctx context.Context, heap *client.Heap, names ...string) *witness {
	w := &witness{t: h.t, docs: map[string]*client.Document{}, revs: map[string]uint64{}, events: map[string]int{}, news: make(chan struct{}), done: make(chan error, 1)}
	var seen []client.Seen
	for _, n := range names {
		seen = append(seen, client.Seen{Name: n})
	}
	go func() { w.done <- heap.WatchDocuments(ctx, seen, w.hear) }()
	return w
}

func (w *witness) hear(e client.DocumentEvent) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events[e.Kind]++
	close(w.news)
	w.news = make(chan struct{})
	if text, err := e.MarshalJSON(); err != nil || !json.Valid(text) {
		w.t.Errorf("%s: %v", text, err)
	}
	was := w.revs[e.Name]
	switch e.Kind {
	case client.DocumentState, client.DocumentFell:
		return nil
	case client.DocumentCurrent:
		if e.Rev < was || w.docs[e.Name] != nil && client.DocumentHash(w.docs[e.Name]) != e.Hash {
			w.t.Errorf("%s is said to be current at %d, after %d", e.Name, e.Rev, was)
		}
	case client.DocumentGone:
		w.docs[e.Name] = nil
	case client.DocumentWhole:
		w.docs[e.Name] = e.Document
	case client.DocumentChanged:
		if e.From != was {
			w.t.Errorf("%s: changes of %d come to who has %d", e.Name, e.From, was)
		}
		w.docs[e.Name] = client.ReplayDocument(w.docs[e.Name], e.Changes)
	}
	if d := w.docs[e.Name]; d != nil && client.DocumentHash(d) != e.Hash || e.Rev < was || e.Rev == was && e.Kind != client.DocumentCurrent && e.Kind != client.DocumentGone {
		w.t.Errorf("%s: %s at %d with hash %s comes after %d", e.Name, e.Kind, e.Rev, e.Hash, was)
	}
	w.revs[e.Name] = e.Rev
	return nil
}

// until waits for what the witness has to see.
func (w *witness) until(ctx context.Context, what string, is func() bool) {
	w.t.Helper()
	for {
		w.mu.Lock()
		news, ok := w.news, is()
		w.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-news:
		case <-ctx.Done():
			w.t.Fatalf("%s does not come: %v, %v", what, w.revs, w.events)
		}
	}
}

func entry(id, text string) client.DocumentEntry {
	return client.DocumentEntry{ID: id, Sig: client.NewDocumentID(), Body: json.RawMessage(fmt.Sprintf(`{"text":%q}`, text))}
}

func setEntry(ctx context.Context, t *testing.T, h *client.Heap, name, id, text string) client.Edited {
	t.Helper()
	e := client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Entry: entry(id, "")}, {Kind: client.DocumentModify, Entry: entry(id, text)}}}
	return must[client.Edited](t)(h.EditDocument(ctx, name, &e, client.AnyVersion))
}

// Whoever watches at any node is told what becomes of documents: that they are made, edited, removed and made again, also if their
// namespace is. V9, V12.
func TestWatchDocuments(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 4, -1, func(s *message.Settings) { s.Version, s.Replicas = directory.Latest, 3 })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	heap := h.any().heap
	must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
	names := []string{"todo/a", "todo/b", "todo/c", "todo/a"}
	var all []*witness
	watching, stop := context.WithCancel(ctx)
	for _, n := range h.nodes {
		all = append(all, h.witness(watching, n.heap, names...), h.witness(watching, n.heap, names[0]))
	}
	for _, w := range all {
		w.until(ctx, "that nothing is there", func() bool { return w.events[client.DocumentGone] == len(w.revs) && len(w.revs) > 0 })
	}
	var last client.Edited
	for i := range 20 {
		last = setEntry(ctx, t, heap, "todo/a", fmt.Sprint(i%3), fmt.Sprint(i))
	}
	seen := func(what string, e client.Edited) {
		t.Helper()
		for _, w := range all {
			w.until(ctx, what, func() bool { return w.revs["todo/a"] == e.Rev && client.DocumentHash(w.docs["todo/a"]) == e.Hash })
		}
	}
	seen("the last edit", last)
	who := must[[]client.DocumentWatchers](t)(heap.WhoWatches(ctx, "todo/a")) // V15, V21
	for i, w := range who {
		if *w.Node != message.NodeID(i) || w.Watchers != 2 || w.Rev != last.Rev || !w.Fresh {
			t.Errorf("%+v watch at node %s; two do, at %d", w, w.Node, last.Rev)
		}
	}
	rows := must[message.Rows](t)(heap.SQL(ctx, "select name, watchers from watches order by name"))
	if len(who) != 4 || fmt.Sprint(rows.Rows) != "[[todo/a 2] [todo/b 1] [todo/c 1]]" {
		t.Errorf("%+v, %v", who, rows)
	}
	if err := heap.DropDocument(ctx, "todo/a", client.AnyVersion); err != nil {
		t.Fatal(err)
	}
	for _, w := range all {
		w.until(ctx, "that it is removed", func() bool { return w.docs["todo/a"] == nil })
	}
	seen("it is there again", must[client.Edited](t)(heap.PutDocument(ctx, "todo/a", &client.Document{Entries: []client.DocumentEntry{entry("x", "y")}}, client.AnyVersion)))
	if err := heap.DropNamespace(ctx, "todo"); err != nil {
		t.Fatal(err)
	}
	for _, w := range all {
		w.until(ctx, "that nothing is there any more", func() bool { return w.docs["todo/a"] == nil })
	}
	must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
	seen("another namespace of the name", setEntry(ctx, t, heap, "todo/a", "x", "z"))

	stop()
	for _, w := range all {
		if err := <-w.done; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}
	if who := must[[]client.DocumentWatchers](t)(heap.WhoWatches(ctx, "todo/a")); len(who) != 0 { // V13
		t.Errorf("all have left, and %+v watch", who)
	}
}

// Revs of a name grow also if its namespace is removed and made again: copies take a lesser one for old news.
func TestRevsGrowOverNamespaces(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	heap := h.nodes[0].heap
	last := map[string]uint64{}
	for _, pager := range []string{"cluster", "cluster", "live", "cluster"} {
		must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{Kind: pager}))
		for range 100 { // one company runs ahead of the others
			setEntry(ctx, t, heap, "todo/busy", "x", "y")
		}
		for i := range 20 {
			name := fmt.Sprint("todo/", i)
			rev := setEntry(ctx, t, heap, name, "x", "y").Rev
			if rev <= last[name] {
				t.Fatalf("%s has rev %d, after %d", name, rev, last[name])
			}
			last[name] = rev
		}
		if err := heap.DropNamespace(ctx, "todo"); err != nil {
			t.Fatal(err)
		}
	}
}

// V43: watchers get what no list of changes can say: another link back, another type, or another body under an old sig.
func TestWatchWhatChangesCannotSay(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	heap := h.nodes[0].heap
	const name = "todo/a"
	must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
	w := h.witness(ctx, h.nodes[1].heap, name)
	milk := entry("x", "milk")
	tea := milk
	tea.Body = json.RawMessage(`{"text":"tea"}`)
	for _, d := range []*client.Document{
		{ID: "a", Entries: []client.DocumentEntry{milk}},
		{ID: "a", Entries: []client.DocumentEntry{milk}, Prev: "z"},
		{ID: "a", Entries: []client.DocumentEntry{milk}, Prev: "z", Keyed: true},
		{ID: "a", Entries: []client.DocumentEntry{tea}, Prev: "z", Keyed: true},
	} {
		err := heap.Atomically(ctx, func(tx *client.Tx) error {
			if _, err := heap.PutDocument(tx, name, &client.Document{}, client.AnyVersion); err != nil { // a state that nobody is told
				return err
			}
			_, err := heap.PutDocument(tx, name, d, client.AnyVersion)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		w.until(ctx, string(message.JSON(d)), func() bool { return reflect.DeepEqual(w.docs[name], d) })
	}
}

// A company is recovered from an owner that lacks the last edit. Watchers are told what is left, under a greater rev.
func TestWatchThroughRecovery(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 5, -1, func(s *message.Settings) { s.Version = directory.Latest })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	heap := h.nodes[4].heap
	must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
	name := "todo/a"
	for must[message.CompanyID](t)(heap.MirrorPlace(ctx, name)) != 1 { // which nodes 0, 1 and 2 own
		name += "a"
	}
	setEntry(ctx, t, heap, name, "x", "kept")
	selects(ctx, t, h.nodes[0], "select name from documents", "[["+name+"]]")
	h.stop(0)
	w := h.witness(ctx, heap, name)
	lost := setEntry(ctx, t, heap, name, "x", "lost")
	w.until(ctx, "the last edit", func() bool { return w.revs[name] == lost.Rev })
	h.stop(1)
	h.stop(2)
	h.start(0, false)
	h.tell()
	for _, err := heap.Recover(ctx, 1, true); err != nil; _, err = heap.Recover(ctx, 1, true) { // until node 0 has read its log
		if ctx.Err() != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
	w.until(ctx, "what is left", func() bool { return texts(w.docs[name]) == "kept" })
}
