package integration_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// halfDrop does what a client of any release has done if it dies early in a drop: it marks the table in company 2 only.
func halfDrop(t *testing.T, h *client.Conn, name string) {
	id := ok(hex.DecodeString(ok(h.Decided(t.Context()))(t).Table(name).ID))(t)
	m := message.New(message.CHANGE)
	m.Data = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: slots.MarkerKey(string(id)), Value: slots.MarkerDropped})
	check(t, ok(h.RPC.Forward(t.Context(), 2, m))(t).Err())
}

// fillTableAndNamespace creates the table t and the namespace n with 8 keys each.
func fillTableAndNamespace(t *testing.T, h *client.Conn) {
	makeTable(t.Context(), t, h, "t")
	ok(h.MakeNamespace(t.Context(), "n", message.Pager{}))(t)
	for i := range 8 {
		check(t, tableStore(h.Heap, "t").put(t.Context(), fmt.Sprint("k", i)))
		check(t, namespaceStore(h.Heap, "n").put(t.Context(), fmt.Sprint("k", i)))
	}
}

func TestNodesFinishAnAbandonedDrop(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		_, c := startNode(t, 2)
		ctx, h := t.Context(), c.Dial(0)
		fillTableAndNamespace(t, h)
		ok(h.MakeNamespace(ctx, "kept", message.Pager{Kind: "readonly"}))(t) // it has markers too
		halfDrop(t, h, "t")
		halfDrop(t, h, "n")
		created := ok(h.Snap(ctx, ""))(t)
		snapshot := created.ID
		if want := (message.TableCount{Namespaces: 1}); created.TableCount != want {
			t.Errorf("the snapshot counts %+v, want %+v", created.TableCount, want)
		}
		if rows := ok(h.SQL(ctx, "select name from documents"))(t).Rows; len(rows) != 0 {
			t.Errorf("SQL lists the documents %v, want none", rows)
		}
		for view, ctx := range map[string]context.Context{"heap": ctx, "snapshot": client.WithPast(ctx, ok(h.Past(ctx, snapshot))(t))} {
			if all := ok(h.Tables(ctx))(t); len(all) != 1 {
				t.Errorf("the %s lists %d tables, want only kept", view, len(all))
			}
			errs := map[string]error{}
			_, errs["count"] = h.TableCount(ctx, "t", "")
			_, errs["list"] = tableStore(h.Heap, "t").list(ctx)
			errs["typed keys"] = nil
			for _, err := range client.TableOf[string, int](h.Heap, "t").Keys(ctx, "z") { // no key follows z
				errs["typed keys"] = err
			}
			_, errs["documents"] = namespaceStore(h.Heap, "n").list(ctx)
			_, errs["export"] = h.ExportTable(ctx, "t", io.Discard, client.ExportOptions{})
			for reader, err := range errs {
				if message.CodeOf(err) != message.Missing {
					t.Errorf("%s in the %s: %v, want missing", reader, view, err)
				}
			}
		}
		var file bytes.Buffer
		var census past.Census
		ok(h.SaveSnapshot(ctx, &file, snapshot, "", func(string) {}))(t)
		whole := ok(past.ReadFile(&file, nil, census.Take))(t)
		if keys, _ := census.Keys(whole); keys == nil || len(census.Dropped) != 2 {
			t.Errorf("the file has the dropped tables %v, want two", census.Dropped)
		}
		if listed := whole.Record.Tables; len(listed) != 1 { // this is all that an incremental file shows
			t.Errorf("the manifest lists %d tables, want only kept", len(listed))
		}
		for range 2 {
			c.WaitDirectory("the drops to finish", func(d *message.Directory) bool { return len(d.Tables) == 1 && d.Table("kept") != nil })
			c.Wait("the deletion of the keys", func() bool { return ok(h.Companies(ctx))(t)[1].Stored == 0 })
			ok(h.Restore(ctx, snapshot))(t)
		}
	})
}

func TestCreatingAHalfDroppedTable(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		h := c.Dial(0)
		fillTableAndNamespace(t, h)
		halfDrop(t, h, "t")
		makeTable(ctx, t, &client.Conn{Heap: h.Idempotent(message.ClientID{1})}, "t")
		time.Sleep(10 * time.Second)
		if n := ok(h.TableCount(ctx, "t", ""))(t); n != 0 {
			t.Errorf("the new table has %d keys", n)
		}
	})
}

func TestTransactOnADroppedTable(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		h := c.Dial(0)
		makeTable(ctx, t, h, "t")
		stale := c.Dial(0)
		var tx client.Transaction
		for i := range 32 {
			tx.Do = append(tx.Do, client.TxChange{Kind: client.TxRemove, Table: "t", Key: fmt.Sprint(i)})
		}
		halfDrop(t, h, "t")
		for _, h := range []*client.Heap{h.Heap, h.Idempotent(message.ClientID{1})} {
			if _, _, err := h.Transact(ctx, tx); message.CodeOf(err) != message.Missing {
				t.Errorf("got %v, want missing", err)
			}
		}
		makeTable(ctx, t, h, "t")
		_, _, err := stale.Transact(ctx, tx)
		check(t, err)
	})
}

