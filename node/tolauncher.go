package node

import (
	"context"
	"fmt"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// orderTime is how long the launcher may take for an order that this node passes on.
const orderTime = 2 * time.Minute

// SetLauncher says how this node reaches the launcher that started it; nil if none did. Its own orders then go through
// other nodes. Call it once, after Start.
func (n *Node) SetLauncher(w client.Way) {
	if w != nil {
		n.control.SetPipe(w)
	}
	n.control.SetNodes(n.heap)
}

// toLauncher passes on what only the program that started the processes can do. Without a way of its own this node says
// so, and whoever asks goes on to the next node: if nodes asked each other, an order could go in circles.
func toLauncher(n *Node, m *message.Message, reply func(*message.Message)) {
	started := n.spawn(func() { // ends with the order, or with the node
		ctx, cancel := context.WithTimeout(n.ctx, orderTime)
		defer cancel()
		a, err := n.control.Pass(ctx, m)
		if err != nil {
			a = m.Fail(err)
		}
		reply(a)
	})
	if !started {
		reply(m.Answer(message.Unavailable, fmt.Sprintf("node %s is shutting down; try another node", n.cfg.ID)))
	}
}
