package node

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
	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// liveHerd has a live namespace, cursors.
func liveHerd(t *testing.T) (*herd, context.Context) {
	h := newHerd(t, 3, -1, func(s *message.Settings) { s.Version = directory.Latest })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	must[message.Table](t)(h.nodes[0].heap.MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))
	return h, ctx
}

// Live documents are edited, put, removed and read like others, by whatever node; the log has each a second later, at the very version
// that was told (V19).
func TestLiveDocuments(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	a, b := h.nodes[0].heap, h.nodes[1].heap
	const name = "cursors/ann"
	w := h.witness(ctx, h.nodes[2].heap, name)
	last := uint64(0)
	for i := range 200 {
		e := setEntry(ctx, t, []*client.Heap{a, b}[i%2], name, "at", fmt.Sprint(i))
		d, rev, err := b.Document(ctx, name)
		if err != nil || e.Rev <= last || rev != e.Rev || client.DocumentHash(d) != e.Hash || texts(d) != fmt.Sprint(i) {
			t.Fatalf("edit %d: %+v after %d, and then %v at %d, %v", i, e, last, d, rev, err)
		}
		last = e.Rev
	}
	w.until(ctx, "the last edit", func() bool { return w.revs[name] == last })
	d, _, _ := a.Document(ctx, name)
	if _, err := a.PutDocument(ctx, name, d, last-1); message.CodeOf(err) != message.Conflict {
		t.Errorf("a put of an older version: %v", err)
	}
	put := must[client.Edited](t)(a.PutDocument(ctx, name, d.Delete("at"), last))
	if err := b.DropDocument(ctx, name, put.Rev); err != nil {
		t.Error(err)
	}
	if _, _, err := a.Document(ctx, name); message.CodeOf(err) != message.Missing {
		t.Error(err)
	}
	w.until(ctx, "the removal", func() bool { return w.events[client.DocumentGone] > 0 && w.docs[name] == nil })
	again := setEntry(ctx, t, a, name, "at", "again")
	w.until(ctx, "the new one", func() bool { return w.revs[name] == again.Rev })

	// A list, a transaction and another pager find what is in memory.
	for i := range 10 {
		setEntry(ctx, t, a, fmt.Sprintf("cursors/u%d", i), "at", "x")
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
	before := setEntry(ctx, t, a, name, "at", "end")
	must[message.Table](t)(a.MakeNamespace(ctx, "cursors", message.Pager{}))
	after := setEntry(ctx, t, b, name, "more", "and more")
	if d, rev, err := a.Document(ctx, name); err != nil || rev != after.Rev || rev <= before.Rev || len(d.Entries) != 2 {
		t.Errorf("%v at %d, %v", d, rev, err)
	}
	w.until(ctx, "an edit under another pager", func() bool { return w.revs[name] == after.Rev })
	must[message.Table](t)(a.MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))
	late := setEntry(ctx, t, b, name, "more", "live again")
	w.until(ctx, "an edit that is live again", func() bool { return w.revs[name] == late.Rev })
}

