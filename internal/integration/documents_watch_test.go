package integration_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/documents"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// Whoever watches at any node is told what becomes of documents: that they are made, edited, removed and made again, also if their
// namespace is.
func TestWatchDocuments(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 4, func(s *message.Settings) { s.Replicas = 3 })
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		heap := h.Heap()
		testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
		names := []string{"todo/a", "todo/b", "todo/c", "todo/a"}
		var all []*fixture.Watcher
		watching, stop := context.WithCancel(ctx)
		for _, n := range h.Nodes {
			all = append(all, fixture.NewWatcher(watching, t, n.Heap(), names...), fixture.NewWatcher(watching, t, n.Heap(), names[0]))
		}
		for _, w := range all {
			w.Until(ctx, "that nothing is there", func() bool { return w.Events[client.DocumentGone] == len(w.Revs) && len(w.Revs) > 0 })
		}
		var last client.Edited
		for i := range 20 {
			last = fixture.SetEntry(ctx, t, heap, "todo/a", fmt.Sprint(i%3), fmt.Sprint(i))
		}
		seen := func(what string, e client.Edited) {
			t.Helper()
			for _, w := range all {
				w.Until(ctx, what, func() bool { return w.Revs["todo/a"] == e.Rev && client.DocumentHash(w.Docs["todo/a"]) == e.Hash })
			}
		}
		seen("the last edit", last)
		who := testcluster.Must[[]client.DocumentWatchers](t)(heap.ListWatchers(ctx, "todo/a"))
		for i, w := range who {
			if *w.Node != message.NodeID(i) || w.Watchers != 2 || w.Rev != last.Rev || !w.Fresh {
				t.Errorf("%+v watch at node %s; two do, at %d", w, w.Node, last.Rev)
			}
		}
		rows := testcluster.Must[message.Rows](t)(heap.SQL(ctx, "select name, watchers from watches order by name"))
		if len(who) != 4 || fmt.Sprint(rows.Rows) != "[[todo/a 2] [todo/b 1] [todo/c 1]]" {
			t.Errorf("%+v, %v", who, rows)
		}
		if err := heap.DropDocument(ctx, "todo/a", client.AnyVersion); err != nil {
			t.Fatal(err)
		}
		for _, w := range all {
			w.Until(ctx, "that it is removed", func() bool { return w.Docs["todo/a"] == nil })
		}
		seen("it is there again", testcluster.Must[client.Edited](t)(heap.PutDocument(ctx, "todo/a", &client.Document{Entries: []client.DocumentEntry{fixture.EntryWithSig("x", "y")}}, client.AnyVersion)))
		if err := heap.DropNamespace(ctx, "todo"); err != nil {
			t.Fatal(err)
		}
		for _, w := range all {
			w.Until(ctx, "that nothing is there any more", func() bool { return w.Docs["todo/a"] == nil })
		}
		testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
		seen("another namespace of the name", fixture.SetEntry(ctx, t, heap, "todo/a", "x", "z"))

		stop()
		for _, w := range all {
			if err := <-w.Done; !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
		if who := testcluster.Must[[]client.DocumentWatchers](t)(heap.ListWatchers(ctx, "todo/a")); len(who) != 0 {
			t.Errorf("all have left, and %+v watch", who)
		}
	})
}

// Revs of a name grow also if its namespace is removed and made again: copies take a lesser one for old news.
func TestRevsGrowOverNamespaces(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		heap := h.Nodes[0].Heap()
		last := map[string]uint64{}
		for _, pager := range []string{"cluster", "cluster", "live", "cluster"} {
			testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{Kind: pager}))
			for range 100 { // one company runs ahead of the others
				fixture.SetEntry(ctx, t, heap, "todo/busy", "x", "y")
			}
			for i := range 20 {
				name := fmt.Sprint("todo/", i)
				rev := fixture.SetEntry(ctx, t, heap, name, "x", "y").Rev
				if rev <= last[name] {
					t.Fatalf("%s has rev %d, after %d", name, rev, last[name])
				}
				last[name] = rev
			}
			if err := heap.DropNamespace(ctx, "todo"); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// Watchers get what no list of changes can say: another link back, another type, or another body under an old sig.
func TestWatchWhatChangesCannotSay(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		heap := h.Nodes[0].Heap()
		const name = "todo/a"
		testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
		w := fixture.NewWatcher(ctx, t, h.Nodes[1].Heap(), name)
		milk := fixture.EntryWithSig("x", "milk")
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
			w.Until(ctx, string(message.JSON(d)), func() bool { return reflect.DeepEqual(w.Docs[name], d) })
		}
	})
}

// A company is recovered from an owner that lacks the last edit. Watchers are told what is left, under a greater rev.
func TestWatchThroughRecovery(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 5)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		heap := h.Nodes[4].Heap()
		testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
		name := "todo/a"
		for testcluster.Must[message.CompanyID](t)(documents.MirrorPlace(ctx, heap.Store, name)) != 1 { // which nodes 0, 1 and 2 own
			name += "a"
		}
		fixture.SetEntry(ctx, t, heap, name, "x", "kept")
		h.WaitRows(h.Nodes[0], "select name from documents", "[["+name+"]]")
		h.Stop(0)
		w := fixture.NewWatcher(ctx, t, heap, name)
		lost := fixture.SetEntry(ctx, t, heap, name, "x", "lost")
		w.Until(ctx, "the last edit", func() bool { return w.Revs[name] == lost.Rev })
		h.Stop(1)
		h.Stop(2)
		h.Start(0)
		for _, err := heap.Recover(ctx, 1, true); err != nil; _, err = heap.Recover(ctx, 1, true) { // until node 0 has read its log
			if ctx.Err() != nil {
				t.Fatal(err)
			}
			time.Sleep(50 * time.Millisecond)
		}
		w.Until(ctx, "what is left", func() bool { return fixture.Texts(w.Docs[name]) == "kept" })
	})
}
