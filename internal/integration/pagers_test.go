package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

func TestPagers(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for name, test := range map[string]func(*scene){
		"reads": testReads, "writes": testWrites, "conditions": testConditions, "watches": testWatches, "equal": testEqualVersions,
		"options": testOptions, "away": testAway, "takeover": testTakeover, "transactions": testTransactions, "stale": testStaleClients,
		"retries": testRetries, "overtaken": testPushesDuringWrites, "moved": testMoves, "large": testLargeDocuments,
		"crowd": testConcurrentWriters, "switch": testSwitchingPagers, "receipts": testReceipts, "faulty": testFaultyHandlers,
		"evicted": testEvictionDuringLoad, "invalidated": testEvictionDuringWrite, "recreated": testRecreatedNamespace,
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			test(newScene(t, testcluster.New(t, 1, testcluster.Companies(3)), name))
		})
	}
}

func testReads(s *scene) {
	s.serve(client.PagerConfig{Load: func(_ context.Context, c *client.PagerCall) (*client.Document, error) {
		switch c.Document {
		case "none":
			return nil, client.ErrNoDocument
		case "secret":
			return nil, client.Reject("not\x1b[2J\nfor you")
		case "broken":
			return nil, errors.New("the database is down")
		}
		return list("x", "x"), nil
	}})
	s.expect("a", "x x")
	s.expect("a", "x x")
	s.fails(s.read("none"), message.Missing)
	s.fails(s.read("secret"), message.Rejected, "not [2J for you")
	s.fails(s.read("broken"), message.PagerUnavailable, "the database is down", "namespace reads")
	s.ok(s.add("b", "new")) // an edit applies to the pager's document, even if that is not cached
	s.expect("b", "new x x")
	s.expectCalls("read a, read none, read secret, read broken, read b, edit b")
}

func testWrites(s *scene) {
	s.serve(client.PagerConfig{Write: func(_ context.Context, c *client.PagerCall) (*client.Document, error) {
		if c.Kind == client.PagerDelete {
			return nil, nil
		}
		switch e := &c.Proposed.Entries[0]; string(e.Body) {
		case `{"text":"bad"}`:
			return nil, client.Reject("no bad words")
		case `{"text":"quiet"}`:
			e.Body = []byte(`{"text":"LOUD"}`)
			return c.Proposed, nil
		}
		return nil, nil
	}})
	s.ok(s.add("a", "good"))
	rev := s.expect("a", "good")
	s.fails(s.add("a", "bad"), message.Rejected, "no bad words", "namespace writes")
	_, err := s.heap.PutDocument(s.ctx, s.name("a"), list("bad"), client.AnyVersion)
	if s.fails(err, message.Rejected); s.expect("a", "good") != rev {
		s.Error("a rejected write changed the version")
	}
	done, err := s.heap.EditDocument(s.ctx, s.name("a"), fixture.Insertion("e1", "quiet"), client.AnyVersion)
	s.ok(err)
	if d, _, _ := s.heap.Document(s.ctx, s.name("a")); done.Rev != s.expect("a", "LOUD good") || done.Hash != client.DocumentHash(d) {
		s.Errorf("the result %+v does not describe the stored document", done)
	}
	if again, err := s.heap.EditDocument(s.ctx, s.name("a"), fixture.Insertion("e1", "quiet"), client.AnyVersion); err != nil || !again.Repeated || again.Rev != done.Rev {
		s.Errorf("the repeated edit returned %+v, %v", again, err)
	}
	s.ok(s.heap.DropDocument(s.ctx, s.name("a"), client.AnyVersion))
	s.fails(s.heap.DropDocument(s.ctx, s.name("a"), client.AnyVersion), message.Missing)
	s.expectCalls("read a, edit a, edit a, put a, edit a, delete a, read a")
}

func testConditions(s *scene) {
	s.serve(client.PagerConfig{Load: supply("x")})
	_, err := s.heap.PutDocument(s.ctx, s.name("a"), list("y"), client.NoVersion)
	s.fails(err, message.Conflict, "already exists")
	d, rev, _ := s.heap.Document(s.ctx, s.name("a"))
	s.ok(s.add("b", "y")) // the company's newest version is now another one
	if same, err := s.heap.PutDocument(s.ctx, s.name("a"), d, rev); err != nil || same.Rev != rev {
		s.Errorf("a put that changes nothing returned %+v, %v; want version %d", same, err, rev)
	}
	_, err = s.heap.PutDocument(s.ctx, s.name("a"), list("y"), rev)
	s.ok(err)
	s.fails(s.heap.DropDocument(s.ctx, s.name("a"), rev), message.Conflict)
	s.expectCalls("read a, read b, edit b, put a, put a")
}

