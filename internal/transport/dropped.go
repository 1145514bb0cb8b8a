package transport

import "dmalloc/message"

// reportDropped tells Config.DroppedRaft or Config.Dropped that an injected fault has dropped a frame. If m is not nil, it is the
// frame's payload. The callbacks get copies, so that f and m can stay on the stacks of the callers.
func (t *Transport) reportDropped(f *frame, m *message.Message) {
	switch {
	case f.kind == kindRaft && t.cfg.DroppedRaft != nil:
		payload := f.payload
		if f.prefix == nil { // a relayed frame, whose payload begins with the incarnations
			payload = payload[min(len(payload), incarnationsSize):]
		}
		t.cfg.DroppedRaft(f.src, f.dst, append([][]byte{payload}, f.parts...))
	case f.kind != kindRequest && f.kind != kindProxied && f.kind != kindReply || t.cfg.Dropped == nil:
	case m != nil:
		t.cfg.Dropped(m.Source, m.Target, new(*m))
	default:
		from, payload := f.src, f.payload
		if f.kind == kindProxied {
			if from = message.NoNode; f.prefix == nil { // likewise with the client's role
				payload = payload[min(len(payload), 1):]
			}
		}
		if m, err := message.Decode(payload); err == nil {
			t.cfg.Dropped(from, m.Target, m)
		}
	}
}
