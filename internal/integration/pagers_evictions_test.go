package integration_test

import (
	"context"
	"strings"
	"sync/atomic"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// The source changes after Load has read it, and before Load has answered.
func testEvictionDuringLoad(s *scene) {
	var p atomic.Pointer[instance]
	p.Store(s.serve(client.PagerConfig{Load: func(ctx context.Context, c *client.PagerCall) (*client.Document, error) {
		if len(s.called(client.PagerRead)) > 1 {
			return list("new"), nil
		}
		_, err := p.Load().Push(ctx, c.Document, nil)
		return list("old"), err
	}}))
	s.expect("a", "new")
}

// The pager saves a write in its own store, which has no IDs, and invalidates the cache.
func testEvictionDuringWrite(s *scene) {
	var p atomic.Pointer[instance]
	var saved atomic.Pointer[client.Document]
	saved.Store(list("x"))
	p.Store(s.serve(client.PagerConfig{
		Load: func(context.Context, *client.PagerCall) (*client.Document, error) { return saved.Load(), nil },
		Write: func(ctx context.Context, c *client.PagerCall) (*client.Document, error) {
			saved.Store(list(strings.Fields(fixture.Texts(c.Proposed))...))
			_, err := p.Load().Push(ctx, c.Document, nil)
			return nil, err
		}}))
	for range 2 {
		_, err := s.heap.EditDocument(s.ctx, s.name("a"), fixture.Insertion("e", "n"), client.AnyVersion)
		s.ok(err)
	}
	s.expect("a", "n x")
	s.expectCalls("read a, edit a, read a")
}

func testRecreatedNamespace(s *scene) {
	held, err := s.heap.AcquireLock(s.ctx, message.PagerLock(s.ns), client.LockOptions{TTL: client.MaxLockTTL})
	s.ok(err)
	stale := s.cluster.Dial(0)
	s.ok(s.heap.DropNamespace(s.ctx, s.ns))
	s.setPager("custom", "")
	_, err = s.heap.PushDocument(s.ctx, s.name("a"), held.Token, list("x"))
	s.ok(err)
	_, err = stale.PushDocument(s.ctx, s.name("a"), held.Token, nil)
	s.ok(err)
	if rows, _, err := s.heap.Documents(s.ctx, s.ns, "", 1); err != nil || len(rows) > 0 {
		s.Errorf("after the eviction, the cache has %v, %v", rows, err)
	}
}
