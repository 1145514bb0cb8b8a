package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// copyData copies the data directory of a single node. The result puts the copy back, as docs/upgrading.md describes.
func copyData(t *testing.T, c *testcluster.Cluster) (rollBack func()) {
	saved := c.Dir(0) + ".copy"
	c.Stop(0)
	check(t, os.CopyFS(saved, os.DirFS(c.Dir(0))))
	c.Ready(c.Restart(0))
	return func() {
		c.Stop(0)
		check(t, os.RemoveAll(c.Dir(0)))
		check(t, os.Rename(saved, c.Dir(0)))
		c.Ready(c.Restart(0))
	}
}

// Each client has a directory that the rollback undoes. What it is told to have written must be visible.
func TestConnectedClientsFollowARollback(t *testing.T) {
	writers := map[string]func(context.Context, *client.Heap, string) error{
		"put": func(ctx context.Context, h *client.Heap, key string) error { return tableStore(h, "t").put(ctx, key) },
		"batch": func(ctx context.Context, h *client.Heap, key string) error {
			_, err := h.TablePutBatch(ctx, "t", []tables.Put{{Key: key, Value: []byte("1")}})
			return err
		},
		"transaction": func(ctx context.Context, h *client.Heap, key string) error {
			return h.Atomically(ctx, func(tx *client.Tx) error { return tableStore(h, "t").put(tx, key) })
		},
		"document": func(ctx context.Context, h *client.Heap, key string) error {
			return namespaceStore(h, "n").put(ctx, key)
		},
	}
	for _, undone := range []string{"creation", "replaced creation", "move", "restore"} {
		testcluster.Subtest(t, undone, func(t *testing.T) {
			ctx, c := startNode(t, 2)
			if undone == "move" || undone == "restore" {
				fillTableAndNamespace(t, c.Dial(0))
			}
			rollBack, admin := copyData(t, c), c.Dial(0)
			fillTableAndNamespace(t, admin)
			for i := range 10 { // keeps the clients' epoch ahead
				makeTable(ctx, t, admin, fmt.Sprint("other", i))
			}
			switch undone {
			case "move":
				for _, name := range []string{"t", "n"} {
					check(t, admin.MoveSlots(ctx, name, ok(admin.Decided(ctx))(t).Table(name).SlotsOf(1), 2))
				}
			case "restore":
				ok(admin.Restore(ctx, ok(admin.Snap(ctx, ""))(t).ID))(t)
			}
			stale := map[string]*client.Heap{}
			for name := range writers {
				stale[name] = c.Dial(0).Heap
			}
			rollBack()
			if undone == "creation" {
				for name, write := range writers {
					if err := write(ctx, stale[name], name); message.CodeOf(err) != message.Missing {
						t.Errorf("%s without a table: %v, want missing", name, err)
					}
				}
			}
			admin = c.Dial(0)
			fillTableAndNamespace(t, admin)
			for name, write := range writers {
				for i := range 4 {
					key := fmt.Sprint(name, i)
					err := write(ctx, stale[name], key)
					all := append(ok(tableStore(admin.Heap, "t").list(ctx))(t), ok(namespaceStore(admin.Heap, "n").list(ctx))(t)...)
					if visible := slices.Contains(all, key) || slices.Contains(all, "n/"+key); err != nil || !visible {
						t.Errorf("%s: error %v, visible: %t", key, err, visible)
					}
				}
			}
		})
	}
}

func TestRollbackRemovesATypeVersion(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		h := c.Dial(0)
		define := func(text string) {
			ok(h.MakeTable(ctx, message.Table{Name: "t", Key: "text", Types: []json.RawMessage{json.RawMessage(text)}}))(t)
		}
		define(`{"n":"int"}`)
		rollBack := copyData(t, c)
		define(`{"n":"int","new?":"int"}`)
		rollBack()
		ok(h.TablePut(ctx, "t", "k", []byte(`{"n":1}`), client.AnyVersion))(t)
		ok(c.Dial(0).TableGet(ctx, "t", "k"))(t)
	})
}

// The same address and the same tag are issued again, for another name.
func TestRollbackRemovesAName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		rollBack, h := copyData(t, c), c.Dial(0)
		ok(h.MallocNamed(ctx, 8, "undone"))(t)
		ok(h.Named(ctx, "undone"))(t)
		rollBack()
		ok(c.Dial(0).MallocNamed(ctx, 8, "other"))(t)
		ok(h.Decided(ctx))(t) // connects again
		if a, err := h.Named(ctx, "undone"); err == nil {
			t.Errorf("the name still has the address %s", a)
		}
	})
}

func TestWatchesFollowARollback(t *testing.T) {
	for _, name := range []string{"t", "undone"} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			ctx, c := startNode(t, 1)
			h := c.Dial(0)
			makeTable(ctx, t, h, "t")
			rollBack := copyData(t, c)
			makeTable(ctx, t, h, "undone")
			fillTableAndNamespace(t, h)
			for e, err := range h.WatchTable(ctx, name, tables.WatchOptions{}) {
				switch {
				case e.Row.Key == "after", name == "undone" && message.CodeOf(err) == message.Missing:
					return
				case err != nil:
					t.Fatal(err)
				case e.Kind == tables.WatchReady && rollBack != nil:
					rollBack()
					rollBack = nil
					check(t, tableStore(c.Dial(0).Heap, "t").put(ctx, "after"))
				}
			}
		})
	}
}

// Leaders that do not own the directory hear of a table late, if its creator does not tell them.
func TestNewTablesNeedNoRetry(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := testcluster.New(t, 7, testcluster.Companies(7))
		h := c.Dial(0)
		d := c.WaitDirectory("five owners", func(d *message.Directory) bool { return len(d.Companies[0].Owners) == 5 && !d.Companies[0].Changing() })
		owners := d.Companies[0].OwnerNodes()
		for _, x := range d.Companies {
			if i := slices.IndexFunc(x.Owners, func(o message.Owner) bool { return !slices.Contains(owners, o.Node) }); i >= 0 {
				check(t, h.Lead(ctx, x.ID, x.Owners[i].Node))
			}
		}
		check(t, h.RPC.Change(ctx, message.TABLEADD, message.Table{Name: "t", ID: "0123456789abcdef", Key: "text", Types: []json.RawMessage{[]byte(`"int"`)}}))
		h.SetTrace(func(e client.Event) {
			if m := e.Message; m != nil && m.Status != message.Done && m.Status != message.NotLeader {
				t.Errorf("a put was refused: %v", m.Err())
			}
		})
		for i := range 20 {
			check(t, tableStore(h.Heap, "t").put(ctx, fmt.Sprint(i)))
		}
		h.SetTrace(nil)

		makeTable(ctx, t, h, "last")
		c.Kill(owners[:3]...)
		for i := 0; ctx.Err() == nil; i++ { // some companies have lost their majority too
			step, cancel := context.WithTimeout(ctx, 3*time.Second)
			err := tableStore(h.Heap, "last").put(step, fmt.Sprint(i))
			if cancel(); err == nil {
				return
			}
		}
		t.Error("no put has succeeded without the directory")
	})
}
