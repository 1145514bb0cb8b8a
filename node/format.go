package node

import (
	"fmt"

	"dmalloc/message"
)

// logsMore is the format from which on the logs of companies have more than older programs know.
const logsMore = 5

// beyond says what clusters of older formats lack that a message asks for; "" if they have it.
func beyond(m *message.Message) string {
	switch m.Op {
	case message.MALLOC, message.RESERVE, message.COMMIT:
		if m.Length != 0 {
			return "allocations have no acks of their own"
		}
	case message.CHANGE, message.PLEDGE, message.FULFIL:
		return "there are no transactions and no tables"
	case message.MAP:
		return "nothing can be mapped"
	}
	if m.Flags&message.Receipt != 0 {
		return "there are no receipts"
	}
	return ""
}

// may refuses what a cluster cannot log because older programs can open it: they would not understand it.
func (n *Node) may(m *message.Message, reply func(*message.Message)) bool {
	lacks := beyond(m)
	if lacks == "" {
		return true
	}
	f := n.directory.Load().Format()
	if f >= logsMore {
		return true
	}
	reply(m.Answer(message.Unsupported, fmt.Sprintf("this cluster keeps format %d, in which %s; nothing was done; the command upgrade raises it", f, lacks)))
	return false
}