// leaderOf is the node that leads the company of a live document, which has documents in memory.
func (h *herd) leaderOf(ctx context.Context, name string) (*Node, message.CompanyID) {
	h.t.Helper()
	for {
		if _, _, err := h.any().heap.Document(ctx, "cursors/"+name); err != nil { // its leader may have heard of the pager only now
			h.t.Fatal(err)
		}
		for _, n := range h.nodes {
			for _, c := range n.lives.all() {
				c.mu.Lock()
				is := false
				for key := range c.set.Keys() {
					is = is || strings.HasPrefix(key[message.TableID+1:], name)
				}
				c.release()
				if is && c.r.Leads() {
					return n, c.r.ID
				}
			}
		}
		if ctx.Err() != nil {
			h.t.Fatalf("nobody has %s in memory", name)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// holdBack keeps the leader of a live document from writing to the log until release, however long a test takes.
func (h *herd) holdBack(ctx context.Context, name string) (leader *Node, release func()) {
	h.t.Helper()
	for {
		n, id := h.leaderOf(ctx, name)
		c := n.lives.open(id)
		c.mu.Lock()
		held := c.ready() && c.busy == 0 && !c.writing
		c.writing = c.writing || held
		c.release()
		if held {
			return n, sync.OnceFunc(func() {
				c.mu.Lock()
				defer c.release()
				c.writing = false
				c.write()
			})
		}
	}
}

// A leader that dies loses what it had not written back, and watchers hear of just that, under revs that grow. V19, V20.
func TestLiveLeaderDies(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	a := h.nodes[0].heap
	setEntry(ctx, t, a, "cursors/ann", "at", "kept")
	_, id := h.leaderOf(ctx, "ann")
	var same string // a document of the same company, of which nothing is lost
	for i := 0; same == ""; i++ {
		name := fmt.Sprintf("u%d", i)
		setEntry(ctx, t, a, "cursors/"+name, "at", "kept")
		if _, c := h.leaderOf(ctx, name); c == id {
			same = "cursors/" + name
		}
	}
	must[message.Table](t)(a.MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))
	if _, _, err := a.Documents(ctx, "cursors", "", 100); err != nil { // which needs them in the log
		t.Fatal(err)
	}
	n, _ := h.holdBack(ctx, "ann")
	b := h.nodes[(n.cfg.ID+1)%3].heap
	w := h.witness(ctx, b, "cursors/ann", same)
	lost := setEntry(ctx, t, b, "cursors/ann", "at", "lost")
	w.until(ctx, "what will be lost", func() bool { return w.revs["cursors/ann"] == lost.Rev && w.revs[same] != 0 })
	n.cancel()
	n.lives.mu.Lock()
	clear(n.lives.of) // as if it were killed: nothing is written back
	n.lives.mu.Unlock()
	h.stop(n.cfg.ID)
	w.until(ctx, "what is there instead", func() bool { return texts(w.docs["cursors/ann"]) == "kept" })
	if w.events[client.DocumentFell] != 1 || w.revs["cursors/ann"] <= lost.Rev {
		t.Errorf("%v at %v, after %d", w.events, w.revs, lost.Rev)
	}
	next := setEntry(ctx, t, b, same, "at", "goes on")
	w.until(ctx, "an edit under the next leader", func() bool { return w.revs[same] == next.Rev })
	if w.events[client.DocumentFell] != 1 || w.events[client.DocumentWhole] > 4 {
		t.Errorf("%v", w.events)
	}
}

// Leaders that hand over write back first: nothing that was acknowledged is lost, though edits go on all the time.
func TestLiveHandover(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	setEntry(ctx, t, h.nodes[0].heap, "cursors/ann", "at", "0")
	_, id := h.leaderOf(ctx, "ann")
	w := h.witness(ctx, h.nodes[2].heap, "cursors/ann")
	done := make(chan uint64)
	stop, end := context.WithCancel(ctx)
	go func() {
		defer close(done)
		for i := 1; stop.Err() == nil; i++ {
			e := setEntry(ctx, t, h.nodes[message.NodeID(i%3)].heap, "cursors/ann", fmt.Sprint("e", i%100), fmt.Sprint(i))
			d, rev, err := h.nodes[1].heap.Document(ctx, "cursors/ann")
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
		if err := h.nodes[0].heap.Lead(ctx, id, message.NodeID(i%3)); err != nil {
			t.Error(err)
		}
		<-done
		<-done
	}
	end()
	for range done {
	}
	_, rev, err := h.nodes[0].heap.Document(ctx, "cursors/ann")
	w.until(ctx, "the last edit", func() bool { return err != nil || w.revs["cursors/ann"] == rev })
	if err != nil || w.events[client.DocumentFell] != 0 {
		t.Errorf("%v, %v", err, w.events)
	}
}

// Beyond a bound no more requests wait for live namespaces: they are told so at once.
func TestLiveWaitsAreBounded(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	var c *liveCompany
	for c == nil { // a leader that has not heard of the namespace yet puts edits into the log
		if err := ctx.Err(); err != nil {
			t.Fatal(err)
		}
		setEntry(ctx, t, h.nodes[0].heap, "cursors/ann", "at", "1")
		for _, n := range h.nodes {
			for _, has := range n.lives.all() {
				c = has
			}
		}
	}
	c.mu.Lock()
	kept := c.waiting
	c.waiting = make([]*liveRequest, liveWaits)
	refused := message.Done
	c.wait(&liveRequest{m: message.New(message.GET), reply: func(a *message.Message) { refused = a.Status }})
	waiting := len(c.waiting)
	c.waiting = kept
	c.release()
	if refused != message.Busy || waiting != liveWaits {
		t.Errorf("%s, %d wait", refused, waiting)
	}
}

// Live documents may take more room than there is in memory: changes wait until the log has others, and all are there afterwards.
func TestLiveDocumentsBeyondTheLimit(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	const limit, size, documents = 256 << 10, 32 << 10, 64
	for _, n := range h.nodes {
		n.lives.limit = limit
	}
	most := int64(0)
	for round := range 3 {
		var all sync.WaitGroup
		for i := range documents {
			all.Go(func() {
				d := &client.Document{Entries: []client.DocumentEntry{{ID: "x", Sig: fmt.Sprint(round), Body: json.RawMessage(`{"text":"` + strings.Repeat("x", size) + `"}`)}}}
				if _, err := h.nodes[message.NodeID(i%3)].heap.PutDocument(ctx, fmt.Sprintf("cursors/d%d", i), d, client.AnyVersion); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		for _, n := range h.nodes {
			most = max(most, n.lives.bytes.Load())
		}
	}
	if most > 2*limit {
		t.Errorf("%d bytes are in memory, and %d may be", most, limit)
	}
	for i := range documents {
		if d, _, err := h.nodes[0].heap.Document(ctx, fmt.Sprintf("cursors/d%d", i)); err != nil || d.Entries[0].Sig != "2" {
			t.Errorf("document %d: %v, %v", i, d, err)
		}
	}
}

// A read that waits for its turn while the namespace gets another pager still finds the last edit, which only memory has.
func TestLiveReadWhileThePagerChanges(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	setEntry(ctx, t, h.nodes[0].heap, "cursors/ann", "at", "old")
	_, id := h.leaderOf(ctx, "ann")
	n, release := h.holdBack(ctx, "ann")
	defer release()
	setEntry(ctx, t, n.heap, "cursors/ann", "at", "new")
	c := n.lives.open(id)
	m := message.New(message.GET)
	for key := range n.lives.unwritten(id) {
		m.Company, m.Data = id, []byte(key)
	}
	c.mu.Lock()
	c.busy++
	c.release()
	answer := make(chan *message.Message, 1)
	readKeys(n, m, func(a *message.Message) { answer <- a })
	must[message.Table](t)(n.heap.MakeNamespace(ctx, "cursors", message.Pager{}))
	n.learn(must[*message.Directory](t)(n.heap.Decided(ctx)))
	c.mu.Lock()
	c.busy--
	for _, q := range c.waiting {
		q.until = time.Now().Add(time.Minute)
	}
	c.wakeAll()
	c.release()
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

// keyInMemory is the key of the one live document that the leader of a company has in memory.
func keyInMemory(n *Node, id message.CompanyID) (key []byte) {
	c := n.lives.open(id)
	c.mu.Lock()
	defer c.release()
	for k := range c.set.Keys() {
		key = []byte(k)
	}
	return key
}

// A transaction over several companies changes a live document with FULFIL, long after its PLEDGE. The leader may have answered from
// memory in between. Watchers still hear of the change, and the next edit gets a greater version and stays: LIVENODE1.
func TestLiveDocumentInATransaction(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	heap := h.nodes[0].heap
	const name = "cursors/ann"
	w := h.witness(ctx, h.nodes[1].heap, name)
	setEntry(ctx, t, heap, name, "at", "before")
	var key []byte
	var id message.CompanyID
	for key == nil {
		var n *Node
		n, id = h.leaderOf(ctx, "ann")
		key = keyInMemory(n, id)
	}
	ask := func(op message.Op, change func(*message.Message)) *message.Message {
		m := message.New(op)
		m.Address = id.Base()
		change(m)
		return must[*message.Message](t)(heap.AtAddress(ctx, m))
	}
	stored := ask(message.GET, func(m *message.Message) { m.Data = key })
	old := stored.Data[:stored.Size]
	setEntry(ctx, t, heap, name, "at", "between")

	txn := message.Txn{Client: message.ClientID{1}, Seq: 1}
	ask(message.PLEDGE, func(m *message.Message) {
		m.Txn, m.Value = txn, message.MaxCompany // a home that is not there cannot give the transaction up
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: key, Value: 1, Data: old})
	})
	ask(message.GET, func(m *message.Message) { m.Data = append(slices.Clone(key), 'x') })
	ask(message.FULFIL, func(m *message.Message) { m.Txn = txn })

	d, rev, err := heap.Document(ctx, name)
	if err != nil || texts(d) != "before" {
		t.Fatalf("after the transaction: %v, %v", d, err)
	}
	w.until(ctx, "the transaction", func() bool { return w.revs[name] == rev })
	e := setEntry(ctx, t, heap, name, "at", "after")
	rows, _, err := heap.Documents(ctx, "cursors", "", 10) // from the log
	if err != nil || e.Rev <= rev || len(rows) != 1 || rows[0].Rev != e.Rev {
		t.Errorf("an edit after version %d got %d, and the log has %v, %v", rev, e.Rev, rows, err)
	}
}

// A change that came before its namespace was live may wait for a lease or a snapshot on its way to the log. Nothing is answered from
// memory until it has ended: LIVENODE1.
func TestLiveWaitsForEarlierChanges(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 1, -1, func(s *message.Settings) { s.Version = directory.Latest })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n := h.nodes[0]
	must[message.Table](t)(n.heap.MakeNamespace(ctx, "cursors", message.Pager{}))
	setEntry(ctx, t, n.heap, "cursors/ann", "at", "old")
	earlier := n.lives.begin(1)
	table := must[message.Table](t)(n.heap.MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))

	m := message.New(message.GET)
	m.Company, m.Data = 1, append(must[[]byte](t)(hex.DecodeString(table.ID)), message.TableKeys, 'x')
	answer := make(chan *message.Message, 1)
	readKeys(n, m, func(a *message.Message) { answer <- a })
	if a := <-answer; a.Status == message.Done {
		t.Error("a read was answered beside the earlier change")
	}
	n.lives.ended(earlier)
	if d, _, err := n.heap.Document(ctx, "cursors/ann"); err != nil || texts(d) != "old" {
		t.Errorf("%v, %v", d, err)
	}
}
