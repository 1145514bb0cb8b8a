package integration_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"dmalloc/client"
	"dmalloc/client/documents"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
	"dmalloc/node"
)

// The broker moves, the pager is replaced and a node stops while clients write. Every write reaches the pager under one ID, and
// the document exactly once.
func TestWritesThroughFailovers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Companies(2))
		s := newScene(t, c, "busy")
		// A put appends, so the document shows one that was applied twice.
		cfg := client.PagerConfig{Write: func(_ context.Context, call *client.PagerCall) (*client.Document, error) {
			return &client.Document{Entries: slices.Concat(call.Cached.Entries, list(fixture.Texts(call.Proposed)).Entries)}, nil
		}}
		p := s.serve(cfg)
		s.push(p, "a", list())
		v := s.watch(s.heap, "a")

		const perPhase, phases = 40, 4
		var next, written atomic.Int64
		permits := make(chan struct{}, perPhase*phases)
		var writers sync.WaitGroup
		finish := sync.OnceFunc(func() {
			close(permits)
			writers.Wait()
		})
		defer finish()
		for range 4 {
			writers.Go(func() {
				for range permits {
					key, d := newClientID(), list(fmt.Sprint(next.Add(1)))
					for s.ctx.Err() == nil {
						_, err := s.heap.Idempotent(key).PutDocument(s.ctx, s.name("a"), d, client.AnyVersion)
						if isFinal(err) {
							if written.Add(1); err != nil {
								t.Error(err)
							}
							break
						}
						t.Log(err)
					}
				}
			})
		}
		for phase := range phases {
			for range perPhase {
				permits <- struct{}{}
			}
			s.until("some writes", func() bool { return written.Load() > int64(phase*perPhase+2) })
			switch phase {
			default:
				s.until("another broker", func() bool { return s.heap.Lead(s.ctx, message.LockCompany, message.NodeID(phase+1)) == nil })
			case phases - 2:
				s.standby(cfg)
				s.ok(p.stop())
			case phases - 1: // the node stays down, because a test cluster does not tell clients the port of a restarted one
				s.stopBroker()
			}
		}
		finish()

		d, _, err := s.heap.Document(s.ctx, s.name("a"))
		s.ok(err)
		texts := slices.Sorted(strings.FieldsSeq(fixture.Texts(d)))
		if len(texts) != perPhase*phases || len(slices.Compact(texts)) != perPhase*phases {
			t.Errorf("%d writes left %s", perPhase*phases, fixture.Texts(d))
		}
		ids := map[string]bool{}
		for _, call := range s.called(client.PagerPut) {
			ids[call.ID] = true
		}
		if len(ids) != perPhase*phases {
			t.Errorf("%d writes had %d IDs", perPhase*phases, len(ids))
		}
		for _, state := v.next(); state != fixture.Texts(d); _, state = v.next() {
		}
	})
}

// A broker dies after it has stored writes, and before it has replied. Its successor knows nothing of them (PAGERS4).
func TestRepliesLostWithTheBroker(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		s := newScene(t, c, "lost")
		p := s.serve(client.PagerConfig{})
		body := testcluster.Must[[]byte](t)(paging.Supply(list("first")))
		edit := document.AppendEdit(nil, &document.Edit{ID: "e", Of: "a", Changes: []document.Change{{Kind: document.Insert, Entry: fixture.EntryWithSig("x", "edit")}}})
		requests := []paging.Request{
			{Kind: paging.Put, IfVersion: client.ExistingVersion, Body: body}, // refused now, and possible later
			{Kind: paging.Put, IfVersion: client.NoVersion, Body: body},       // the reverse
			{Kind: paging.Edit, IfVersion: client.AnyVersion, Body: edit},
			{Kind: paging.Put, IfVersion: client.AnyVersion, Body: body},
			{Kind: paging.Delete, IfVersion: client.AnyVersion},
		}
		var first []paging.Reply
		for i := range requests {
			q := &requests[i]
			q.Namespace, q.Document, q.ID = s.ns, "a", newClientID()
			if first = append(first, s.send(message.PagerWrite, *q)); (first[i].Code == message.Done) != (i > 0) {
				t.Fatalf("request %d: %+v", i, first[i])
			}
		}
		later := s.push(p, "a", list("later"))
		s.stopBroker()
		for i, q := range requests {
			if r := s.send(message.PagerWrite, q); r.Code != first[i].Code || r.Code == message.Done && r.Rev != first[i].Rev {
				t.Errorf("request %d first had the outcome %+v, and now %+v", i, first[i], r)
			}
		}
		if s.expect("a", "later") != later.Rev {
			t.Error("the repeated requests changed the version")
		}
	})
}

