package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// longestPause is how long a slow client may take over one message.
const longestPause = 40 * time.Millisecond

// slowed makes a client pause at some of its messages. Its requests of several steps then last long enough for other requests,
// snapshots and restores to come between the steps.
func slowed(h *client.Heap, longest time.Duration) *client.Heap {
	h.SetTrace(func(e client.Event) {
		if e.Message != nil && rand.IntN(2) == 0 {
			time.Sleep(rand.N(longest))
		}
	})
	return h
}

// interrupt stops a request of the producer before its first message of a kind, and runs steps there, or else afterwards. It reports
// whether it has stopped the request.
func (s *scenario) interrupt(op message.Op, steps, request func()) (stopped bool) {
	first := make(chan bool, 1) // unlike sync.Once, it lets virtual time pass while parallel messages wait
	first <- true
	run := func(within bool) {
		if <-first {
			defer close(first)
			time.Sleep(time.Millisecond) // so that those stop too
			s.producer.SetTrace(nil)
			stopped = within
			steps()
		}
	}
	s.producer.SetTrace(func(e client.Event) {
		if e.Message != nil && e.Message.Op == op {
			run(true)
		}
	})
	request()
	run(false)
	return stopped
}

// maySnapshot runs steps. Now and then it does so just before the instant of a snapshot, in which check must find their effects.
func (s *scenario) maySnapshot(steps func(), check func(*client.Past)) {
	if at := s.nextSnapshot.Load(); int64(s.Now()) < at || !s.nextSnapshot.CompareAndSwap(at, int64(s.Now()+3*s.cfg.Timeout)) {
		steps()
		return
	}
	ctx, cancel := context.WithTimeout(s.serving, s.cfg.Timeout)
	defer cancel()
	var id string
	if stopped := s.interrupt(message.SNAP, steps, func() { x, _ := s.producer.Snap(ctx, s.object); id = x.ID }); id != "" {
		if p, err := s.producer.Past(ctx, id); err == nil && stopped {
			check(p)
		}
		s.discard("/v1/snapshots/%s", id)
	}
}

// recall writes under a lease. A snapshot, or a transaction that only checks those bytes, must find what the holder has buffered.
func (m *model) recall() {
	m.maySnapshot(func() {
		c := &cell{words: []message.Addr{m.base}, size: regionSize/2 - 8}
		q := writeLeased(m.run, c, nil)
		m.ask(q.op.Do, q.name, q.op.Arg, reply{}, q.viaHTTP, q.viaGo)
		copy(m.memory, c.bytes(q.op.Arg))
	}, func(p *client.Past) {
		b := make([]byte, regionSize)
		m.expect(p.ReadAt(b, m.base) != nil || slices.Equal(b, m.memory), "a snapshot has %q instead of %q", b, m.memory)
	})
	m.next = m.heaps[0]
	m.transact(client.Transaction{If: []client.TxCheck{{Address: m.base, Data: slices.Clone(m.memory)}},
		Do: []client.TxChange{{Kind: client.TxRemove, Table: m.table, Key: m.anyKey()}}}, message.Done)
}

// moveBack moves a company's keys away and back. Amid the second move, a client that has missed the first one changes a key.
func (m *model) moveBack() {
	ctx, cancel := context.WithTimeout(m.serving, m.cfg.Timeout)
	defer cancel()
	x := client.TxChange{Kind: client.TxIncrement, Table: m.table, Key: m.anyKey(), Delta: 1}
	home, _ := m.heaps[0].TablePlace(ctx, m.table, x.Key)
	d, err := m.slower.Decided(ctx)
	if err != nil || d.Table(m.table) == nil || !m.running() {
		return
	}
	slots := d.Table(m.table).SlotsOf(home)
	_ = m.heaps[0].MoveSlots(ctx, m.table, slots, 1+home%message.CompanyID(len(d.Companies)-1)) // the answers are the same without moves
	m.interrupt(oneOf(m.dice, message.CHANGE, message.COMMITPREPARED, message.COMMITPREPARED, message.COMMITPREPARED), func() {
		m.next = m.slower
		m.sendChange(x, client.AnyVersion)
		m.next = m.heaps[0]
		m.get(x.Key)
		m.verify()
	}, func() { _ = m.producer.MoveSlots(ctx, m.table, slots, home) })
}
