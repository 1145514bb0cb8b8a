package transport

import "dmalloc/message"

// reportDropped tells Config.DroppedRaft or Config.Dropped that an injected fault has dropped a frame. If m is not nil, it is the
// frame's payload. The callbacks get copies, because passing f or m itself would make every sender allocate them on the heap.
func (t *Transport) reportDropped(f *frame, m *message.Message) {
	switch f.kind {
	case kindRaft:
		if t.cfg.DroppedRaft != nil {
			t.reportDroppedRaft(f)
		}
	case kindRequest, kindProxied, kindReply:
		if t.cfg.Dropped != nil {
			t.reportDroppedMessage(f, m)
		}
	}
}

func (t *Transport) reportDroppedRaft(f *frame) {
	payload := f.payload
	if f.prefix == nil { // a relayed frame; its payload begins with the incarnations, which this node's own frames have in prefix
		payload = payload[min(len(payload), incarnationsSize):]
	}
	parts := append([][]byte{payload}, f.parts...)
	t.cfg.DroppedRaft(f.src, f.dst, parts)
}

func (t *Transport) reportDroppedMessage(f *frame, m *message.Message) {
	if m != nil {
		t.cfg.Dropped(m.Source, m.Target, new(*m))
		return
	}

	// The message is already encoded, so decode it.
	from := f.src
	payload := f.payload
	if f.kind == kindProxied {
		from = message.NoNode
		if f.prefix == nil { // a relayed frame, whose payload begins with the client's role
			payload = payload[min(len(payload), 1):]
		}
	}
	if decoded, err := message.Decode(payload); err == nil {
		t.cfg.Dropped(from, decoded.Target, decoded)
	}
}
