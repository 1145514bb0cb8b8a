package integration_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// pollFeed asks a node for the changes in company 1.
func pollFeed(n *node.Node, cursor, ms uint64, tables string) <-chan *message.Message {
	m := message.New(message.FEED)
	m.Company, m.Value, m.Size, m.Data = 1, cursor, ms, []byte(tables)
	got := make(chan *message.Message, 1)
	n.Handle(m, func(a *message.Message) { got <- a })
	return got
}

func hasFeeds(n *node.Node) bool {
	defer testcluster.Lock(documentsOf(n), "feeds")()
	return !testcluster.FieldValue(documentsOf(n), "feeds", "byCompany").IsZero()
}

func feedRows(t *testing.T, a *message.Message) []message.FeedRow {
	t.Helper()
	if a.Status != message.Done {
		t.Fatal(a)
	}
	return testcluster.Must[[]message.FeedRow](t)(message.ParseFeedRows(a.Data))
}

// Every owner reports the same changes in log order, and accepts the cursor of any other owner. Without a majority,
// none reports that nothing changed. An unwatched company has no feed.
func TestFeed(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, testcluster.Companies(1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := h.Nodes[0].Heap()
		types := []json.RawMessage{json.RawMessage(`"text"`)}
		table := testcluster.Must[message.Table](t)(heap.MakeTable(ctx, message.Table{Name: "some", Key: "text", Types: types}))
		testcluster.Must[message.Table](t)(heap.MakeTable(ctx, message.Table{Name: "others", Key: "text", Types: types}))
		id, _ := hex.DecodeString(table.ID)
		if hasFeeds(h.Nodes[0]) {
			t.Error("changes are kept that nobody has asked for")
		}

		cursors := make([]uint64, 3)
		waits := make([]<-chan *message.Message, 3)
		for i := range cursors {
			a := <-pollFeed(h.Nodes[message.NodeID(i)], 0, 0, "")
			if feedRows(t, a); a.Value == 0 || a.Epoch == 0 {
				t.Fatal(a)
			}
			cursors[i] = a.Value
		}
		for i := range waits { // with the cursor of another owner
			waits[i] = pollFeed(h.Nodes[message.NodeID(i)], max(cursors[0], cursors[1], cursors[2]), 60_000, string(id))
		}
		testcluster.Must[client.TableRow](t)(heap.TablePut(ctx, "others", "a", []byte(`"x"`), client.AnyVersion))
		first := testcluster.Must[client.TableRow](t)(heap.TablePut(ctx, "some", "a", []byte(`"x"`), client.AnyVersion))
		second := testcluster.Must[client.TableRow](t)(heap.TablePut(ctx, "some", "a", []byte(`"y"`), client.AnyVersion))
		if err := heap.TableRemove(ctx, "some", "a", client.AnyVersion); err != nil {
			t.Fatal(err)
		}
		for i, c := range waits {
			var told []string
			for len(told) < 3 {
				a := <-c
				for _, r := range feedRows(t, a) {
					told = append(told, fmt.Sprintf("%s %d %d %t", bytes.Trim(r.Key[message.TableID:], "\x00\x01"), r.Version, r.Before, r.Index <= a.Value && r.Index > cursors[i]))
				}
				c = pollFeed(h.Nodes[message.NodeID(i)], a.Value, 60_000, string(id))
			}
			want := fmt.Sprintf("a %d 0 true, a %d %d true, a 0 %d true", first.Version, second.Version, first.Version, second.Version)
			if got := strings.Join(told, ", "); got != want {
				t.Errorf("node %d tells %s, and it was %s", i, got, want)
			}
		}

		last := <-pollFeed(h.Nodes[1], cursors[1], 0, "")
		if rows := feedRows(t, last); len(rows) < 4 {
			t.Errorf("without a choice of tables %d changes are told", len(rows))
		}
		if a := <-pollFeed(h.Nodes[1], last.Value, 0, ""); a.Status != message.Done || len(a.Data) > 0 || a.Length != 0 {
			t.Errorf("nothing has changed: %s", a)
		}
		if a := <-pollFeed(h.Nodes[1], 1, 0, ""); a.Status != message.Done || a.Length != 1 {
			t.Errorf("nobody knows what has changed since the beginning: %s", a)
		}
		if a := <-pollFeed(h.Nodes[1], 5<<message.IndexBits, 0, ""); a.Status != message.Stale {
			t.Errorf("an owner knows of what comes after it: %s", a)
		}

		h.Wait("the idle feed to close", func() bool { return !hasFeeds(h.Nodes[1]) })

		h.Stop(0)
		h.Stop(2)
		a := <-pollFeed(h.Nodes[1], 0, 0, "")
		if a = <-pollFeed(h.Nodes[1], a.Value, 0, ""); a.Status != message.Unavailable {
			t.Errorf("an owner that is alone says that nothing has changed: %s", a)
		}
	})
}

// A watcher learns that its cursor is lost before it sees any change of the restored state.
func TestFeedRestored(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, testcluster.Companies(1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := h.Nodes[0].Heap()
		testcluster.Must[message.Table](t)(heap.MakeTable(ctx, message.Table{Name: "some", Key: "text", Types: []json.RawMessage{json.RawMessage(`"text"`)}}))
		snap := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, ""))
		var wg sync.WaitGroup
		for range 2 {
			before := (<-pollFeed(h.Nodes[0], 0, 0, "")).Value
			for _, n := range h.Nodes {
				wg.Go(func() {
					for cursor := before; cursor>>message.IndexBits == before>>message.IndexBits && ctx.Err() == nil; {
						a := <-pollFeed(n, cursor, 1, "")
						if a.Status != message.Done {
							time.Sleep(time.Millisecond)
							continue // between the two it has no owner
						}
						if a.Value>>message.IndexBits > cursor>>message.IndexBits && a.Length != 1 {
							t.Errorf("node %s goes on from %x with %x", n.Status().ID, cursor, a.Value)
						}
						cursor = a.Value
					}
				})
			}
			testcluster.Must[client.Restored](t)(heap.Restore(ctx, snap.ID))
			testcluster.Must[client.TableRow](t)(heap.TablePut(ctx, "some", "a", []byte(`"x"`), client.AnyVersion))
			wg.Wait()
		}
	})
}
