package node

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
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// feedOf asks a node what has changed in company 1.
func feedOf(n *Node, cursor, ms uint64, tables string) <-chan *message.Message {
	m := message.New(message.FEED)
	m.Company, m.Value, m.Size, m.Data = 1, cursor, ms, []byte(tables)
	got := make(chan *message.Message, 1)
	n.Handle(m, func(a *message.Message) { got <- a })
	return got
}

func feedRows(t *testing.T, a *message.Message) []message.FeedRow {
	t.Helper()
	if a.Status != message.Done {
		t.Fatal(a)
	}
	return must[[]message.FeedRow](t)(message.ParseFeedRows(a.Data))
}

// Each owner tells the same changes, in the order of the log, to whoever asks with whichever owner's cursor. Without a majority none
// says that there was nothing. What nobody asks for is not kept.
func TestFeed(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, func(s *message.Settings) { s.Version, s.Companies = directory.Latest, 1 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	heap := h.nodes[0].heap
	types := []json.RawMessage{json.RawMessage(`"text"`)}
	table := must[message.Table](t)(heap.MakeTable(ctx, message.Table{Name: "some", Key: "text", Types: types}))
	must[message.Table](t)(heap.MakeTable(ctx, message.Table{Name: "others", Key: "text", Types: types}))
	id, _ := hex.DecodeString(table.ID)
	if h.nodes[0].feeds.open.Load() != nil {
		t.Error("changes are kept that nobody has asked for")
	}

	cursors := make([]uint64, 3)
	waits := make([]<-chan *message.Message, 3)
	for i := range cursors {
		a := <-feedOf(h.nodes[message.NodeID(i)], 0, 0, "")
		if feedRows(t, a); a.Value == 0 || a.Epoch == 0 {
			t.Fatal(a)
		}
		cursors[i] = a.Value
	}
	for i := range waits { // with the cursor of another owner
		waits[i] = feedOf(h.nodes[message.NodeID(i)], max(cursors[0], cursors[1], cursors[2]), 60_000, string(id))
	}
	must[client.TableRow](t)(heap.TablePut(ctx, "others", "a", []byte(`"x"`), client.AnyVersion))
	first := must[client.TableRow](t)(heap.TablePut(ctx, "some", "a", []byte(`"x"`), client.AnyVersion))
	second := must[client.TableRow](t)(heap.TablePut(ctx, "some", "a", []byte(`"y"`), client.AnyVersion))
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
			c = feedOf(h.nodes[message.NodeID(i)], a.Value, 60_000, string(id))
		}
		want := fmt.Sprintf("a %d 0 true, a %d %d true, a 0 %d true", first.Version, second.Version, first.Version, second.Version)
		if got := strings.Join(told, ", "); got != want {
			t.Errorf("node %d tells %s, and it was %s", i, got, want)
		}
	}

	last := <-feedOf(h.nodes[1], cursors[1], 0, "")
	if rows := feedRows(t, last); len(rows) < 4 {
		t.Errorf("without a choice of tables %d changes are told", len(rows))
	}
	if a := <-feedOf(h.nodes[1], last.Value, 0, ""); a.Status != message.Done || len(a.Data) > 0 || a.Length != 0 {
		t.Errorf("nothing has changed: %s", a)
	}
	if a := <-feedOf(h.nodes[1], 1, 0, ""); a.Status != message.Done || a.Length != 1 {
		t.Errorf("nobody knows what has changed since the beginning: %s", a)
	}
	if a := <-feedOf(h.nodes[1], 5<<message.IndexBits, 0, ""); a.Status != message.Stale {
		t.Errorf("an owner knows of what comes after it: %s", a)
	}

	f := h.nodes[1].feeds.of(1)
	f.mu.Lock()
	f.asked = f.asked.Add(-feedRests)
	f.mu.Unlock()
	for h.nodes[1].feeds.open.Load() != nil && ctx.Err() == nil { // until watch comes along
		time.Sleep(time.Millisecond)
	}

	h.stop(0)
	h.stop(2)
	a := <-feedOf(h.nodes[1], 0, 0, "")
	if a = <-feedOf(h.nodes[1], a.Value, 0, ""); a.Status != message.Unavailable {
		t.Errorf("an owner that is alone says that nothing has changed: %s", a)
	}
}

