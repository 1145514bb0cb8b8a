package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// Documents are made, edited through any node, replaced and removed; what is refused changes nothing, and says what to do.
func TestDocuments(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		a, b := h.Nodes[0].Heap(), h.Nodes[1].Heap()
		n := testcluster.Must[message.Table](t)(a.MakeNamespace(ctx, "todo", message.Pager{}))
		if n.Pager == nil || n.Pager.Kind != "cluster" {
			t.Errorf("%+v", n)
		}
		const name = "todo/groceries"
		insert := func(id, text string, at int) client.DocumentChange {
			return client.DocumentChange{Kind: client.DocumentInsert, Index: at, Entry: fixture.Entry(id, text)}
		}
		first := client.DocumentEdit{ID: "g1", Changes: []client.DocumentChange{insert("x1", "milk", 0)}}
		made := testcluster.Must[client.Edited](t)(a.EditDocument(ctx, name, &first, client.NoVersion))
		again := testcluster.Must[client.Edited](t)(b.EditDocument(ctx, name, &first, client.NoVersion)) // through another node, though the condition holds no more
		if made.Rev == 0 || made.Repeated || !again.Repeated || again.Rev != made.Rev || again.Hash != made.Hash {
			t.Errorf("%+v, and again %+v", made, again)
		}
		d, rev, err := b.Document(ctx, name)
		if err != nil || rev != made.Rev || client.DocumentHash(d) != made.Hash || fixture.Texts(d) != "milk" || d.Entries[0].Sig == "" {
			t.Errorf("%+v at %d, %v", d, rev, err)
		}

		// Somebody has changed an entry that another one edits as it was: the later wins, and is told.
		next := d.Edit(client.DocumentEntry{ID: "x1", Sig: "s2", Body: json.RawMessage(`{"text":"oat milk"}`)})
		testcluster.Must[client.Edited](t)(a.EditDocument(ctx, name, &client.DocumentEdit{Rev: rev, Changes: client.DocumentChanges(d, next)}, client.AnyVersion))
		other := d.Edit(client.DocumentEntry{ID: "x1", Sig: "s3", Body: json.RawMessage(`{"text":"soy milk"}`)})
		late := testcluster.Must[client.Edited](t)(b.EditDocument(ctx, name, &client.DocumentEdit{Rev: rev, Changes: client.DocumentChanges(d, other)}, client.AnyVersion))
		if len(late.Met) != 1 || !strings.Contains(string(late.Met[0].Entry.Body), "oat") {
			t.Errorf("%+v", late)
		}

		// A person edits the JSON, and leaves ids and sigs as they are.
		d, rev, _ = a.Document(ctx, name)
		typed := *d
		typed.Entries = []client.DocumentEntry{{ID: "x1", Sig: d.Entries[0].Sig, Body: json.RawMessage(`{"text":"no milk"}`)}, {Body: json.RawMessage(`{"text":"bread"}`)}}
		put := testcluster.Must[client.Edited](t)(b.PutDocument(ctx, name, &typed, rev))
		now, _, _ := a.Document(ctx, name) // this counts, and not what was put
		if fixture.Texts(now) != "no milk bread" || now.Entries[0].Sig == d.Entries[0].Sig || now.Entries[1].ID == "" || put.Hash == client.DocumentHash(d) {
			t.Errorf("%+v, %+v", now, put)
		}
		if same := testcluster.Must[client.Edited](t)(b.PutDocument(ctx, name, now, client.AnyVersion)); same.Rev != put.Rev {
			t.Errorf("an equal document has a new version: %+v", same)
		}

		for _, x := range []struct {
			what string
			want message.Code
			says string
			do   func() error
		}{
			{"an older version", message.Conflict, "read it again", func() error { _, err := a.PutDocument(ctx, name, d, rev); return err }},
			{"it is there", message.Conflict, "already exists", func() error { _, err := a.PutDocument(ctx, name, d, client.NoVersion); return err }},
			{"an edit of an older version", message.Conflict, "read it again", func() error {
				_, err := a.EditDocument(ctx, name, &client.DocumentEdit{Changes: []client.DocumentChange{insert("x9", "", 0)}}, rev)
				return err
			}},
			{"an edit of nothing", message.Missing, "create it again", func() error {
				_, err := a.EditDocument(ctx, "todo/other", &client.DocumentEdit{Rev: 7}, client.AnyVersion)
				return err
			}},
			{"no document", message.Missing, "doc ls todo", func() error { _, _, err := a.Document(ctx, "todo/other"); return err }},
			{"nothing to remove", message.Missing, "doc ls todo", func() error { return a.DropDocument(ctx, "todo/other", client.AnyVersion) }},
			{"no namespace", message.Missing, "ns add", func() error { _, _, err := a.Document(ctx, "else/other"); return err }},
			{"no id", message.InvalidArgument, "NAMESPACE/ID", func() error { _, _, err := a.Document(ctx, "todo"); return err }},
			{"an id that no URL can have", message.InvalidArgument, "browsers", func() error { _, _, err := a.Document(ctx, "todo/.."); return err }},
			{"a / in the id", message.InvalidArgument, "NAMESPACE/ID", func() error { _, _, err := a.Document(ctx, "todo/a/b"); return err }},
			{"a long id", message.InvalidArgument, "the limit is 128", func() error { _, _, err := a.Document(ctx, "todo/"+strings.Repeat("x", 129)); return err }},
			{"another _id", message.InvalidArgument, "omit _id", func() error { _, err := a.PutDocument(ctx, "todo/other", d, client.AnyVersion); return err }},
			{"a pager that is none", message.InvalidArgument, "cluster, live", func() error { _, err := a.MakeNamespace(ctx, "todo", message.Pager{Kind: "x"}); return err }},
			{"a name that is none", message.InvalidArgument, "invalid namespace name", func() error { _, err := a.MakeNamespace(ctx, "Todo!", message.Pager{}); return err }},
			{"kv put", message.InvalidArgument, "doc", func() error {
				_, err := a.TablePut(ctx, "todo", "groceries", []byte("1"), client.AnyVersion)
				return err
			}},
			{"kv rm", message.InvalidArgument, "doc", func() error { return a.TableRemove(ctx, "todo", "groceries", client.AnyVersion) }},
			{"kv drop", message.InvalidArgument, "ns rm", func() error { return a.DropTable(ctx, "todo") }},
		} {
			if err := x.do(); message.CodeOf(err) != x.want || !strings.Contains(err.Error(), x.says) {
				t.Errorf("%s: %v", x.what, err)
			}
		}
		if row, err := b.TableGet(ctx, "todo", "groceries"); err != nil || !strings.Contains(string(row.Value), `"entries":[{"_id":"x1"`) || row.Version != put.Rev {
			t.Errorf("kv reads %s, %v", row.Value, err)
		}

		// In a transaction a document is edited beside others, and all or nothing is done.
		for _, fails := range []bool{true, false} {
			err := a.Atomically(ctx, func(tx *client.Tx) error {
				for _, in := range []string{name, "todo/work", "todo/work"} {
					if _, err := a.EditDocument(tx, in, &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Index: 99, Entry: fixture.Entry("", "sugar")}}}, client.AnyVersion); err != nil {
						return err
					}
				}
				d, _, err := a.Document(tx, "todo/work")
				if err != nil || fixture.Texts(d) != "sugar sugar" {
					t.Errorf("the transaction reads %v, %v", d, err)
				}
				if fails {
					return context.Canceled
				}
				return nil
			})
			_, _, missing := b.Document(ctx, "todo/work")
			if fails != (err != nil) || fails != (message.CodeOf(missing) == message.Missing) {
				t.Errorf("%v, %v", err, missing)
			}
		}
		for i := range 5 {
			testcluster.Must[client.Edited](t)(a.PutDocument(ctx, fmt.Sprint("todo/d", i), &client.Document{}, client.NoVersion))
		}
		rows, after, err := b.Documents(ctx, "todo", "d1", 3)
		if err != nil || len(rows) != 3 || rows[0].ID != "d1" || after != "d4" {
			t.Errorf("%+v, %s, %v", rows, after, err)
		}
		if err := a.DropDocument(ctx, name, client.AnyVersion); err != nil {
			t.Error(err)
		}
		if err := b.DropNamespace(ctx, "todo"); err != nil {
			t.Error(err)
		}
		if all, err := a.Namespaces(ctx); err != nil || len(all) != 0 {
			t.Errorf("%v, %v", all, err)
		}
	})
}

