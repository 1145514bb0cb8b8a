package message

// Sheddable reports whether m is one of the requests that make up a company's load, and that have to wait during an overload. The
// others are few: they manage the cluster, poll, or end a transaction, whose locks hold up other requests.
func (m *Message) Sheddable() bool {
	switch m.Op {
	case READ, GET, SCAN, GATHER, MALLOC, FREE, WRITE, CAS, ADD, BATCH, RESERVE, PREPARE:
		return true
	case CHANGE:
		return m.Txn.IsZero() // otherwise it decides a two-phase commit
	}
	return false
}

// BusyReply is a reply with the status Busy.
type BusyReply struct {
	// Overloaded says that the node gets more requests than it can serve in time, and that nothing is wrong with this
	// one. The client should have fewer in flight. One of the previous release ignores that, and only retries.
	Overloaded bool
}

func (v BusyReply) Operands() Operands { return Operands{Size: oneIf(v.Overloaded)} }

func (m *Message) BusyReply() BusyReply { return BusyReply{Overloaded: m.Size == 1} }
