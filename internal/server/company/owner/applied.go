package owner

import (
	"fmt"
	"sync"
	"sync/atomic"

	"dmalloc/message"
)

// applyWaiters holds the APPLIED queries that wait for this replica to apply an entry. With such a query, a leader asks a
// follower to reply once it has reached an index. A leader sends them for `--acks all` (acks.go), and before it transfers its
// leadership (handover.go). Each node has at most one pending query, and a newer one replaces it.
type applyWaiters struct {
	minIndex atomic.Uint64 // the lowest Raft index that a query waits for; 0 if there is none

	mu     sync.Mutex // guards the fields below
	byNode map[message.NodeID]applyWaiter
	closed bool
}

// applyWaiter is an APPLIED query that waits for the entry with the given Raft index.
type applyWaiter struct {
	index uint64
	m     *message.Message
	reply func(*message.Message)
}

// Applied replies to an APPLIED query once this replica has applied the entry with the global index m.Index. It does not block.
func (r *Replica) Applied(m *message.Message, reply func(*message.Message)) {
	if wantedReplica := m.Value; wantedReplica != r.Replica {
		text := fmt.Sprintf("node %s has replica %d of company %s, not %d", r.host.cfg.Node, r.Replica, r.ID, wantedReplica)
		reply(m.Answer(message.Stale, text))
		return
	}
	if r.machine.withdrawn() { // it has lost even the entries that it had applied
		reply(m.Answer(message.Unavailable, r.machine.withdrawnText()))
		return
	}
	if m.Text != "" { // the query comes from HandOver, and names the cause of the transfer
		r.observed.ExpectTransfer(m.Text) // so that the election history can show that cause
	}

	c := r.machine
	query := applyWaiter{raftIndex(r.Generation, m.Index), m, reply}
	if c.applied.Load() >= query.index {
		c.replyApplied(query)
		return
	}

	previous, replaced, closed := c.applyWaiters.add(query)
	switch {
	case closed:
		reply(m.Answer(message.Unavailable, "the node is stopping"))
	case replaced:
		c.replyApplied(previous) // an early reply is harmless, because it carries the actual applied index
	}
	if c.applied.Load() >= query.index { // the entry was applied while the query was being registered
		c.notifyApplied()
	}
}

// add registers a query, unless x is closed. If the query replaces an earlier one from the same node, add returns that one.
func (x *applyWaiters) add(q applyWaiter) (previous applyWaiter, replaced, closed bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	previous, replaced = x.byNode[q.m.Source]
	if x.closed {
		return previous, replaced, true
	}

	if x.byNode == nil {
		x.byNode = map[message.NodeID]applyWaiter{}
	}
	x.byNode[q.m.Source] = q
	x.updateMinIndex()
	return previous, replaced, false
}

// updateMinIndex recomputes minIndex. x.mu is held.
func (x *applyWaiters) updateMinIndex() {
	next := uint64(0)
	for _, a := range x.byNode {
		if next == 0 || a.index < next {
			next = a.index
		}
	}
	x.minIndex.Store(next)
}

// replyApplied replies to a query with the current applied index.
func (c *machine) replyApplied(q applyWaiter) {
	a := q.m.Answer(message.Done, "")
	a.Index = globalIndex(c.generation, c.applied.Load())
	q.reply(a)
}

// notifyApplied replies to the queries whose entries have been applied. The machine calls it whenever its applied index advances.
func (c *machine) notifyApplied() {
	x := &c.applyWaiters
	applied := c.applied.Load()
	if next := x.minIndex.Load(); next == 0 || applied < next {
		return
	}

	x.mu.Lock()
	var done []applyWaiter
	for from, q := range x.byNode {
		if q.index <= applied {
			done = append(done, q)
			delete(x.byNode, from)
		}
	}
	x.updateMinIndex()
	x.mu.Unlock()

	for _, q := range done {
		c.replyApplied(q)
	}
}

// close fails the pending queries, and every later one that would have to wait.
func (x *applyWaiters) close() {
	x.mu.Lock()
	open := x.byNode
	x.byNode = nil
	x.closed = true
	x.minIndex.Store(0)
	x.mu.Unlock()

	for _, q := range open {
		q.reply(q.m.Answer(message.Unavailable, "the node is stopping"))
	}
}
