package integration_test

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	stored "dmalloc/client/documents"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/documents"
	"dmalloc/internal/server/service"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
	"dmalloc/node"
)

func documentsOf(n *node.Node) *documents.Service { return testcluster.Private[*documents.Service](n) }

// Live documents are edited, put, removed and read like others, by whatever node; the log has each a second later, at the very version
// that was told.
func TestLiveDocuments(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		a, b := h.Nodes[0].Heap(), h.Nodes[1].Heap()
		const name = "cursors/ann"
		w := fixture.NewWatcher(ctx, t, h.Nodes[2].Heap(), name)
		last := uint64(0)
		for i := range 200 {
			e := fixture.SetEntry(ctx, t, []*client.Heap{a, b}[i%2], name, "at", fmt.Sprint(i))
			d, rev, err := b.Document(ctx, name)
			if err != nil || e.Rev <= last || rev != e.Rev || client.DocumentHash(d) != e.Hash || fixture.Texts(d) != fmt.Sprint(i) {
				t.Fatalf("edit %d: %+v after %d, and then %v at %d, %v", i, e, last, d, rev, err)
			}
			last = e.Rev
		}
		w.Until(ctx, "the last edit", func() bool { return w.Revs[name] == last })
		d, _, _ := a.Document(ctx, name)
		if _, err := a.PutDocument(ctx, name, d, last-1); message.CodeOf(err) != message.Conflict {
			t.Errorf("a put of an older version: %v", err)
		}
		put := testcluster.Must[client.Edited](t)(a.PutDocument(ctx, name, d.Delete("at"), last))
		if err := b.DropDocument(ctx, name, put.Rev); err != nil {
			t.Error(err)
		}
		if _, _, err := a.Document(ctx, name); message.CodeOf(err) != message.Missing {
			t.Error(err)
		}
		w.Until(ctx, "the removal", func() bool { return w.Events[client.DocumentGone] > 0 && w.Docs[name] == nil })
		again := fixture.SetEntry(ctx, t, a, name, "at", "again")
		w.Until(ctx, "the new one", func() bool { return w.Revs[name] == again.Rev })

		// A list, a transaction and another pager find what is in memory.
		for i := range 10 {
			fixture.SetEntry(ctx, t, a, fmt.Sprintf("cursors/u%d", i), "at", "x")
		}
		if rows, _, err := b.Documents(ctx, "cursors", "", 100); err != nil || len(rows) != 11 || rows[0].Rev != again.Rev {
			t.Errorf("%v, %v", rows, err)
		}
		err := b.Atomically(ctx, func(tx *client.Tx) error {
			for i := range 10 {
				d, _, err := b.Document(tx, fmt.Sprintf("cursors/u%d", i))
				if err != nil {
					return err
				}
				if _, err := b.PutDocument(tx, fmt.Sprintf("cursors/u%d", i), d.Delete("at"), client.AnyVersion); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		for i := range 10 {
			if d, _, err := a.Document(ctx, fmt.Sprintf("cursors/u%d", i)); err != nil || len(d.Entries) != 0 {
				t.Errorf("%v, %v", d, err)
			}
		}
		before := fixture.SetEntry(ctx, t, a, name, "at", "end")
		testcluster.Must[message.Table](t)(a.MakeNamespace(ctx, "cursors", message.Pager{}))
		after := fixture.SetEntry(ctx, t, b, name, "more", "and more")
		if d, rev, err := a.Document(ctx, name); err != nil || rev != after.Rev || rev <= before.Rev || len(d.Entries) != 2 {
			t.Errorf("%v at %d, %v", d, rev, err)
		}
		w.Until(ctx, "an edit under another pager", func() bool { return w.Revs[name] == after.Rev })
		testcluster.Must[message.Table](t)(a.MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))
		late := fixture.SetEntry(ctx, t, b, name, "more", "live again")
		w.Until(ctx, "an edit that is live again", func() bool { return w.Revs[name] == late.Rev })
	})
}

// companyOf returns the company that stores a document.
func companyOf(h *testcluster.Cluster, name string) message.CompanyID {
	h.T.Helper()
	return testcluster.Must[message.CompanyID](h.T)(stored.MirrorPlace(h.T.Context(), h.Heap().Store, name))
}

