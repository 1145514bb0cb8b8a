package launcher

import (
	"context"
	"sync"

	"dmalloc/message"
)

// Pipe forwards client requests from a node to its launcher, over the node's standard input and output. It therefore works on
// every host, needs no port, and is private to the node. A request goes out as an Event, and the reply arrives as a NodeInput line.
//
//	Call ─▶ Events ─▶ standard output ═══ host agent ═══▶ launcher
//	   ◀── DeliverReply ◀── standard input ◀═══ host agent ═══
type Pipe struct {
	events chan Event

	mu      sync.Mutex                       // guards what follows
	last    uint64                           // the Number of the latest request
	waiting map[uint64]chan *message.Message // the calls that await a reply, by Number
}

// PipeMessage is a request that a node forwards to the launcher, or the reply to one.
type PipeMessage struct {
	Number  uint64 `json:"number"`  // matches a reply to its request
	Message []byte `json:"message"` // an encoded message.Message
}

// maxPipeRequest limits the size of a forwarded request, which must fit in one line of a node's output.
const maxPipeRequest = 32 << 10

// NewPipe returns a Pipe. The caller must print its Events, and pass the launcher's replies to DeliverReply.
func NewPipe() *Pipe {
	return &Pipe{events: make(chan Event), waiting: map[uint64]chan *message.Message{}}
}

// Events returns the events to print on standard output.
func (p *Pipe) Events() <-chan Event { return p.events }

// DeliverReply delivers a reply from the launcher. It drops the reply if no call is waiting for it.
func (p *Pipe) DeliverReply(e PipeMessage) {
	m, err := message.Decode(e.Message)
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.waiting[e.Number]; w != nil && err == nil {
		delete(p.waiting, e.Number)
		w <- m
	}
}

// Call sends a request to the launcher and waits for the reply.
func (p *Pipe) Call(ctx context.Context, m *message.Message) (*message.Message, error) {
	b, err := m.Append(nil)
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "cannot send %s to the launcher: %v", m.Op, err)
	}
	if len(b) > maxPipeRequest {
		return nil, message.Errorf(message.InvalidArgument, "the %s request is %d bytes, but the launcher accepts at most %d; shorten it", m.Op, len(b), maxPipeRequest)
	}

	answer := make(chan *message.Message, 1)
	p.mu.Lock()
	p.last++
	number := p.last
	p.waiting[number] = answer
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		delete(p.waiting, number)
		p.mu.Unlock()
	}()

	// In the protocol, a forwarded request is called an order.
	select {
	case p.events <- Event{Event: Forwarded, Order: &PipeMessage{Number: number, Message: b}}:
	case <-ctx.Done():
		return nil, noReplyError(ctx)
	}
	select {
	case a := <-answer:
		return a, nil
	case <-ctx.Done():
		return nil, noReplyError(ctx)
	}
}

// noReplyError returns the error for a call whose context has ended.
func noReplyError(ctx context.Context) error {
	return &message.Error{
		Code: contextCode(ctx.Err()),
		Text: "the launcher did not respond in time, so the outcome is unknown; run `nodes` and `faults` to check",
	}
}

// handlePipeRequest is the launcher's end of a Pipe. It handles a request that a node has forwarded, and sends the reply to the same
// run of that node.
func (l *Launcher) handlePipeRequest(a *agentConn, id message.NodeID, run uint64, e *PipeMessage) {
	m, err := message.Decode(e.Message)
	if err != nil {
		return // the node runs another version; its call will time out
	}

	l.handleRequest(m, id, func(reply *message.Message) {
		b, err := reply.Append(nil)
		if err != nil {
			failure := m.Answer(message.Internal, "cannot encode the launcher's reply: "+err.Error())
			b, _ = fromLauncher(failure).Append(nil) // a plain error always encodes
		}
		line := message.JSON(NodeInput{Answer: &PipeMessage{Number: e.Number, Message: b}})
		a.send(agentRequest{Do: opAnswer, Node: id, Run: run, Line: string(line)})
	})
}