func testWatches(s *scene) {
	gate := make(chan struct{})
	p := s.serve(client.PagerConfig{Load: gated(gate, supply("new")),
		Unwatch: func(context.Context, *client.PagerCall) (*client.Document, error) { return nil, client.ErrNoDocument }})
	s.push(p, "a", list("old"))
	first := s.watch(s.heap, "a")
	first.expect("document", "old (stale)")
	close(gate)
	first.expectFresh("new")

	second := s.watch(s.cluster.Heap(), "a")
	second.expectFresh("new")
	first.Close()
	s.push(p, "a", list("newer"))
	second.expectFresh("newer")
	s.expectCalls("watch a")
	second.Close()
	s.until("the eviction", func() bool {
		rows, _, err := s.heap.Documents(s.ctx, s.ns, "", 1)
		return err == nil && len(rows) == 0
	})
	s.expectCalls("watch a, unwatch a")
	if kind, state := s.watch(s.cluster.Dial(0).Heap, "a").next(); kind != "document" {
		s.Errorf("a document that the pager has began with %s, %s", kind, state)
	}
}

func testEqualVersions(s *scene) {
	gate := make(chan struct{})
	p := s.serve(client.PagerConfig{Load: gated(gate, supply("x", "y"))})
	first := s.push(p, "a", list("x", "y"))
	v := s.watch(s.heap, "a")
	v.expect("document", "x y (stale)")
	close(gate)
	v.expect("current", "x y")
	if again := s.push(p, "a", list("x", "y")); again.Rev != first.Rev || again.Hash != first.Hash {
		s.Errorf("an equal push made %+v of %+v", again, first)
	}
	s.push(p, "a", list("x", "z"))
	v.expect("changes", "x z")
	s.push(p, "a", nil)
	v.expect("gone", "gone")
}

func testOptions(s *scene) {
	gate := make(chan struct{}, 1)
	gate <- struct{}{}
	s.serve(client.PagerConfig{Load: gated(gate, func(_ context.Context, c *client.PagerCall) (*client.Document, error) {
		return list(string(c.Options)), nil
	})})
	v := s.watch(s.heap, "a")
	v.expectFresh("{}")
	s.setPager("custom", `{"n":1}`)
	if r := s.send(message.PagerWatch, paging.Request{Namespace: s.ns, Session: 1, Seq: 1, Add: []string{"a"}}); len(r.Fresh) > 0 {
		s.Errorf("before the pager has answered, a new watcher is told %v", r.Fresh)
	}
	close(gate)
	v.expectFresh(`{"n":1}`)
}

func testAway(s *scene) {
	s.fails(s.add("a", "x"), message.PagerUnavailable, "the pager of namespace away is not running", "nothing was changed")
	p := s.serve(client.PagerConfig{Holder: "one"})
	s.ok(s.add("a", "x"))
	s.watch(s.heap, "a").expectFresh("x")
	s.ok(p.stop())
	s.expectCalls("read a, edit a, watch a, unwatch a")
	_, err := p.Push(s.ctx, "a", nil)
	s.fails(err, message.Fenced)

	s.expect("a", "x")
	s.fails(s.add("a", "y"), message.PagerUnavailable, `the pager of namespace away (instance "one") is not running`, "nothing was changed")
	s.fails(s.read("b"), message.PagerUnavailable, "not cached")
	uncached := s.watch(s.heap, "b")
	uncached.expect("gone", "gone (stale)")
	cached := s.watch(s.heap, "a")
	cached.expect("document", "x (stale)")
	s.serve(client.PagerConfig{Load: supply("back")})
	cached.expectFresh("back")
	uncached.expectFresh("back")
}

