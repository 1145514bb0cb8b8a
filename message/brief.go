package message

// ShortData is the most data that a short request or reply has. A node limits only the number of short messages that it holds, and
// counts the bytes of all others.
const ShortData = 64 << 10

// Brief marks a read whose sender has no memory for a long reply yet. The node then omits Data if that exceeds ShortData: see
// [Message.Omitted]. Nodes of format 9 ignore the flag. It shares the bit of AskFirst, because Flags has no free bit.
const Brief = AskFirst

// WantsBrief reports whether the request has the flag Brief.
func (m *Message) WantsBrief() bool {
	return m.Flags&Brief != 0 && (m.Op == GET || m.Op == SCAN || m.Op == GATHER)
}

// Omit marks the reply as one that lacks its data, which has about size bytes.
func (m *Message) Omit(size uint64) {
	m.Flags |= Brief
	m.Status = Done // a Retry needs the list of transactions in Data, which the repeated read will get
	m.Text = ""
	m.Size = size
	m.Data = nil
}

// Omitted reports whether the reply to a request with the flag Brief lacks its data. Size is then about the length of that data,
// or more. The sender must ignore the rest of the reply, and repeat the read without the flag.
func (m *Message) Omitted() bool { return m.Flags&Brief != 0 }