// Whoever asks while the heap is restored hears that nobody knows what has changed, before anything of the new state.
func TestFeedRestored(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, func(s *message.Settings) { s.Version, s.Companies = directory.Latest, 1 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	heap := h.nodes[0].heap
	must[message.Table](t)(heap.MakeTable(ctx, message.Table{Name: "some", Key: "text", Types: []json.RawMessage{json.RawMessage(`"text"`)}}))
	snap := must[client.Snapped](t)(heap.Snap(ctx, ""))
	var wg sync.WaitGroup
	for range 2 {
		before := (<-feedOf(h.nodes[0], 0, 0, "")).Value
		for _, n := range h.nodes {
			wg.Go(func() {
				for cursor := before; cursor>>message.IndexBits == before>>message.IndexBits && ctx.Err() == nil; {
					a := <-feedOf(n, cursor, 1, "")
					if a.Status != message.Done {
						continue // between the two it has no owner
					}
					if a.Value>>message.IndexBits > cursor>>message.IndexBits && a.Length != 1 {
						t.Errorf("node %s goes on from %x with %x", n.cfg.ID, cursor, a.Value)
					}
					cursor = a.Value
				}
			})
		}
		must[client.Restored](t)(heap.Restore(ctx, snap.ID))
		must[client.TableRow](t)(heap.TablePut(ctx, "some", "a", []byte(`"x"`), client.AnyVersion))
		wg.Wait()
	}
}

// What an owner keeps for watchers is bounded: who comes too late is told so, and all others are told everything.
func TestFeedFull(t *testing.T) {
	f := &feed{begin: 10, last: 10}
	edit := make([]byte, feedEdit)
	for i := range uint64(400) {
		keys := []company.KeyChange{{Key: "12345678a", Version: 11 + i, Before: 10 + i, Edit: edit}, {Key: "87654321b", Version: 11 + i}}
		f.note(&company.Applied{Index: 11 + i, Keys: keys})
	}
	if f.bytes > feedBytes || f.begin == 10 || f.last != 410 {
		t.Fatalf("%d bytes from %d to %d", f.bytes, f.begin, f.last)
	}
	if _, next, lost, _ := f.since(f.begin-1, nil); !lost || next != 410 {
		t.Errorf("too late: next %d, lost %v", next, lost)
	}
	entries := int(f.last - f.begin)
	for want, tables := range map[int][][]string{2 * entries: {nil, {"12345678", "87654321"}}, entries: {{"12345678"}, {"87654321"}}, 0: {{"another!"}}} {
		for _, x := range tables {
			if got := countFeed(t, f, x); got != want {
				t.Errorf("%q: %d changes are told, and there were %d", x, got, want)
			}
		}
	}
	_, _, _, more := f.since(f.last, nil)
	f.note(&company.Applied{Index: 500})
	select {
	case <-more:
		t.Error("an entry without keys wakes those who wait")
	default:
	}
	f.note(&company.Applied{Index: 501, Keys: []company.KeyChange{{Key: "12345678a"}}})
	<-more
}

// countFeed counts the changes that a feed has for who asks for them one answer after another.
func countFeed(t *testing.T, f *feed, tables []string) (count int) {
	for cursor := f.begin; cursor < f.last; {
		b, next, lost, _ := f.since(cursor, tables)
		rows, err := message.ParseFeedRows(b)
		if err != nil || lost || next <= cursor || len(b) > message.MaxData {
			t.Fatalf("from %d to %d: %v %v", cursor, next, lost, err)
		}
		cursor, count = next, count+len(rows)
	}
	return count
}

// An entry of a company that nobody watches costs a look at a pointer.
func BenchmarkUnwatched(b *testing.B) {
	s := newFeeds(nil)
	a := &company.Applied{Index: 7, Keys: []company.KeyChange{{Key: "12345678a", Version: 7}}}
	b.ReportAllocs()
	for b.Loop() {
		s.applied(1, a)
	}
}