// Edits from many goroutines, through all nodes, are all in the document.
func TestDocumentManyEdit(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		testcluster.Must[message.Table](t)(h.Heap().MakeNamespace(ctx, "todo", message.Pager{}))
		const writers, each = 8, 20
		var all sync.WaitGroup
		for w := range writers {
			all.Go(func() {
				heap := h.Nodes[message.NodeID(w%3)].Heap()
				for i := range each {
					id := fmt.Sprintf("w%d.%d", w, i)
					e := &client.DocumentEdit{ID: id, Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Entry: fixture.Entry(id, "x")}}}
					for range 2 {
						if _, err := heap.EditDocument(ctx, "todo/a", e, client.AnyVersion); err != nil {
							t.Error(err)
						}
					}
				}
			})
		}
		all.Wait()
		if d, _, err := h.Heap().Document(ctx, "todo/a"); err != nil || len(d.Entries) != writers*each {
			t.Errorf("%d entries, %v", len(d.Entries), err)
		}
	})
}

// What is asked for under a key of its own is done once, also if the document has changed since, or is gone.
func TestDocumentsIdempotent(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		a, b := h.Nodes[0].Heap(), h.Nodes[1].Heap()
		testcluster.Must[message.Table](t)(a.MakeNamespace(ctx, "todo", message.Pager{}))
		const name = "todo/a"
		milk := &client.Document{Entries: []client.DocumentEntry{fixture.Entry("x", "milk")}}
		put := func(h *client.Heap, when uint64) client.Edited {
			t.Helper()
			return testcluster.Must[client.Edited](t)(h.Idempotent(message.ClientID{1}).PutDocument(ctx, name, milk, when))
		}
		first := put(a, client.NoVersion)
		if again := put(b, client.NoVersion); again.Rev != first.Rev || again.Hash != first.Hash || !again.Repeated {
			t.Errorf("%+v, and again %+v", first, again)
		}
		testcluster.Must[client.Edited](t)(a.EditDocument(ctx, name, &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Index: 9, Entry: fixture.Entry("y", "bread")}}}, client.AnyVersion))
		if again := put(b, client.NoVersion); again.Rev != first.Rev || again.Hash != first.Hash {
			t.Errorf("%+v, and after an edit %+v", first, again)
		}
		if d, _, err := a.Document(ctx, name); err != nil || fixture.Texts(d) != "milk bread" {
			t.Errorf("%+v, %v", d, err)
		}
		for _, x := range []struct {
			client byte
			want   message.Code
		}{{2, message.Done}, {2, message.Done}, {3, message.Missing}, {3, message.Missing}} {
			if err := b.Idempotent(message.ClientID{x.client}).DropDocument(ctx, name, client.AnyVersion); message.CodeOf(err) != x.want {
				t.Errorf("removed by %d: %v", x.client, err)
			}
		}
	})
}

