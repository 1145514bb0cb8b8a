package node

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"dmalloc/message"
)

// writeBackTimeout limits the search for a replica that has the value which a read-only client wants written back.
const writeBackTimeout = time.Second

// handleReadOnly is Handle for a client with the role read-only. The transport has already refused the requests that need another
// role (message.Message.Needs). But some reads have steps that write: a register read writes the newest value back (REGPUT), and a
// read-only transaction is logged. A client could forge those steps to change data, so they are served in a restricted way.
func (n *Node) handleReadOnly(m *message.Message, reply func(*message.Message)) {
	switch {
	case !n.open.Load():
		n.Handle(m, reply) // which refuses it
	case m.Op == message.REGPUT:
		n.runSlow(m, reply, writeBackTimeout, func(ctx context.Context) (*message.Message, error) {
			return n.writeBack(ctx, m)
		})
	case m.Op.Logged():
		n.confine(m, reply)
	default:
		n.Handle(m, reply)
	}
}

// confine serves a logged request of a read-only client under aliases of its client and transaction IDs. The client can
// then end only transactions that read-only clients have begun, which change nothing, and it cannot occupy the request
// numbers of a writer. Leaders finish the abandoned transactions of writers by themselves.
func (n *Node) confine(m *message.Message, reply func(*message.Message)) {
	d := n.directory.Load()
	unknown := func(b message.Block) bool { return d.Company(b.Company) == nil }
	// In a PREPARE, Value is the transaction's home: the company that coordinates it.
	unknownHome := m.Op == message.PREPARE && m.Value >= uint64(len(d.Companies))
	if unknownHome || slices.ContainsFunc(m.Blocks, unknown) { // such a transaction could never be resolved
		reply(m.Answer(message.Unavailable, fmt.Sprintf("node %s does not know a company of the transaction; nothing was changed", n.cfg.ID)))
		return
	}

	// Serve a copy with the aliases, and restore the client's own IDs in the reply.
	own := *m
	own.Client = alias(m.Client)
	own.Txn.Client = alias(m.Txn.Client)
	client := m.Client
	txn := m.Txn
	aliased := own.Txn
	n.Handle(&own, func(a *message.Message) {
		back := *a
		back.Client = client
		if back.Txn == aliased {
			back.Txn = txn
		}
		reply(&back)
	})
}

// alias returns the ID under which a read-only client's requests are served. It is a one-way function, so a client cannot choose
// an ID whose alias is the ID of another client. The zero ID, which means none, stays zero.
func alias(id message.ClientID) message.ClientID {
	if id == (message.ClientID{}) {
		return id
	}
	sum := sha256.Sum256(append([]byte("read-only "), id[:]...))
	return message.ClientID(sum[:len(id)])
}

// writeBack serves the REGPUT of a read-only client. It ignores the client's value, which may be forged. Instead it asks the
// register's replicas, and stores the first value whose tag (the version of a register's value) is at least as new as the client's.
func (n *Node) writeBack(ctx context.Context, m *message.Message) (*message.Message, error) {
	replicas := n.registers.Nodes(m.Register())
	replies := make(chan *message.Message, len(replicas))
	for _, id := range replicas {
		get := message.New(message.REGGET)
		get.SetRegister(m.Register())
		get.Target = id
		get.Final = id
		cancel := host{n}.send(id, get, func(a *message.Message, _ error) { replies <- a })
		defer cancel()
	}

	// Take the replies as they arrive. a is nil if a replica could not be reached.
	for range replicas {
		select {
		case a := <-replies:
			if a != nil && a.Status == message.Done && a.Tag().Compare(m.Tag()) >= 0 {
				// Send the write to this node again, now with a trusted value and with the node itself as its sender.
				put := *m
				put.Data = a.Data
				put.Source = n.cfg.ID
				put.SetTag(a.Tag())
				return n.askOnce(ctx, n.cfg.ID, &put)
			}
		case <-ctx.Done(): // the remaining iterations do not block either
		}
	}
	return nil, message.Errorf(message.Conflict, "no reachable replica of %s has the value to write back; nothing was changed; read it again", m.Register())
}
