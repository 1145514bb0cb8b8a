package integration_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// interruptImport starts a keyed import, and cancels it at the third report of written rows. Those come once per MiB.
func interruptImport(t *testing.T, h *client.Conn, name, file string, atFirstRow func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	reports := 0
	o := client.ImportOptions{Create: true, Progress: func(text string) {
		if !strings.HasSuffix(text, "written") {
			return
		}
		if reports++; reports == 1 {
			atFirstRow()
		} else if reports == 3 {
			time.Sleep(time.Second) // lets the requests finish that have been sent
			cancel()
		}
	}}
	if x, err := h.Idempotent(message.ClientID{1}).ImportTable(ctx, name, strings.NewReader(file), o); err == nil || x.Keys == 0 {
		t.Fatalf("the interrupted import: %+v, %v", x, err)
	}
}

func retryImport(t *testing.T, h *client.Conn, name, file string) (client.Imported, error) {
	return h.Idempotent(message.ClientID{1}).ImportTable(t.Context(), name, strings.NewReader(file), client.ImportOptions{Create: true})
}

// TRANSFER4
func TestRetriedImportKeepsLaterChanges(t *testing.T) {
	slow.Thorough(t)
	const rows = 300
	value := strings.Repeat("x", 8000)
	file := numbered(rows, value)
	for _, move := range []string{"no move", "move during the first attempt", "move between the attempts"} {
		testcluster.Subtest(t, move, func(t *testing.T) {
			ctx, c := startNode(t, 2)
			h := c.Dial(0)
			moveIf := func(when string) {
				if !strings.Contains(move, when) {
					return
				}
				table := ok(h.Decided(ctx))(t).Table("t")
				from := table.Placement().Companies[0].Company
				slots := table.SlotsOf(from)
				check(t, h.MoveSlots(ctx, "t", slots[:len(slots)/2], 3-from))
			}
			interruptImport(t, c.Dial(0), "t", file, func() { moveIf("during") })
			moveIf("between")

			// Change or remove each row that has been written.
			want := "key,value\n"
			for i := range rows {
				key := fmt.Sprintf("k%07d", i)
				switch _, err := h.TableGet(ctx, "t", key); {
				case message.CodeOf(err) == message.Missing:
					want += key + "," + value + "\n"
				case i%2 == 0:
					ok(h.TablePut(ctx, "t", key, []byte(`"changed"`), client.AnyVersion))(t)
					want += key + ",changed\n"
				default:
					check(t, h.TableRemove(ctx, "t", key, client.AnyVersion))
				}
			}
			if !strings.Contains(want, "changed") || !strings.Contains(want, value) {
				t.Fatal("the first attempt has written none of the rows, or all")
			}

			if x, err := retryImport(t, c.Dial(0), "t", file); err != nil || x.Keys != rows {
				t.Fatalf("the retry: %+v, %v", x, err)
			}
			if got := export(t, ctx, h.Heap, "t", ""); got != want {
				t.Errorf("the table has %d changed and %d imported rows, want %d and %d",
					strings.Count(got, "changed"), strings.Count(got, value), strings.Count(want, "changed"), strings.Count(want, value))
			}
		})
	}
}

// TRANSFER4
func TestRetriedImportKeepsLaterChangesOfDocuments(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const rows = 300
		ctx, c := startNode(t, 2)
		h := c.Dial(0)
		ok(h.MakeNamespace(ctx, "n", message.Pager{}))(t)
		var file strings.Builder
		for i := range rows {
			fmt.Fprintf(&file, `{"_id":"d%d","entries":[{"text":%q}]}`+"\n", i, strings.Repeat("x", 8000))
		}
		interruptImport(t, c.Dial(0), "n", file.String(), func() {})

		written, _, err := h.Documents(ctx, "n", "", rows)
		check(t, err)
		for _, d := range written {
			fixture.SetEntry(ctx, t, h.Heap, "n/"+d.ID, "later", "changed")
		}
		if x, err := retryImport(t, c.Dial(0), "n", file.String()); err != nil || x.Keys != rows {
			t.Fatalf("the retry: %+v, %v", x, err)
		}
		got := export(t, ctx, h.Heap, "n", "")
		if changed, all := strings.Count(got, "changed"), strings.Count(got, "\n"); changed != len(written) || changed == rows || all != rows {
			t.Errorf("%d of %d documents are changed, want %d of %d", changed, all, len(written), rows)
		}
	})
}

func TestRetriedImportRefusesAnotherTable(t *testing.T) {
	file := numbered(300, strings.Repeat("x", 8000))
	for _, event := range []string{"drop", "drop and create", "restore"} {
		testcluster.Subtest(t, event, func(t *testing.T) {
			ctx, c := startNode(t, 2)
			h := c.Dial(0)
			createTable(t, h.Heap, textTable("t", "text"))
			snapshot := ok(h.Snap(ctx, ""))(t).ID
			interruptImport(t, c.Dial(0), "t", file, func() {})
			if event == "restore" {
				ok(h.Restore(ctx, snapshot))(t)
			} else {
				check(t, h.DropTable(ctx, "t"))
			}
			if event == "drop and create" {
				createTable(t, h.Heap, textTable("t", "text"))
			}

			_, err := retryImport(t, c.Dial(0), "t", file)
			wantError(t, err, message.TooOld, "this attempt wrote none")
			if exists := ok(h.Decided(ctx))(t).Table("t") != nil; exists != (event != "drop") {
				t.Errorf("the table exists: %v", exists)
			} else if exists && countKeys(t, h.Heap, "t") != 0 {
				t.Error("the retry has written rows")
			}
		})
	}
}

func TestImportSkipsRowsByTheLeadersClock(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const leader = 1
		c := testcluster.New(t, 3, testcluster.Companies(1))
		ctx, h := t.Context(), c.Dial(0)
		check(t, h.Lead(ctx, 1, leader))
		createTable(t, h.Heap, textTable("t", "text"))
		file := "key,value,expires\n"
		for i, left := range []time.Duration{-3 * time.Hour, -time.Hour, time.Hour, 3 * time.Hour} {
			file += fmt.Sprintf("k%d,x,%s\n", i, time.Now().Add(left).UTC().Format(time.RFC3339))
		}

		for _, want := range []struct {
			skew    time.Duration
			expired uint64
		}{{-2 * time.Hour, 1}, {2 * time.Hour, 3}} {
			c.Nodes[leader].SetFaults(faults.View{Clock: want.skew})
			for _, importer := range []*client.Heap{h.Heap, c.Nodes[0].Heap(), c.Nodes[leader].Heap()} {
				x, err := importer.ImportTable(ctx, "t", strings.NewReader(file), client.ImportOptions{})
				if err != nil || x.Expired != want.expired || x.Keys != 4-want.expired {
					t.Errorf("with the leader's clock off by %v: %+v, %v", want.skew, x, err)
				}
			}
		}
	})
}
