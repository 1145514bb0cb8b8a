package owner

import (
	"fmt"
	"sync"
	"sync/atomic"

	"dmalloc/message"
)

// arrivals are the questions of leaders whether this owner has applied an entry: APPLIED. They are answered when it has. Each
// node has one question open; a newer one takes its place.
type applyWaiters struct {
	minIndex atomic.Uint64 // the least index that somebody waits for, as Raft has it; 0: nobody does

	mu     sync.Mutex // guards what follows
	byNode map[message.NodeID]applyWaiter
	closed bool
}

type applyWaiter struct {
	index uint64
	m     *message.Message
	reply func(*message.Message)
}

// Applied answers an APPLIED once this replica has applied the entry that it names. It does not wait.
func (r *Replica) Applied(m *message.Message, reply func(*message.Message)) {
	if m.Value != r.Replica {
		reply(m.Answer(message.Stale, fmt.Sprintf("node %s has replica %d of company %s, not %d", r.host.cfg.Node, r.Replica, r.ID, m.Value)))
		return
	}
	c, index := r.machine, raftIndex(r.Generation, m.Index)
	x := &c.applyWaiters
	if c.applied.Load() < index {
		x.mu.Lock()
		previous, replaced := x.byNode[m.Source]
		closed := x.closed
		if !closed {
			if x.byNode == nil {
				x.byNode = map[message.NodeID]applyWaiter{}
			}
			x.byNode[m.Source] = applyWaiter{index, m, reply}
			x.updateMinIndex()
		}
		x.mu.Unlock()
		switch {
		case closed:
			reply(m.Answer(message.Unavailable, "the node is stopping"))
		case replaced:
			c.replyApplied(previous)
		}
		if c.applied.Load() >= index { // meanwhile
			c.notifyApplied()
		}
		return
	}
	c.replyApplied(applyWaiter{index, m, reply})
}

// least notes the least index that is waited for. x.mu is held.
func (x *applyWaiters) updateMinIndex() {
	next := uint64(0)
	for _, a := range x.byNode {
		if next == 0 || a.index < next {
			next = a.index
		}
	}
	x.minIndex.Store(next)
}

// tell answers with the last entry that is applied.
func (c *machine) replyApplied(q applyWaiter) {
	a := q.m.Answer(message.Done, "")
	a.Index = globalIndex(c.generation, c.applied.Load())
	q.reply(a)
}

// arrived answers the questions whose entries are applied.
func (c *machine) notifyApplied() {
	x, applied := &c.applyWaiters, c.applied.Load()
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

// leave answers all questions that are open, and none after them.
func (x *applyWaiters) close() {
	x.mu.Lock()
	open := x.byNode
	x.byNode, x.closed = nil, true
	x.minIndex.Store(0)
	x.mu.Unlock()
	for _, q := range open {
		q.reply(q.m.Answer(message.Unavailable, "the node is stopping"))
	}
}
