package integration_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// A keyed change of a document returns its first outcome and changes nothing when it is repeated: after more edits than the
// document remembers, at another node, and under another leader.
func TestKeyedDocumentChangesAreDoneOnce(t *testing.T) {
	t.Parallel()
	for _, pager := range []string{"cluster", message.PagerLive} {
		testcluster.Subtest(t, pager, func(t *testing.T) {
			h := testcluster.New(t, 3, testcluster.Companies(1))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			heap := h.Nodes[0].Heap()
			testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{Kind: pager}))
			fixture.SetEntry(ctx, t, heap, "todo/dropped", "a", "first")
			whole := &client.Document{Entries: insertionEntries("put")}
			changes := []func(*client.Heap) (client.Edited, error){
				func(k *client.Heap) (client.Edited, error) {
					return k.EditDocument(ctx, "todo/edited", fixture.Insertion("", "once"), client.AnyVersion)
				},
				func(k *client.Heap) (client.Edited, error) {
					return k.PutDocument(ctx, "todo/put", whole, client.AnyVersion)
				},
				func(k *client.Heap) (client.Edited, error) {
					return client.Edited{}, k.DropDocument(ctx, "todo/dropped", client.AnyVersion)
				},
				func(k *client.Heap) (client.Edited, error) { // refused: it does not exist yet
					return client.Edited{}, k.DropDocument(ctx, "todo/late", client.AnyVersion)
				},
			}
			outcomes := func(through message.NodeID) (all []string) {
				for i, change := range changes {
					e, err := change(h.Nodes[through].Heap().Idempotent(message.ClientID{1, byte(i)}))
					all = append(all, fmt.Sprint(e.Rev, " ", e.Hash, " ", message.CodeOf(err)))
				}
				return all
			}
			names := []string{"todo/edited", "todo/put", "todo/dropped", "todo/late"}
			contents := func() (all []string) {
				for _, name := range names {
					d, _, err := heap.Document(ctx, name)
					if err != nil {
						t.Fatal(err)
					}
					all = append(all, fixture.Texts(d))
				}
				return all
			}
			first := fmt.Sprint(outcomes(0))
			for _, name := range names {
				fixture.SetEntry(ctx, t, heap, name, "later", "x")
			}
			for i := range document.HistoryLen {
				fixture.SetEntry(ctx, t, heap, "todo/edited", "later", fmt.Sprint(i))
			}
			want := fmt.Sprint(contents())
			for leader := range message.NodeID(3) {
				if again := fmt.Sprint(outcomes(leader)); again != first {
					t.Errorf("the outcomes were %s, and now are %s", first, again)
				}
				if got := fmt.Sprint(contents()); got != want {
					t.Fatalf("the repetitions changed %s to %s", want, got)
				}
				if err := heap.Lead(ctx, 1, leader); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

func insertionEntries(text string) []client.DocumentEntry {
	return []client.DocumentEntry{fixture.Insertion("", text).Changes[0].Entry}
}

// Without a key, an edit is recognized by its id. Once the document has forgotten that, the entries that the edit inserts still
// get the same ids, so they are not inserted twice.
func TestForgottenInsertionIsNotRepeated(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewSmallLive(t)
		heap := h.Nodes[0].Heap()
		testcluster.Must[client.Edited](t)(heap.EditDocument(ctx, "cursors/a", fixture.Insertion("e", "once"), client.AnyVersion))
		for i := range document.HistoryLen {
			fixture.SetEntry(ctx, t, heap, "cursors/a", "later", fmt.Sprint(i))
		}
		testcluster.Must[client.Edited](t)(heap.EditDocument(ctx, "cursors/a", fixture.Insertion("e", "once"), client.AnyVersion))
		if d, _, err := heap.Document(ctx, "cursors/a"); err != nil || len(d.Entries) != 2 {
			t.Errorf("%s, %v", fixture.Texts(d), err)
		}
	})
}

// Several changes on one Idempotent heap get different generated ids, and a repetition of the sequence gets the same ones.
func TestSeveralDocumentChangesUnderOneKey(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewSmallLive(t)
		heap := h.Nodes[0].Heap()
		testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
		for i, ns := range []string{"todo", "cursors"} {
			run := func() (outcomes []string) {
				k := heap.Idempotent(message.ClientID{1, byte(i)})
				note := func(e client.Edited) { outcomes = append(outcomes, fmt.Sprint(e.Rev, " ", e.Hash)) }
				for _, text := range []string{"one", "two", "two"} {
					note(testcluster.Must[client.Edited](t)(k.EditDocument(ctx, ns+"/edited", fixture.Insertion("", text), client.AnyVersion)))
				}
				for _, id := range []string{"/a", "/b"} {
					note(testcluster.Must[client.Edited](t)(k.PutDocument(ctx, ns+id, &client.Document{Entries: insertionEntries("put")}, client.AnyVersion)))
				}
				return outcomes
			}
			if first, again := fmt.Sprint(run()), fmt.Sprint(run()); again != first {
				t.Errorf("%s: the outcomes were %s, and now are %s", ns, first, again)
			}
			ids := map[string]bool{}
			for _, id := range []string{"/edited", "/a", "/b"} {
				d, _, err := heap.Document(ctx, ns+id)
				if err != nil {
					t.Fatal(err)
				}
				for _, e := range d.Entries {
					ids[e.ID] = true
				}
			}
			if len(ids) != 5 {
				t.Errorf("%s: 5 entries were stored, and the documents have %d different ones", ns, len(ids))
			}
		}
	})
}

// Concurrent edits on one Idempotent heap are all applied.
func TestConcurrentEditsUnderOneKey(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewSmallLive(t)
		k := h.Nodes[0].Heap().Idempotent(message.ClientID{1})
		const edits = 16
		var all sync.WaitGroup
		for range edits {
			all.Go(func() {
				if _, err := k.EditDocument(ctx, "cursors/a", fixture.Insertion("", "same"), client.AnyVersion); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		d, _, err := h.Nodes[0].Heap().Document(ctx, "cursors/a")
		if err != nil {
			t.Fatal(err)
		}
		if len(d.Entries) != edits {
			t.Errorf("the document has %d of %d entries", len(d.Entries), edits)
		}
	})
}