// leaderOf returns the node that leads the company of a document.
func leaderOf(h *testcluster.Cluster, name string) (leader *node.Node) {
	h.T.Helper()
	id := companyOf(h, name)
	h.Wait("a leader of company "+id.String(), func() bool {
		for _, n := range h.Nodes {
			if r := testcluster.Private[*owner.Host](n).Replica(id); r != nil && r.Leads() {
				leader = n
			}
		}
		return leader != nil
	})
	return leader
}

// writeBackDelay is how long a changed live document exists only in its leader's memory.
const writeBackDelay = time.Second

// flushLive writes the namespace "cursors" back, and returns the leader of one of its documents. The next changes of that document
// stay in memory for writeBackDelay.
func flushLive(h *testcluster.Cluster, name string) *node.Node {
	h.T.Helper()
	if _, _, err := h.Heap().Documents(h.T.Context(), "cursors", "", 100); err != nil { // a listing needs them in the log
		h.T.Fatal(err)
	}
	return leaderOf(h, name)
}

// A leader that dies loses what it had not written back, and watchers hear of just that, under revs that grow.
func TestLiveLeaderDies(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		a := h.Nodes[0].Heap()
		fixture.SetEntry(ctx, t, a, "cursors/ann", "at", "kept")
		id := companyOf(h, "cursors/ann")
		var same string // a document of the same company, of which nothing is lost
		for i := 0; same == ""; i++ {
			name := fmt.Sprintf("u%d", i)
			fixture.SetEntry(ctx, t, a, "cursors/"+name, "at", "kept")
			if companyOf(h, "cursors/"+name) == id {
				same = "cursors/" + name
			}
		}
		testcluster.Must[message.Table](t)(a.MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))
		n := flushLive(h, "cursors/ann")
		b := h.Nodes[(n.Status().ID+1)%3].Heap()
		w := fixture.NewWatcher(ctx, t, b, "cursors/ann", same)
		lost := fixture.SetEntry(ctx, t, b, "cursors/ann", "at", "lost")
		w.Until(ctx, "what will be lost", func() bool { return w.Revs["cursors/ann"] == lost.Rev && w.Revs[same] != 0 })
		h.Kill(n.Status().ID)
		w.Until(ctx, "what is there instead", func() bool { return fixture.Texts(w.Docs["cursors/ann"]) == "kept" })
		if w.Events[client.DocumentRolledBack] != 1 || w.Revs["cursors/ann"] <= lost.Rev {
			t.Errorf("%v at %v, after %d", w.Events, w.Revs, lost.Rev)
		}
		next := fixture.SetEntry(ctx, t, b, same, "at", "goes on")
		w.Until(ctx, "an edit under the next leader", func() bool { return w.Revs[same] == next.Rev })
		if w.Events[client.DocumentRolledBack] != 1 || w.Events[client.DocumentWhole] > 4 {
			t.Errorf("%v", w.Events)
		}
	})
}

// Leaders that hand over write back first: nothing that was acknowledged is lost, though edits go on all the time.
func TestLiveHandover(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		fixture.SetEntry(ctx, t, h.Nodes[0].Heap(), "cursors/ann", "at", "0")
		id := companyOf(h, "cursors/ann")
		w := fixture.NewWatcher(ctx, t, h.Nodes[2].Heap(), "cursors/ann")
		done := make(chan uint64)
		stop, end := context.WithCancel(ctx)
		go func() {
			defer close(done)
			for i := 1; stop.Err() == nil; i++ {
				e := fixture.SetEntry(ctx, t, h.Nodes[message.NodeID(i%3)].Heap(), "cursors/ann", fmt.Sprint("e", i%100), fmt.Sprint(i))
				d, rev, err := h.Nodes[1].Heap().Document(ctx, "cursors/ann")
				if err != nil || rev < e.Rev || client.DocumentHash(d) != e.Hash { // the next leader gives new revs
					t.Errorf("edit %d: %+v, and then %d, %v", i, e, rev, err)
				}
				select {
				case done <- e.Rev:
				default:
				}
			}
		}()
		for i := range 9 {
			if err := h.Nodes[0].Heap().Lead(ctx, id, message.NodeID(i%3)); err != nil {
				t.Error(err)
			}
			<-done
			<-done
		}
		end()
		for range done {
		}
		_, rev, err := h.Nodes[0].Heap().Document(ctx, "cursors/ann")
		w.Until(ctx, "the last edit", func() bool { return err != nil || w.Revs["cursors/ann"] == rev })
		if err != nil || w.Events[client.DocumentRolledBack] != 0 {
			t.Errorf("%v, %v", err, w.Events)
		}
	})
}