// A refused write becomes possible before it is retried. A pager with a store of its own would apply it (PAGERS5).
func TestRefusedWritesNeverReachThePager(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := newScene(t, testcluster.New(t, 3), "refused")
		p := s.serve(client.PagerConfig{})
		q := paging.Request{Namespace: s.ns, Document: "a", ID: newClientID(), First: true, Kind: paging.Delete, IfVersion: client.AnyVersion}
		first := s.send(message.PagerWrite, q)
		s.fails(first.Err(), message.Missing)
		s.push(p, "a", list("later"))
		s.fails(new(s.send(message.PagerWrite, q)).Err(), message.Missing, first.Text)
		s.stopBroker()
		q.First = false
		s.fails(new(s.send(message.PagerWrite, q)).Err(), message.Missing, first.Text)
		if s.expect("a", "later"); len(s.called(client.PagerDelete)) > 0 {
			t.Error(s.history())
		}
	})
}

// A deposed broker refuses a write while its successor presents that write to the pager.
func TestWriteRefusedDuringItsCall(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s, id := newScene(t, testcluster.New(t, 1), "overlap"), newClientID()
		p := s.serve(client.PagerConfig{Write: func(ctx context.Context, _ *client.PagerCall) (*client.Document, error) {
			d := testcluster.Must[*message.Directory](t)(s.heap.Decided(ctx))
			deposed, err := documents.OpenCached(s.heap.Idempotent(id).Store, d, s.ns, "a")
			if err == nil {
				_, err = deposed.RecordRefusal(ctx, paging.Refusal{Code: message.Missing, Text: "no such document; nothing was changed"})
			}
			if err == nil {
				_, _, err = deposed.Abandon(ctx)
			}
			return nil, err
		}})
		s.push(p, "a", list("later"))
		r := s.send(message.PagerWrite, paging.Request{Namespace: s.ns, Document: "a", ID: id, Kind: paging.Delete, IfVersion: client.AnyVersion})
		s.fails(r.Err(), message.Missing, "accepted the write", "no such document")
		if s.expect("a", "later"); strings.Contains(r.Text, "nothing was changed") {
			t.Error(r.Text)
		}
	})
}

// One watcher disappears with the broker, and one stays.
func TestWatchesThroughFailover(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		s := newScene(t, c, "watched")
		var text atomic.Pointer[string]
		text.Store(new("before"))
		s.serve(client.PagerConfig{Load: func(context.Context, *client.PagerCall) (*client.Document, error) { return list(*text.Load()), nil }})
		stays := s.watch(s.heap, "stays")
		stays.expectFresh("before")
		s.until("the watch call", func() bool {
			return s.send(message.PagerWatch, paging.Request{Namespace: s.ns, Session: 1, Seq: 1, Add: []string{"leaves"}}).Fresh["leaves"]
		})
		text.Store(new("after"))
		s.stopBroker()
		stays.expectFresh("after")
		s.until("the unwatch call", func() bool { return len(s.called(client.PagerUnwatch)) > 0 })
		s.ok(s.add("stays", "x")) // it would follow an unwatch call
		if history := s.history(); strings.Contains(history, "unwatch stays") {
			t.Error(history)
		}
	})
}

// send gives a request to whichever node is the broker, without the client's deduplication.
func (s *scene) send(step uint64, q paging.Request) (r paging.Reply) {
	s.until("the outcome", func() bool {
		for _, n := range s.cluster.Nodes {
			r = paging.Reply{}
			if n != nil && paging.Decode(ask(n, step, paging.Encode(&q)).Data, &r) == nil && !r.Pending && isFinal(r.Err()) {
				return true
			}
		}
		return false
	})
	return r
}

func ask(n *node.Node, step uint64, data []byte) *message.Message {
	m, replies := message.New(message.PAGER), make(chan *message.Message, 1)
	m.Company, m.Value, m.Data = message.LockCompany, step, data
	n.Handle(m, func(a *message.Message) { replies <- a })
	return <-replies
}

func (s *scene) stopBroker() {
	s.until("a broker", func() bool {
		for _, n := range s.cluster.Nodes {
			if a := ask(n, message.PagerLocate, nil); a.Status == message.Done {
				s.cluster.Stop(message.NodeID(a.Value))
				return true
			}
		}
		return false
	})
}