// The lock of an instance that hangs in a call is taken away, as if it had expired.
func testTakeover(s *scene) {
	old, err := s.heap.AcquireLock(s.ctx, message.PagerLock(s.ns), client.LockOptions{TTL: client.MaxLockTTL})
	s.ok(err)
	_, err = s.heap.PushDocument(s.ctx, s.name("a"), old.Token, list("x"))
	s.ok(err)
	written := make(chan error, 1)
	go func() {
		for {
			_, err := s.heap.Idempotent(message.ClientID{1}).PutDocument(s.ctx, s.name("a"), list("y"), client.AnyVersion)
			if isFinal(err) || s.ctx.Err() != nil { // the standby may be slow to take over
				written <- err
				return
			}
		}
	}()
	var b client.PagerBatch
	s.until("the call", func() bool {
		b, err = s.heap.PollPager(s.ctx, s.ns, old.Token, client.PagerPoll{})
		s.ok(err)
		return len(b.Calls) > 0
	})
	gate := make(chan struct{})
	next := s.standby(client.PagerConfig{Write: gated(gate, accept)})
	s.ok(s.heap.ReleaseLock(s.ctx, old.Name, old.Token))
	<-next.active
	s.fails(s.heap.AnswerPager(s.ctx, s.ns, old.Token, b.Calls[0].Handle, list("late"), nil), message.Fenced)
	close(gate)
	s.ok(<-written)
	_, err = s.heap.PushDocument(s.ctx, s.name("a"), old.Token, list("late"))
	s.fails(err, message.Fenced)
	if s.expect("a", "y"); s.called(client.PagerPut)[0].ID != b.Calls[0].ID {
		s.Error("the successor got the call under another ID")
	}
}

// writers are all ways to change the document a.
func (s *scene) writers() []func(context.Context, *client.Heap) error {
	return []func(context.Context, *client.Heap) error{
		func(ctx context.Context, h *client.Heap) error {
			_, err := h.PutDocument(ctx, s.name("a"), list("put"), client.AnyVersion)
			return err
		},
		func(ctx context.Context, h *client.Heap) error {
			_, err := h.EditDocument(ctx, s.name("a"), fixture.Insertion("", "edit"), client.AnyVersion)
			return err
		},
		func(ctx context.Context, h *client.Heap) error {
			return h.DropDocument(ctx, s.name("a"), client.AnyVersion)
		},
	}
}

func testTransactions(s *scene) {
	p := s.serve(client.PagerConfig{Load: supply("x")})
	for _, overtaken := range []bool{false, true} { // the first read loads the document
		session, err := s.heap.Begin(s.ctx)
		s.ok(err)
		tx, _ := session.Tx(s.ctx)
		_, _, err = s.heap.Document(tx, s.name("a"))
		s.ok(err)
		want := message.Done
		if overtaken {
			s.push(p, "a", list("y"))
			want = message.Conflict
		}
		_, err = session.Commit(s.ctx)
		s.fails(err, want)
	}
	for _, write := range s.writers() {
		s.fails(s.heap.Atomically(s.ctx, func(tx *client.Tx) error { return write(tx, s.heap) }), message.Forbidden, "custom pager")
	}
	for _, kind := range []client.TxKind{client.TxPut, client.TxRemove} {
		_, _, err := s.heap.Transact(s.ctx, client.Transaction{Do: []client.TxChange{{Kind: kind, Table: s.ns, Key: "a", Data: []byte("[]")}}})
		s.fails(err, message.InvalidArgument, "namespace")
	}
	s.expect("a", "y")
}

// Clients that believe the namespace to have the default pager cannot bypass the custom one.
func testStaleClients(s *scene) {
	s.setPager("cluster", "")
	s.ok(s.add("a", "x"))
	var later []func()
	for i, write := range s.writers() {
		plain, keyed, atomic, open := s.cluster.Dial(0).Heap, s.cluster.Dial(0).Heap, s.cluster.Dial(0).Heap, s.cluster.Dial(0).Heap
		session, err := open.Begin(s.ctx)
		s.ok(err)
		tx, _ := session.Tx(s.ctx)
		s.ok(write(tx, open))
		later = append(later, func() {
			s.fails(write(s.ctx, plain), message.Rejected)
			s.fails(write(s.ctx, keyed.Idempotent(message.ClientID{2, byte(i)})), message.Rejected)
			s.fails(atomic.Atomically(s.ctx, func(tx *client.Tx) error { return write(tx, atomic) }), message.Forbidden, "custom pager")
			_, err := session.Commit(s.ctx)
			s.fails(err, message.Forbidden)
		})
	}
	s.setPager("custom", "")
	_, err := s.heap.MakeNamespace(s.ctx, s.ns, message.Pager{Kind: "mistyped"})
	s.fails(err, message.InvalidArgument)
	s.serve(client.PagerConfig{Write: func(context.Context, *client.PagerCall) (*client.Document, error) { return nil, client.Reject("no") }})
	for _, check := range later {
		check()
	}
	s.expect("a", "x")
}