// Live documents may take more room than there is in memory: changes wait until the log has others, and all are there afterwards.
func TestLiveDocumentsBeyondTheLimit(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		const limit, size, count = 256 << 10, 32 << 10, 64
		synctest.Wait()
		for _, n := range h.Nodes {
			*testcluster.Field[int64](documentsOf(n), "memoryLimit") = limit
		}
		most := int64(0)
		for round := range 3 {
			var all sync.WaitGroup
			for i := range count {
				all.Go(func() {
					d := &client.Document{Entries: []client.DocumentEntry{{ID: "x", Sig: fmt.Sprint(round), Body: json.RawMessage(`{"text":"` + strings.Repeat("x", size) + `"}`)}}}
					if _, err := h.Nodes[message.NodeID(i%3)].Heap().PutDocument(ctx, fmt.Sprintf("cursors/d%d", i), d, client.AnyVersion); err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
			for _, n := range h.Nodes {
				most = max(most, testcluster.Field[atomic.Int64](documentsOf(n), "cachedBytes").Load())
			}
		}
		if most > 2*limit {
			t.Errorf("%d bytes are in memory, and %d may be", most, limit)
		}
		for i := range count {
			if d, _, err := h.Nodes[0].Heap().Document(ctx, fmt.Sprintf("cursors/d%d", i)); err != nil || d.Entries[0].Sig != "2" {
				t.Errorf("document %d: %v, %v", i, d, err)
			}
		}
	})
}

// A read that waits for its turn while the namespace gets another pager still finds the last edit, which only memory has.
func TestLiveReadWhileThePagerChanges(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		fixture.SetEntry(ctx, t, h.Nodes[0].Heap(), "cursors/ann", "at", "old")
		m := message.New(message.GET)
		m.Company, m.Data = companyOf(h, "cursors/ann"), keyOf(h, "cursors/ann")
		n := leaderOf(h, "cursors/ann")
		fixture.SetEntry(ctx, t, n.Heap(), "cursors/ann", "at", "new")
		s := documentsOf(n)
		synctest.Wait()
		bypassing := testcluster.Field[int](s, "caches", m.Company, "bypassing")
		*bypassing++ // as if a change were going through the log, which queues all requests
		answer := make(chan *message.Message, 1)
		n.Handle(m, func(a *message.Message) { answer <- a })
		testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "cursors", message.Pager{}))
		h.WaitRows(n, "select dirty from documents", "[[1]]")
		synctest.Wait()
		*bypassing--
		*testcluster.Field[time.Time](s, "caches", m.Company, "retryAt") = time.Now().Add(-time.Second)
		*testcluster.Field[chan struct{}](s, "wake") <- struct{}{}
		if a := <-answer; !strings.Contains(string(a.Data), "new") {
			t.Errorf("%s: %q", a.Status, a.Data)
		}
	})
}

// keyOf returns the key of the only document in the namespace "cursors", which it writes back.
func keyOf(h *testcluster.Cluster, name string) []byte {
	h.T.Helper()
	r := testcluster.Private[*owner.Host](flushLive(h, name)).Replica(companyOf(h, name))
	d := testcluster.Must[*message.Directory](h.T)(h.Heap().Decided(h.T.Context()))
	table := testcluster.Must[[]byte](h.T)(hex.DecodeString(d.Table("cursors").ID))
	var rows []message.Row
	service.View(r, func(c *company.Company) {
		rows = c.Keys(string(append(table, message.TableKeys)), string(append(table, message.TableKeys+1)), 1)
	})
	return rows[0].Key
}

