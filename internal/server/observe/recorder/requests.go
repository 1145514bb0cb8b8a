package recorder

import (
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Serve records the arrival of a request, and returns a function that records the reply and passes it on. While the recorder is
// off, and for routine requests such as polls, it returns reply itself.
func (r *Recorder) Serve(m *message.Message, reply func(*message.Message)) func(*message.Message) {
	if !r.On() || trace.Routine(m.Op) {
		return reply
	}
	from, op := m.Source, m.Op
	r.Record(trace.OfRequest(trace.Received, from, r.node, m))
	return func(a *message.Message) {
		if a.Op != message.ALIVE { // an early sign of life, which the real reply follows
			r.Record(trace.OfReply(trace.Sent, r.node, from, op, a))
		}
		reply(a)
	}
}

// Ask is the counterpart of Serve for a request that this node sends to another.
func (r *Recorder) Ask(to message.NodeID, m *message.Message, s transport.Sink) transport.Sink {
	if !r.On() || trace.Routine(m.Op) {
		return s
	}
	r.Record(trace.OfRequest(trace.Sent, r.node, to, m))
	return &recordingSink{s, r, to, m.Op}
}

// recordingSink records the reply to a request that Ask has recorded, and passes it on.
type recordingSink struct {
	transport.Sink
	r  *Recorder
	to message.NodeID
	op message.Op
}

func (s *recordingSink) Done(tag uint64, a *message.Message, err error) {
	if err == nil {
		s.r.Record(trace.OfReply(trace.Received, s.to, s.r.node, s.op, a))
	}
	s.Sink.Done(tag, a, err)
}

// Dropped records that an injected fault has dropped a request or a reply.
func (r *Recorder) Dropped(from, to message.NodeID, m *message.Message) {
	switch {
	case !r.On() || trace.Routine(m.Op): // not recorded
	case m.Op == message.OK: // a reply, whose request's operation is unknown here
		r.Record(trace.OfReply(trace.Dropped, from, to, message.NONE, m))
	default:
		r.Record(trace.OfRequest(trace.Dropped, from, to, m))
	}
}
