package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Each client caches a table and a namespace that the restore then replaces, and makes one request.
func TestConnectedClientsFollowARestore(t *testing.T) {
	put := func(ctx context.Context, h *client.Heap, key string) error {
		return tableStore(h, "t").put(ctx, key)
	}
	writers := map[string]func(context.Context, *client.Heap, string) error{
		"put": put,
		"keyed put": func(ctx context.Context, h *client.Heap, key string) error {
			return put(ctx, h.Idempotent(message.ClientID{1}), key)
		},
		"batch": func(ctx context.Context, h *client.Heap, key string) error {
			_, err := h.TablePutBatch(ctx, "t", []tables.Put{{Key: key, Value: []byte("1")}})
			return err
		},
		"atomically": func(ctx context.Context, h *client.Heap, key string) error {
			return h.Atomically(ctx, func(tx *client.Tx) error { return put(tx, h, key) })
		},
		"transact": func(ctx context.Context, h *client.Heap, key string) error {
			_, _, err := h.Transact(ctx, client.Transaction{Do: []client.TxChange{{Kind: client.TxPut, Table: "t", Key: key, Data: []byte("1")}}})
			return err
		},
		"document": func(ctx context.Context, h *client.Heap, key string) error {
			return namespaceStore(h, "n").put(ctx, key)
		},
		"keyed document": func(ctx context.Context, h *client.Heap, key string) error {
			return namespaceStore(h.Idempotent(message.ClientID{2}), "n").put(ctx, key)
		},
	}
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		admin := c.Dial(0)
		create := func() {
			makeTable(ctx, t, admin, "t")
			ok(admin.MakeNamespace(ctx, "n", message.Pager{}))(t)
		}
		create()
		snapshot := ok(admin.Snap(ctx, ""))(t).ID
		check(t, admin.DropTable(ctx, "t"))
		check(t, admin.DropNamespace(ctx, "n"))
		create()
		stale := map[string]*client.Heap{}
		for name := range writers {
			stale[name] = c.Dial(0).Heap
		}
		reader, session := c.Dial(0), ok(admin.Begin(ctx))(t)
		check(t, put(ok(session.Tx(ctx))(t), admin.Heap, "session"))
		ok(admin.Restore(ctx, snapshot))(t)

		for name, write := range writers {
			if err := write(ctx, stale[name], string(message.JSON(len(name)))+name[len(name)-3:]); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		if _, err := session.Commit(ctx); message.CodeOf(err) != message.Missing {
			t.Errorf("a transaction from before the restore: %v, want missing", err)
		}
		for _, h := range []*client.Heap{reader.Heap, c.Dial(0).Heap} {
			if rows, documents := ok(tableStore(h, "t").list(ctx))(t), ok(namespaceStore(h, "n").list(ctx))(t); len(rows) != 5 || len(documents) != 2 {
				t.Errorf("after 5 puts and 2 documents, a client sees %q and %q", rows, documents)
			}
		}
	})
}

// After a restore, the same type number can mean another type.
func TestRestoreReplacesATypeVersion(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		admin := c.Dial(0)
		define := func(fields string) {
			ok(admin.MakeTable(ctx, message.Table{Name: "t", Key: "text", Types: []json.RawMessage{json.RawMessage(`{"n":"int"` + fields + `}`)}}))(t)
		}
		define("")
		snapshot := ok(admin.Snap(ctx, ""))(t).ID
		define(`,"old?":"int"`)
		writer, reader := c.Dial(0), c.Dial(0)
		ok(admin.Restore(ctx, snapshot))(t)
		define(`,"new?":"int"`)
		if _, err := writer.TablePut(ctx, "t", "a", []byte(`{"n":1,"old":2}`), client.AnyVersion); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("a put with a field that the restore has removed: %v, want invalid_argument", err)
		}
		ok(admin.TablePut(ctx, "t", "b", []byte(`{"n":1,"new":3}`), client.AnyVersion))(t)
		if got := string(ok(reader.TableGet(ctx, "t", "b"))(t).Value); got != `{"n":1,"new":3}` {
			t.Errorf("a connected client reads %s", got)
		}
	})
}

// The address of a name belongs to another allocation after the restore.
func TestRestoreBetweenLookupAndUse(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		admin, h := c.Dial(0), c.Dial(0)
		a := ok(admin.MallocNamed(ctx, 8, "kept"))(t).Address
		snapshot := ok(admin.Snap(ctx, ""))(t).ID
		check(t, admin.Free(ctx, a))
		ok(admin.MallocNamed(ctx, 8, "later"))(t)
		fenced := client.WithRestoreFence(ctx)
		if got := ok(h.Named(fenced, "later"))(t); got != a {
			t.Fatalf("the address %s was not reused: %s", a, got)
		}
		ok(admin.Restore(ctx, snapshot))(t)
		if err := h.Free(fenced, a); message.CodeOf(err) != message.Unavailable {
			t.Errorf("freeing by a name from before the restore: %v, want unavailable", err)
		}
		fenced = client.WithRestoreFence(ctx)
		check(t, h.Free(fenced, ok(h.Named(fenced, "kept"))(t)))
	})
}