// Once the directory has forgotten a namespace, a new one of that name may place a document in another company.
func TestForgottenNamespaceHasGreaterRevisions(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		ctx, h := t.Context(), testcluster.New(t, 1, testcluster.Companies(2)).Heap()
		edit := func(id int) uint64 {
			return ok(h.EditDocument(ctx, fmt.Sprint("n/", id), fixture.Insertion("", "text"), client.AnyVersion))(t).Rev
		}
		ok(h.MakeNamespace(ctx, "n", message.Pager{}))(t)
		var last uint64
		for range 4 * message.MaxTables { // more log entries than the drops below add to the other company
			last = edit(0)
		}
		check(t, h.DropNamespace(ctx, "n"))
		for i := range message.MaxTables {
			ok(h.MakeNamespace(ctx, fmt.Sprint("other", i), message.Pager{}))(t)
			check(t, h.DropNamespace(ctx, fmt.Sprint("other", i)))
		}
		if former := ok(h.Decided(ctx))(t).Former; former[0].Name == "n" {
			t.Fatal("the directory still remembers the namespace")
		}

		ok(h.MakeNamespace(ctx, "n", message.Pager{}))(t)
		for id := range 16 {
			if rev := edit(id); rev <= last {
				t.Fatalf("document %d has rev %d, but the dropped namespace had reached %d", id, rev, last)
			}
		}
	})
}

// A new table may place a key in a company that has issued fewer versions.
func TestNewTableHasGreaterVersions(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		h := c.Dial(0)
		put := func(key int) uint64 {
			return ok(h.TablePut(ctx, "t", fmt.Sprint(key), []byte("1"), client.AnyVersion))(t).Version
		}
		makeTable(ctx, t, h, "t")
		var last uint64
		for range 100 {
			last = put(0)
		}
		check(t, h.DropTable(ctx, "t"))
		makeTable(ctx, t, h, "t")
		for key := range 16 {
			if v := put(key); v <= last {
				t.Fatalf("key %d has version %d, but the dropped table had reached %d", key, v, last)
			}
		}
	})
}

func TestDropSucceedsIfANodeIsFaster(t *testing.T) {
	for _, kind := range []string{"plain", "keyed", "retried"} {
		testcluster.Subtest(t, kind, func(t *testing.T) {
			ctx, c := startNode(t, 2)
			h := c.Dial(0)
			fillTableAndNamespace(t, h)
			table := ok(h.Decided(ctx))(t).Table("t")
			first, die := context.WithCancel(ctx)
			defer die()
			var waited atomic.Bool
			h.SetTrace(func(e client.Event) {
				if e.Message != nil && e.Message.Op == message.SCAN && !waited.Swap(true) {
					if time.Sleep(10 * time.Second); kind == "retried" {
						die()
					}
				}
			})
			if kind == "plain" {
				check(t, h.DropTable(ctx, "t"))
				check(t, h.RPC.Change(ctx, message.TABLEDROP, table)) // a late repetition of the last step
				return
			}
			if err := h.Idempotent(message.ClientID{1}).DropTable(first, "t"); (err != nil) != (kind == "retried") {
				t.Errorf("the first attempt: %v", err)
			}
			check(t, h.Idempotent(message.ClientID{1}).DropTable(ctx, "t"))
		})
	}
}

func TestDropSparesARestoredTable(t *testing.T) {
	slow.Thorough(t)
	for _, step := range []message.Op{message.CHANGE, message.SCAN, message.TABLEDROP} {
		for _, who := range []string{"client", "keyed", "node"} {
			testcluster.Subtest(t, fmt.Sprint(step, " ", who), func(t *testing.T) {
				_, c := startNode(t, 2)
				ctx, admin, h := t.Context(), c.Dial(0), c.Dial(0).Heap
				fillTableAndNamespace(t, admin)
				snapshot := ok(admin.Snap(ctx, ""))(t).ID
				if who == "node" {
					h = c.Heap()
				}
				var restored atomic.Bool
				h.SetTrace(func(e client.Event) {
					if e.Message != nil && e.Message.Op == step && !restored.Swap(true) {
						ok(admin.Restore(ctx, snapshot))(t)
					}
				})
				switch who {
				case "node":
					halfDrop(t, admin, "t")
				case "keyed":
					_ = h.Idempotent(message.ClientID{1}).DropTable(ctx, "t")
					h = h.Idempotent(message.ClientID{1})
					fallthrough
				default:
					if h.DropTable(ctx, "t") == nil {
						t.Error("the drop has reported success")
					}
				}
				time.Sleep(12 * time.Second)
				if n := ok(admin.TableCount(ctx, "t", ""))(t); n != 8 || !restored.Load() {
					t.Errorf("%d of 8 keys are left; restored: %t", n, restored.Load())
				}
			})
		}
	}
}

// A drop that begins after the instant of a snapshot, but before the snapshot is complete, must not hide the table in it.
func TestSnapshotKeepsATableThatIsDroppedMeanwhile(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 2)
		admin, h := c.Dial(0), c.Dial(0)
		fillTableAndNamespace(t, admin)
		var dropped atomic.Bool
		h.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.REFRESH && !dropped.Swap(true) {
				halfDrop(t, admin, "t")
			}
		})

		snapshot := ok(h.Past(ctx, ok(h.Snap(ctx, ""))(t).ID))(t)
		if n, err := admin.TableCount(client.WithPast(ctx, snapshot), "t", ""); n != 8 || !dropped.Load() {
			t.Errorf("the snapshot has %d keys of the table (%v), want 8; dropped meanwhile: %t", n, err, dropped.Load())
		}
	})
}

func TestTypedKeysOfADroppedTableInOneCompany(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		stale := c.Dial(0)
		makeTable(ctx, t, stale, "t")
		check(t, tableStore(stale.Heap, "t").put(ctx, "k")) // the client now has the table's schema
		check(t, c.Dial(0).DropTable(ctx, "t"))

		var err error
		for _, err = range client.TableOf[string, int](stale.Heap, "t").Keys(ctx, "") {
			break
		}
		if message.CodeOf(err) != message.Missing {
			t.Errorf("Keys of a table that another client has dropped: %v, want missing", err)
		}
	})
}
