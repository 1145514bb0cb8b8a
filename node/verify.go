package node

import (
	"context"
	"time"

	"dmalloc/message"
)

const (
	checksumTimeout = 30 * time.Second // that summing up may take: all bytes are read
	maxChecksumWait = 2 * time.Second  // that it may wait for an entry, at most
)

// spaceTimeout is how long it may take to look at a company's addresses.
const spaceTimeout = 2 * time.Second

// answerSpace says how full a company's addresses are.
func answerSpace(n *Node, m *message.Message, reply func(*message.Message)) {
	r := n.owners.Replica(m.Company)
	if r == nil {
		n.redirect(m, reply)
		return
	}
	n.query(m, reply, spaceTimeout, func(context.Context) (any, error) { return r.Space() })
}

// answerVerify sums up what this node's owner of a company holds.
func answerVerify(n *Node, m *message.Message, reply func(*message.Message)) {
	r := n.owners.Replica(m.Company)
	if r == nil {
		n.redirect(m, reply)
		return
	}
	from, level, maxWait := m.Index, m.Size, min(time.Duration(min(m.Value, 1<<20))*time.Millisecond, maxChecksumWait)
	n.query(m, reply, checksumTimeout, func(ctx context.Context) (any, error) { return r.Sums(ctx, from, level, maxWait) })
}