// interrupted calls f when a reader reaches it, and has no bytes.
type interrupted func()

func (f interrupted) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// An upload that loses chunks while it runs must fail, and the next one must store the whole value.
func TestUploadThatLosesChunks(t *testing.T) {
	slow.Thorough(t)
	for _, cause := range []string{"restore", "tidy", "slot move"} {
		testcluster.Subtest(t, cause, func(t *testing.T) {
			_, c := startNode(t, 2)
			ctx, admin, h := t.Context(), c.Dial(0), c.Dial(0)
			files := ok(admin.MakeTable(ctx, message.Table{Name: "files", Key: "content", Types: []json.RawMessage{json.RawMessage(`"bytes"`)}}))(t)
			snapshot := ok(admin.Snap(ctx, ""))(t).ID
			half, want := bytes.Repeat([]byte("x"), 2*message.MaxValue), message.Conflict
			interrupt := interrupted(func() {
				switch cause {
				case "restore":
					ok(admin.Restore(ctx, snapshot))(t)
				case "tidy":
					time.Sleep(time.Hour + time.Second)
					if n := ok(admin.TableTidy(ctx, "files"))(t); n != 2 {
						t.Errorf("TableTidy has removed %d chunks, want 2", n)
					}
				default: // it loses nothing
					check(t, admin.MoveSlots(ctx, "files", files.SlotsOf(1), 2))
					want = message.Done
				}
			})
			_, err := h.TableLoad(ctx, "files", "", io.MultiReader(bytes.NewReader(half), interrupt, bytes.NewReader(half)), client.AnyVersion)
			if message.CodeOf(err) != want {
				t.Errorf("the interrupted upload: %v, want %s", err, want)
			}
			row := ok(h.TableLoad(ctx, "files", "", bytes.NewReader(bytes.Repeat(half, 2)), client.AnyVersion))(t)
			ok(h.TableSave(ctx, "files", row.Key, io.Discard))(t)
		})
	}
}

// The retry comes from a client that has not heard of the restore, and the table has been dropped since the first attempt.
func TestStaleClientRepeatsAChangeOfADroppedTable(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		admin := c.Dial(0)
		makeTable(ctx, t, admin, "t")
		stale := c.Dial(0)
		ok(admin.Restore(ctx, ok(admin.Snap(ctx, ""))(t).ID))(t)
		put := func(h *client.Conn) uint64 {
			return ok(h.Idempotent(message.ClientID{1}).TablePut(ctx, "t", "k", []byte("1"), client.AnyVersion))(t).Version
		}
		first := put(admin)
		check(t, admin.DropTable(ctx, "t"))
		if again := put(stale); again != first {
			t.Errorf("the retry returned version %d, want %d", again, first)
		}
	})
}

// Another client drops the table between its creation and the creator's next read of the directory.
func TestTableIsDroppedWhileItIsCreated(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		h, other := c.Dial(0), c.Dial(0)
		h.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.DIRECTORY && ok(other.Decided(ctx))(t).Table("t") != nil {
				check(t, other.DropTable(ctx, "t"))
			}
		})
		makeTable(ctx, t, h, "t")
	})
}

// A restore brings back the keys that a drop has deleted, just before the drop removes the table from the directory.
func TestRestoreDuringADrop(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		admin, h := c.Dial(0), c.Dial(0)
		makeTable(ctx, t, admin, "t")
		snapshot := ok(admin.Snap(ctx, ""))(t).ID
		put := func() uint64 {
			return ok(admin.Idempotent(message.ClientID{1}).TablePut(ctx, "t", "k", []byte("1"), client.AnyVersion))(t).Version
		}
		var first uint64
		h.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.TABLEDROP && first == 0 {
				ok(admin.Restore(ctx, snapshot))(t)
				first = put()
			}
		})
		if err := h.DropTable(ctx, "t"); message.CodeOf(err) != message.TooOld {
			t.Errorf("the drop across the restore: %v, want too_old", err)
		}
		check(t, h.DropTable(ctx, "t"))
		if stored := ok(admin.Companies(ctx))(t)[1].Stored; first == 0 || stored != 0 {
			t.Errorf("the dropped table still takes %d bytes; the put had version %d", stored, first)
		}
		if again := put(); again != first {
			t.Errorf("the retry returned version %d, want %d", again, first)
		}
	})
}

// Another client creates a table whenever a restore has the owners write their data, which takes long in a large heap.
func TestRestoreWhileTablesAreCreated(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		admin, other := c.Dial(0), c.Dial(0)
		snapshot, created := ok(admin.Snap(ctx, ""))(t).ID, 0
		admin.SetTrace(func(e client.Event) {
			if m := e.Message; m != nil && m.Op == message.SNAP && m.Value == message.SnapCapture {
				created++
				makeTable(ctx, t, other, fmt.Sprint("t", created))
			}
		})
		ok(admin.Restore(ctx, snapshot))(t)
		if tables := ok(other.Tables(ctx))(t); created == 0 || len(tables) != 0 {
			t.Errorf("%d of %d tables are left", len(tables), created)
		}
	})
}
