package node

import (
	"context"
	"fmt"
	"time"

	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

// nameTime is how long the directory may take to take a name away, or to give it back.
const nameTime = 2 * time.Second

// free frees an allocation. If it has a name, the company's leader takes that away first: the address may be given to
// somebody else at once, and the name would then stand for that.
func free(n *Node, m *message.Message, reply func(*message.Message)) {
	r := n.host.Replica(m.Company)
	if r != nil && r.Leads() && m.Epoch > n.directory.Load().Epoch { // the client knows more, perhaps of a name that it has just given
		if n.spawn(func() { // ends with the directory's answer, or after nameTime: without one the heap goes on
			ctx, cancel := context.WithTimeout(n.ctx, nameTime)
			defer cancel()
			if d, err := n.heap.Decided(ctx); err == nil {
				n.learn(d)
			}
			freeKnown(n, r, m, reply)
		}) {
			return
		}
	}
	freeKnown(n, r, m, reply)
}

// freeKnown is free by the directory that this node knows.
func freeKnown(n *Node, r *owner.Replica, m *message.Message, reply func(*message.Message)) {
	if d := n.directory.Load(); len(d.Names) > 0 && r != nil && r.Leads() {
		if name := d.NameOf(m.Address); name != "" {
			n.freeNamed(message.Name{Name: name, Address: m.Address}, m, reply)
			return
		}
	}
	logged(n, m, reply)
}

func (n *Node) freeNamed(name message.Name, m *message.Message, reply func(*message.Message)) {
	started := n.spawn(func() { // ends with the directory's answer, or after nameTime
		if err := n.setName(name, true); err != nil && message.CodeOf(err) != message.NotAllocated {
			reply(m.Answer(message.Unavailable, fmt.Sprintf("the name %s cannot be taken away now (%v), so %s was not freed", name.Name, err, name.Address)))
			return
		}
		logged(n, m, func(a *message.Message) {
			kept := a.Status == message.Leased || a.Status == message.InUse || a.Status == message.Busy || a.Status == message.NotLeader // it was certainly not freed
			if !kept || !n.spawn(func() {                                                                                                // ends likewise
				_ = n.setName(name, false) // the allocation can do without
				reply(a)
			}) {
				reply(a)
			}
		})
	})
	if !started {
		reply(m.Answer(message.Unavailable, "the node is stopping; nothing was done"))
	}
}

func (n *Node) setName(name message.Name, away bool) error {
	ctx, cancel := context.WithTimeout(n.ctx, nameTime)
	defer cancel()
	return n.heap.SetName(ctx, name, away)
}