func testRetries(s *scene) {
	var closed atomic.Bool
	p := s.serve(client.PagerConfig{Write: func(context.Context, *client.PagerCall) (*client.Document, error) {
		if closed.Load() {
			return nil, client.Reject("closed")
		}
		return nil, nil
	}})
	all := func(key byte, want message.Code) {
		for i, write := range s.writers() {
			s.fails(write(s.ctx, s.heap.Idempotent(message.ClientID{key, byte(i)})), want)
		}
	}
	all(3, message.Done)
	s.push(p, "a", list("later"))
	closed.Store(true)
	all(4, message.Rejected)
	s.ok(p.stop())
	all(3, message.Done)
	all(4, message.Rejected)
	s.expect("a", "later")
	s.expectCalls("read a, put a, edit a, delete a, put a, edit a, delete a")
}

func testPushesDuringWrites(s *scene) {
	var p atomic.Pointer[instance]
	p.Store(s.serve(client.PagerConfig{Write: func(ctx context.Context, c *client.PagerCall) (*client.Document, error) {
		pushed := map[string]*client.Document{"echo": c.Proposed, "other": list("pushed"), "restless": list(c.Handle)}[c.Document]
		_, err := p.Load().Push(ctx, c.Document, pushed)
		return nil, err
	}}))
	_, err := s.heap.PutDocument(s.ctx, s.name("echo"), list("x"), client.NoVersion)
	s.ok(err)
	s.ok(s.heap.DropDocument(s.ctx, s.name("echo"), client.AnyVersion))
	s.ok(s.add("other", "x"))
	s.expect("other", "x pushed")
	s.expectCalls("read echo, put echo, delete echo, read other, edit other, edit other")
	if calls := s.called(client.PagerEdit); calls[0].ID != calls[1].ID || calls[0].Handle == calls[1].Handle {
		s.Errorf("a repeated call must keep its ID and get a new handle: %+v, %+v", calls[0], calls[1])
	}
	s.fails(s.add("restless", "x"), message.Unavailable, "kept changing")
}

func testMoves(s *scene) {
	p := s.serve(client.PagerConfig{})
	v, want := s.watch(s.heap, "a"), "x"
	v.expect("gone", "gone")
	slots := make([]int, testcluster.Must[*message.Directory](s)(s.heap.Decided(s.ctx)).Table(s.ns).SlotCount())
	for i := range slots {
		slots[i] = i
	}
	for to := message.CompanyID(1); to <= 3; to++ {
		s.ok(s.cluster.Heap().MoveSlots(s.ctx, s.ns, slots, to))
		s.push(p, "a", list(to.String()))
		s.ok(s.add("a", "x"))
		s.fails(s.heap.DropDocument(s.ctx, s.name("a"), 1), message.Conflict)
		want = "x " + to.String()
		s.expect("a", want)
	}
	for _, state := v.next(); state != want; _, state = v.next() {
	}
}

// The two documents of these calls do not fit into one message.
func testLargeDocuments(s *scene) {
	big := strings.Repeat("x", 970_000)
	s.serve(client.PagerConfig{Load: supply(big), Write: func(_ context.Context, c *client.PagerCall) (*client.Document, error) {
		if fixture.Texts(c.Cached) != big || len(c.Changes()) != 1 {
			return nil, client.Reject("the call is incomplete")
		}
		return c.Proposed, nil
	}})
	s.ok(wait.Each([]string{"a", "b", "c"}, func(id string) error { return s.add(id, "y") }))
	s.expect("b", "y "+big)
	s.fails(s.add("a", big), message.InvalidArgument)
}

func testConcurrentWriters(s *scene) {
	s.serve(client.PagerConfig{Write: func(_ context.Context, c *client.PagerCall) (*client.Document, error) {
		if len(c.Proposed.Entries) > 20 {
			return nil, client.Reject("sold out")
		}
		return nil, nil
	}})
	var sold atomic.Int64
	s.ok(wait.Each(make([]int, 200), func(int) error {
		err := s.add("seats", "x")
		if err == nil {
			sold.Add(1)
		} else if message.CodeOf(err) != message.Rejected {
			return err
		}
		return nil
	}))
	if s.expect("seats", strings.TrimSpace(strings.Repeat("x ", 20))); sold.Load() != 20 || len(s.called(client.PagerEdit)) != 200 {
		s.Errorf("%d seats were sold in %d calls", sold.Load(), len(s.called(client.PagerEdit)))
	}
}