// A snapshot has the documents as they were. A restore brings them back, and their versions go on growing.
func TestDocumentsOfASnapshot(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		heap := h.Heap()
		testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
		const name = "todo/a"
		add := func(id, text string) client.Edited {
			t.Helper()
			return testcluster.Must[client.Edited](t)(heap.EditDocument(ctx, name, &client.DocumentEdit{ID: id, Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Index: 9, Entry: fixture.Entry(id, text)}}}, client.AnyVersion))
		}
		old := add("g1", "milk")
		s := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, ""))
		newer := add("g2", "bread")
		testcluster.Must[client.Edited](t)(heap.PutDocument(ctx, "todo/b", &client.Document{}, client.NoVersion))

		then := client.WithPast(ctx, testcluster.Must[*client.Past](t)(heap.Past(ctx, s.ID)))
		if d, rev, err := heap.Document(then, name); err != nil || rev != old.Rev || client.DocumentHash(d) != old.Hash {
			t.Errorf("the snapshot has %+v at %d, %v", d, rev, err)
		}
		if rows, _, err := heap.Documents(then, "todo", "", 9); err != nil || len(rows) != 1 {
			t.Errorf("the snapshot lists %+v, %v", rows, err)
		}
		for what, err := range map[string]error{
			"put":    second(heap.PutDocument(then, name, &client.Document{}, client.AnyVersion)),
			"edit":   second(heap.EditDocument(then, name, &client.DocumentEdit{}, client.AnyVersion)),
			"remove": heap.DropDocument(then, name, client.AnyVersion),
		} {
			if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "snapshot") {
				t.Errorf("%s in the snapshot: %v", what, err)
			}
		}
		testcluster.Must[client.Restored](t)(heap.Restore(ctx, s.ID))
		if d, _, err := heap.Document(ctx, name); err != nil || fixture.Texts(d) != "milk" {
			t.Errorf("after the restore: %+v, %v", d, err)
		}
		if _, _, err := heap.Document(ctx, "todo/b"); message.CodeOf(err) != message.Missing {
			t.Errorf("what was made later is there: %v", err)
		}
		if again := add("g1", "milk"); !again.Repeated {
			t.Errorf("the document has forgotten an edit: %+v", again)
		}
		if again := add("g2", "bread"); again.Repeated || again.Rev <= newer.Rev || again.Hash == old.Hash {
			t.Errorf("%+v, and before the restore %+v", again, newer)
		}
	})
}

func second[T any](_ T, err error) error { return err }

// A company without room refuses what needs more, and says which one it is. What takes as much room as before goes on.
func TestDocumentsWithoutRoom(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, func(s *message.Settings) { s.Memory = 1 << 20 })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := h.Heap()
		testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{}))
		large := func(letter string) *client.Document {
			return &client.Document{Entries: []client.DocumentEntry{fixture.Entry("x", strings.Repeat(letter, 200_000))}}
		}
		var full string
		var err error
		for i := 0; err == nil && i < 100; i++ {
			full = fmt.Sprint("todo/d", i)
			_, err = heap.PutDocument(ctx, full, large("a"), client.NoVersion)
		}
		if message.CodeOf(err) != message.OutOfMemory || !strings.Contains(err.Error(), full+`" is stored in company`) {
			t.Fatal(err)
		}
		rows, _, _ := heap.Documents(ctx, "todo", "", 100)
		for _, r := range rows {
			name := "todo/" + r.ID
			testcluster.Must[client.Edited](t)(heap.PutDocument(ctx, name, large("b"), client.AnyVersion))
			_, err := heap.EditDocument(ctx, name, &client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Entry: fixture.Entry("y", strings.Repeat("c", 700_000))}}}, client.AnyVersion)
			if d, _, _ := heap.Document(ctx, name); message.CodeOf(err) != message.OutOfMemory || len(d.Entries) != 1 {
				t.Errorf("%s: %v, and %d entries", name, err, len(d.Entries))
			}
		}
	})
}
