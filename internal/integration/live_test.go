package documents_test

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/documents"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
	"dmalloc/node"
)

func serviceOf(n *node.Node) *documents.Service { return testcluster.Private[*documents.Service](n) }

// Live documents are edited, put, removed and read like others, by whatever node; the log has each a second later, at the very version
// that was told (V19).
func TestLiveDocuments(t *testing.T) {
	t.Parallel()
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
}

// leaderOf returns the leader that has a live document in its cache, and the document's company.
func leaderOf(ctx context.Context, h *testcluster.Cluster, name string) (*node.Node, message.CompanyID) {
	h.T.Helper()
	for {
		if _, _, err := h.Heap().Document(ctx, "cursors/"+name); err != nil { // its leader may have heard of the pager only now
			h.T.Fatal(err)
		}
		for _, n := range h.Nodes {
			for _, c := range serviceOf(n).Companies() {
				is := slices.ContainsFunc(c.CachedKeys(), func(key string) bool { return strings.HasPrefix(key[message.TableID+1:], name) })
				if r := c.Replica(); is && r.Leads() {
					return n, r.ID
				}
			}
		}
		if ctx.Err() != nil {
			h.T.Fatalf("nobody has %s in memory", name)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// holdWriteBack keeps the leader of a live document from writing back until release is called.
func holdWriteBack(ctx context.Context, h *testcluster.Cluster, name string) (leader *node.Node, release func()) {
	h.T.Helper()
	for {
		n, id := leaderOf(ctx, h, name)
		if release := serviceOf(n).Company(id).HoldWriteBack(); release != nil {
			return n, release
		}
	}
}

// A leader that dies loses what it had not written back, and watchers hear of just that, under revs that grow. V19, V20.
func TestLiveLeaderDies(t *testing.T) {
	t.Parallel()
	h, ctx := testcluster.NewLive(t)
	a := h.Nodes[0].Heap()
	fixture.SetEntry(ctx, t, a, "cursors/ann", "at", "kept")
	_, id := leaderOf(ctx, h, "ann")
	var same string // a document of the same company, of which nothing is lost
	for i := 0; same == ""; i++ {
		name := fmt.Sprintf("u%d", i)
		fixture.SetEntry(ctx, t, a, "cursors/"+name, "at", "kept")
		if _, c := leaderOf(ctx, h, name); c == id {
			same = "cursors/" + name
		}
	}
	testcluster.Must[message.Table](t)(a.MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))
	if _, _, err := a.Documents(ctx, "cursors", "", 100); err != nil { // which needs them in the log
		t.Fatal(err)
	}
	n, _ := holdWriteBack(ctx, h, "ann")
	b := h.Nodes[(n.Status().ID+1)%3].Heap()
	w := fixture.NewWatcher(ctx, t, b, "cursors/ann", same)
	lost := fixture.SetEntry(ctx, t, b, "cursors/ann", "at", "lost")
	w.Until(ctx, "what will be lost", func() bool { return w.Revs["cursors/ann"] == lost.Rev && w.Revs[same] != 0 })
	crash(h, n)
	w.Until(ctx, "what is there instead", func() bool { return fixture.Texts(w.Docs["cursors/ann"]) == "kept" })
	if w.Events[client.DocumentFell] != 1 || w.Revs["cursors/ann"] <= lost.Rev {
		t.Errorf("%v at %v, after %d", w.Events, w.Revs, lost.Rev)
	}
	next := fixture.SetEntry(ctx, t, b, same, "at", "goes on")
	w.Until(ctx, "an edit under the next leader", func() bool { return w.Revs[same] == next.Rev })
	if w.Events[client.DocumentFell] != 1 || w.Events[client.DocumentWhole] > 4 {
		t.Errorf("%v", w.Events)
	}
}

// Leaders that hand over write back first: nothing that was acknowledged is lost, though edits go on all the time.
func TestLiveHandover(t *testing.T) {
	t.Parallel()
	h, ctx := testcluster.NewLive(t)
	fixture.SetEntry(ctx, t, h.Nodes[0].Heap(), "cursors/ann", "at", "0")
	_, id := leaderOf(ctx, h, "ann")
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
	if err != nil || w.Events[client.DocumentFell] != 0 {
		t.Errorf("%v, %v", err, w.Events)
	}
}

// A full queue refuses further requests at once.
func TestLiveQueueIsBounded(t *testing.T) {
	t.Parallel()
	h, ctx := testcluster.NewLive(t)
	var c *documents.Company
	for c == nil { // a leader that has not heard of the namespace yet puts edits into the log
		if err := ctx.Err(); err != nil {
			t.Fatal(err)
		}
		fixture.SetEntry(ctx, t, h.Nodes[0].Heap(), "cursors/ann", "at", "1")
		for _, n := range h.Nodes {
			for _, has := range serviceOf(n).Companies() {
				c = has
			}
		}
	}
	if refused, waiting := c.OverfillQueue(); refused != message.Busy || waiting != documents.MaxQueued {
		t.Errorf("%s, %d wait", refused, waiting)
	}
}

// Live documents may take more room than there is in memory: changes wait until the log has others, and all are there afterwards.
func TestLiveDocumentsBeyondTheLimit(t *testing.T) {
	t.Parallel()
	h, ctx := testcluster.NewLive(t)
	const limit, size, count = 256 << 10, 32 << 10, 64
	for _, n := range h.Nodes {
		serviceOf(n).SetMemoryLimit(limit)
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
			most = max(most, serviceOf(n).CachedBytes())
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
}

// A read that waits for its turn while the namespace gets another pager still finds the last edit, which only memory has.
func TestLiveReadWhileThePagerChanges(t *testing.T) {
	t.Parallel()
	h, ctx := testcluster.NewLive(t)
	fixture.SetEntry(ctx, t, h.Nodes[0].Heap(), "cursors/ann", "at", "old")
	_, id := leaderOf(ctx, h, "ann")
	n, release := holdWriteBack(ctx, h, "ann")
	defer release()
	fixture.SetEntry(ctx, t, n.Heap(), "cursors/ann", "at", "new")
	c := serviceOf(n).Company(id)
	m := message.New(message.GET)
	for key := range serviceOf(n).Dirty(id) {
		m.Company, m.Data = id, []byte(key)
	}
	resume := c.Pause()
	answer := make(chan *message.Message, 1)
	n.Handle(m, func(a *message.Message) { answer <- a })
	testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "cursors", message.Pager{}))
	epoch := testcluster.Must[*message.Directory](t)(n.Heap().Decided(ctx)).Epoch
	h.Wait("the leader to learn of the new pager", func() bool { return serviceOf(n).Host().Directory().Epoch >= epoch })
	resume()
	var a *message.Message
	select {
	case a = <-answer:
	default: // the leader has no lease just now, and needs the log
		release()
		a = <-answer
	}
	if !strings.Contains(string(a.Data), "new") {
		t.Errorf("%s: %q", a.Status, a.Data)
	}
}

// keyInMemory returns the key of the only live document in a company's cache.
func keyInMemory(n *node.Node, id message.CompanyID) (key []byte) {
	for _, k := range serviceOf(n).Company(id).CachedKeys() {
		key = []byte(k)
	}
	return key
}

// A transaction over several companies changes a live document with FULFIL, long after its PLEDGE. The leader may have answered from
// memory in between. Watchers still hear of the change, and the next edit gets a greater version and stays: DOCUMENTS1.
func TestLiveDocumentInATransaction(t *testing.T) {
	t.Parallel()
	h, ctx := testcluster.NewLive(t)
	heap := h.Nodes[0].Heap()
	const name = "cursors/ann"
	w := fixture.NewWatcher(ctx, t, h.Nodes[1].Heap(), name)
	fixture.SetEntry(ctx, t, heap, name, "at", "before")
	var key []byte
	var id message.CompanyID
	for key == nil {
		var n *node.Node
		n, id = leaderOf(ctx, h, "ann")
		key = keyInMemory(n, id)
	}
	ask := func(op message.Op, change func(*message.Message)) *message.Message {
		m := message.New(op)
		m.Address = id.Base()
		change(m)
		return testcluster.Must[*message.Message](t)(heap.AtAddress(ctx, m))
	}
	stored := ask(message.GET, func(m *message.Message) { m.Data = key })
	old := stored.Data[:stored.Size]
	fixture.SetEntry(ctx, t, heap, name, "at", "between")

	txn := message.Txn{Client: message.ClientID{1}, Seq: 1}
	ask(message.PLEDGE, func(m *message.Message) {
		m.Txn, m.Value = txn, message.MaxCompany // a home that is not there cannot give the transaction up
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: key, Value: 1, Data: old})
	})
	ask(message.GET, func(m *message.Message) { m.Data = append(slices.Clone(key), 'x') })
	ask(message.FULFIL, func(m *message.Message) { m.Txn = txn })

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
}

// A change that came before its namespace was live may wait for a lease or a snapshot on its way to the log. Nothing is answered from
// memory until it has ended: DOCUMENTS1.
func TestLiveWaitsForEarlierChanges(t *testing.T) {
	t.Parallel()
	h := testcluster.New(t, 1, testcluster.Latest)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n := h.Nodes[0]
	testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "cursors", message.Pager{}))
	fixture.SetEntry(ctx, t, n.Heap(), "cursors/ann", "at", "old")
	endEarlier := serviceOf(n).BeginChange(1)
	table := testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))

	m := message.New(message.GET)
	m.Company, m.Data = 1, append(testcluster.Must[[]byte](t)(hex.DecodeString(table.ID)), message.TableKeys, 'x')
	answer := make(chan *message.Message, 1)
	n.Handle(m, func(a *message.Message) { answer <- a })
	if a := <-answer; a.Status == message.Done {
		t.Error("a read was answered beside the earlier change")
	}
	endEarlier()
	if d, _, err := n.Heap().Document(ctx, "cursors/ann"); err != nil || fixture.Texts(d) != "old" {
		t.Errorf("%v, %v", d, err)
	}
}
