package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// This file widens races between operations that consist of several messages. slowed does so at random. interrupt does so on
// purpose: it holds one operation at a chosen message while other requests run. maySnapshot and moveBack use it on a snapshot and
// on a move of slots.

// longestPause is how long a slow client may take over one message.
const longestPause = 40 * time.Millisecond

// slowed makes a client pause at some of its messages. Its requests of several steps then last long enough for other requests,
// snapshots and restores to come between the steps.
func slowed(h *client.Heap, longest time.Duration) *client.Heap {
	// The client calls its trace function synchronously, so sleeping there delays the message.
	h.SetTrace(func(e client.Event) {
		if e.Message != nil && rand.IntN(2) == 0 {
			time.Sleep(rand.N(longest))
		}
	})
	return h
}

// interrupt runs steps in the middle of another operation. It calls request, which must use the client s.producer, pauses that
// client before its first message with the given op, and runs steps there. If there is no such message, it runs steps
// afterwards. It reports whether it has paused the request.
func (s *scenario) interrupt(op message.Op, steps, request func()) (stopped bool) {
	// first works like a sync.Once: the first caller receives true, and the others block until it closes the channel. Goroutines
	// that wait for a channel let the virtual time of tests advance, which those that wait for a sync.Once do not.
	first := make(chan bool, 1)
	first <- true

	// runSteps runs steps, on its first call only. within says whether the request is paused at that moment.
	runSteps := func(within bool) {
		if <-first {
			defer close(first)
			time.Sleep(time.Millisecond) // so that the request's parallel messages also reach the trace function, and block above
			s.producer.SetTrace(nil)
			stopped = within
			steps()
		}
	}

	s.producer.SetTrace(func(e client.Event) {
		if e.Message != nil && e.Message.Op == op {
			runSteps(true)
		}
	})
	request()
	runSteps(false) // does nothing if the trace function has already run them
	return stopped
}

// maySnapshot runs steps. Now and then it runs them while a snapshot is being taken, just before the companies are frozen. It
// then calls check with that snapshot, which must contain their effects.
func (s *scenario) maySnapshot(steps func(), check func(*client.Past)) {
	if !s.claimSnapshot() {
		steps()
		return
	}

	ctx, cancel := context.WithTimeout(s.serving, s.cfg.Timeout)
	defer cancel()
	var id string
	takeSnapshot := func() {
		x, _ := s.producer.Snap(ctx, s.object) // after a failure, the ID is empty and nothing is checked
		id = x.ID
	}
	stopped := s.interrupt(message.SNAP, steps, takeSnapshot)
	if id == "" {
		return
	}

	if p, err := s.producer.Past(ctx, id); err == nil && stopped {
		check(p)
	}
	s.discard("/v1/snapshots/%s", id) // removes the snapshot
}

// claimSnapshot reports whether the scenario may take a snapshot now. A workload leaves three times Config.Timeout between two.
func (s *scenario) claimSnapshot() bool {
	earliest := s.nextSnapshot.Load()
	if int64(s.Now()) < earliest {
		return false
	}
	return s.nextSnapshot.CompareAndSwap(earliest, int64(s.Now()+3*s.cfg.Timeout))
}

// recall writes under a lease, so that the bytes may be only in the holder's cache. A snapshot must still contain them, and so
// must the data that another client's transaction checks.
func (m *model) recall() {
	write := func() {
		// A cell's memory is a word and size more bytes. This one is the half of the model's memory before the page boundary.
		c := &cell{words: []message.Addr{m.base}, size: regionSize/2 - 8}
		q := writeLeased(m.run, c, nil)
		m.ask(q.op.Do, q.name, q.op.Arg, reply{}, q.viaHTTP, q.viaGo) // sends it, and expects success
		copy(m.memory, c.bytes(q.op.Arg))                             // m.memory is the model's copy
	}
	checkSnapshot := func(p *client.Past) {
		b := make([]byte, regionSize)
		err := p.ReadAt(b, m.base)
		m.expect(err != nil || slices.Equal(b, m.memory), "a snapshot has %q instead of %q", b, m.memory)
	}
	m.maySnapshot(write, checkSnapshot)

	// Have another client check the memory. The removal has no effect, because a leased model creates no keys.
	m.next = m.heaps[0] // the client of the model's next request
	t := client.Transaction{
		If: []client.TxCheck{{Address: m.base, Data: slices.Clone(m.memory)}},
		Do: []client.TxChange{{Kind: client.TxRemove, Table: m.table, Key: m.anyKey()}},
	}
	m.transact(t, message.Done)
}

// moveBack moves the slots that one company has of the table to another company, and back. During the second move, the client
// m.slower changes a key. That client read the directory before the first move, so its routing is out of date.
func (m *model) moveBack() {
	ctx, cancel := context.WithTimeout(m.serving, m.cfg.Timeout)
	defer cancel()
	x := client.TxChange{Kind: client.TxIncrement, Table: m.table, Key: m.anyKey(), Delta: 1}
	home, _ := m.heaps[0].TablePlace(ctx, m.table, x.Key) // the company that stores the key
	d, err := m.slower.Decided(ctx)                       // this is the directory that m.slower keeps using
	if err != nil || d.Table(m.table) == nil || !m.running() {
		return
	}

	slots := d.Table(m.table).SlotsOf(home)
	other := 1 + home%message.CompanyID(len(d.Companies)-1) // the next company, skipping the directory
	_ = m.heaps[0].MoveSlots(ctx, m.table, slots, other)    // the answers must be the same if a move fails

	changeAndRead := func() {
		m.next = m.slower
		m.sendChange(x, client.AnyVersion)
		m.next = m.heaps[0]
		m.get(x.Key)
		m.verify()
	}
	moveHome := func() { _ = m.producer.MoveSlots(ctx, m.table, slots, home) }
	// Choose the message of the second move at which it is paused. Usually that is the one that commits a batch of moved keys.
	before := oneOf(m.rng, message.CHANGE, message.COMMITPREPARED, message.COMMITPREPARED, message.COMMITPREPARED)
	m.interrupt(before, changeAndRead, moveHome)
}