func testSwitchingPagers(s *scene) {
	other := s.cluster.Dial(0).Heap
	v := s.watch(s.heap, "a")
	v.expect("gone", "gone (stale)")
	s.setPager("cluster", "")
	v.expect("gone", "gone")
	s.ok(s.writers()[0](s.ctx, other))
	v.expectFresh("put")
	s.fails(s.heap.NewPager(s.ns, client.PagerConfig{}).Serve(s.ctx), message.Missing, "`ns add switch custom`")

	s.setPager("custom", "")
	p := s.serve(client.PagerConfig{Load: supply("paged")})
	v.expectFresh("paged")
	s.setPager("readonly", "")
	if _, err := p.Push(s.ctx, "a", list("late")); err == nil {
		s.Error("the former pager changed a read-only namespace")
	}
	s.setPager("custom", "")
	s.ok(s.heap.DropNamespace(s.ctx, s.ns))
	v.expectFresh("gone")
}

func testReceipts(s *scene) {
	s.serve(client.PagerConfig{Load: supply("x")})
	ctx, receipts := client.WithReceipts(s.ctx)
	if s.ok(s.writers()[1](ctx, s.heap)); len(receipts.Leaves()) != 1 {
		s.Fatalf("the edit has the receipts %v", receipts.Leaves())
	}
	_, err := s.heap.Receipt(s.ctx, receipts.Leaves()[0])
	s.ok(err)
}

func testFaultyHandlers(s *scene) {
	s.serve(client.PagerConfig{Write: func(_ context.Context, c *client.PagerCall) (*client.Document, error) {
		switch c.Document {
		case "panic":
			panic("injected")
		case "id":
			return &client.Document{ID: "other"}, nil
		case "body":
			return &client.Document{Entries: []client.DocumentEntry{{Body: []byte("[")}}}, nil
		case "long":
			return nil, errors.New(strings.Repeat("€", 1<<20))
		}
		return nil, client.ErrNoDocument
	}})
	for id, want := range map[string]string{"panic": "panicked", "id": "_id", "body": "not a JSON object", "long": "€…", "remove": "cannot remove"} {
		s.fails(s.add(id, "x"), message.PagerUnavailable, want)
		s.fails(s.read(id), message.Missing)
	}
}

func TestManyWatchedDocuments(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		s := newScene(t, testcluster.New(t, 1), "many")
		s.serve(client.PagerConfig{Load: supply("x")})
		seen := make([]client.Seen, 2500) // more than two messages can list
		for i := range seen {
			seen[i] = client.Seen{Name: s.name(fmt.Sprint(i)), Sync: true}
		}
		left, done := len(seen), errors.New("done")
		if err := s.heap.WatchDocuments(s.ctx, seen, func(e client.DocumentEvent) error {
			switch {
			case e.Kind == client.DocumentState:
				return nil
			case e.Kind != client.DocumentWhole || !e.Fresh:
				return fmt.Errorf("unexpected event %+v", e)
			}
			if left--; left == 0 {
				return done
			}
			return nil
		}); err != done {
			t.Fatal(err)
		}
		s.until("all unwatch calls", func() bool { return len(s.called(client.PagerUnwatch)) >= len(seen) })
	})
}

func TestFullHeap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, _ := testcluster.NewSmallLive(t)
		s, big := newScene(t, c, "full"), strings.Repeat("x", 200_000)
		p := s.serve(client.PagerConfig{Load: supply(big)})
		s.expect("a", big)
		_, _ = fixture.AllocateAll(s.ctx, s.heap) // the checks below show that it has filled the heap
		s.fails(s.add("a", big), message.OutOfMemory, "accepted the write")
		s.fails(s.read("b"), message.OutOfMemory)
		_, err := p.Push(s.ctx, "b", list(big))
		s.fails(err, message.OutOfMemory)
		s.expect("a", big)
		s.ok(s.heap.DropDocument(s.ctx, s.name("a"), client.AnyVersion))
		s.push(p, "b", list("small"))
	})
}