// slowLessor holds a CHANGE on its way to the log, as the recall of a lease does.
type slowLessor struct {
	documents.Lessor
	held   *message.Message
	resume chan struct{}
}

func (l slowLessor) Do(r *owner.Replica, m *message.Message, reply service.Reply) {
	if m.Client != l.held.Client {
		l.Lessor.Do(r, m, reply)
		return
	}
	go func() {
		<-l.resume
		l.Lessor.Do(r, m, reply)
	}()
}

// A transaction over several companies changes a live document with COMMITPREPARED, long after its PREPARE. The leader may have answered from
// memory in between. Watchers still hear of the change, and the next edit gets a greater version and stays: DOCUMENTS1.
func TestLiveDocumentInATransaction(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		heap := h.Nodes[0].Heap()
		const name = "cursors/ann"
		w := fixture.NewWatcher(ctx, t, h.Nodes[1].Heap(), name)
		fixture.SetEntry(ctx, t, heap, name, "at", "before")
		key, id := keyOf(h, name), companyOf(h, name)
		ask := func(op message.Op, change func(*message.Message)) *message.Message {
			m := message.New(op)
			m.Address = id.Base()
			change(m)
			return testcluster.Must[*message.Message](t)(heap.RPC.AtAddress(ctx, m))
		}
		stored := ask(message.GET, func(m *message.Message) { m.Data = key })
		old := stored.Data[:stored.Size]
		fixture.SetEntry(ctx, t, heap, name, "at", "between")

		txn := message.Txn{Client: message.ClientID{1}, Seq: 1}
		ask(message.PREPARE, func(m *message.Message) {
			m.Txn, m.Value = txn, message.MaxCompany // a home that is not there cannot give the transaction up
			m.Data = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: key, Value: 1, Data: old})
		})
		ask(message.GET, func(m *message.Message) { m.Data = append(slices.Clone(key), 'x') })
		ask(message.COMMITPREPARED, func(m *message.Message) { m.Txn = txn })

		d, rev, err := heap.Document(ctx, name)
		if err != nil || fixture.Texts(d) != "before" {
			t.Fatalf("after the transaction: %v, %v", d, err)
		}
		w.Until(ctx, "the transaction", func() bool { return w.Revs[name] == rev })
		e := fixture.SetEntry(ctx, t, heap, name, "at", "after")
		rows, _, err := heap.Documents(ctx, "cursors", "", 10) // from the log
		if err != nil || e.Rev <= rev || len(rows) != 1 || rows[0].Rev != e.Rev {
			t.Errorf("an edit after version %d got %d, and the log has %v, %v", rev, e.Rev, rows, err)
		}
	})
}

// A change that came before its namespace was live may wait for a lease or a snapshot on its way to the log. Nothing is answered from
// memory until it has ended: DOCUMENTS1.
func TestLiveWaitsForEarlierChanges(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		n := h.Nodes[0]
		testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "cursors", message.Pager{}))
		fixture.SetEntry(ctx, t, n.Heap(), "cursors/ann", "at", "old")
		earlier := message.New(message.CHANGE)
		earlier.Company, earlier.Client, earlier.Seq, earlier.Low = 1, message.ClientID{1}, 1, 1
		earlier.Data = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: []byte("a key of another table")})
		synctest.Wait()
		cfg := testcluster.Field[documents.Config](documentsOf(n), "cfg")
		lessor := slowLessor{cfg.Lessor, earlier, make(chan struct{})}
		cfg.Lessor = lessor
		n.Handle(earlier, func(*message.Message) {})
		table := testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))

		m := message.New(message.GET)
		m.Company, m.Data = 1, append(testcluster.Must[[]byte](t)(hex.DecodeString(table.ID)), message.TableKeys, 'x')
		answer := make(chan *message.Message, 1)
		n.Handle(m, func(a *message.Message) { answer <- a })
		if a := <-answer; a.Status == message.Done {
			t.Error("a read was answered beside the earlier change")
		}
		close(lessor.resume)
		if d, _, err := n.Heap().Document(ctx, "cursors/ann"); err != nil || fixture.Texts(d) != "old" {
			t.Errorf("%v, %v", d, err)
		}
	})
}
