package cluster

import (
	"context"
	"errors"
	"sync"

	"dmalloc/message"
)

// Pipe is a node's way to its launcher: the standard input and output that the node was started with. So it works on every
// host, needs no port, and nobody else can use it. An order goes out as an event, and its answer comes as a line among
// those of the peers.
//
//	Call ─▶ Events ─▶ standard output ═══ warden ═══▶ launcher, which does it
//	   ◀── Answered ◀── standard input ◀═══ warden ═══
type Pipe struct {
	events chan Event

	mu      sync.Mutex // guards what follows
	last    uint64
	waiting map[uint64]chan *message.Message
}

// Errand is an order on its way to the launcher, or the answer to one.
type Errand struct {
	Number  uint64 `json:"number"`  // by which an answer finds its order
	Message []byte `json:"message"` // encoded as package message says
}

// maxErrand bounds an order that a node sends: it must fit into a line.
const maxPipeRequest = 32 << 10

// NewPipe makes a Pipe. Somebody must print its Events, and hand it what is Answered.
func NewPipe() *Pipe {
	return &Pipe{events: make(chan Event), waiting: map[uint64]chan *message.Message{}}
}

// Events are lines for standard output.
func (p *Pipe) Events() <-chan Event { return p.events }

// Answered takes in the answer to an order. Nobody may wait for it any more.
func (p *Pipe) Answered(e Errand) {
	m, err := message.Decode(e.Message)
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.waiting[e.Number]; w != nil && err == nil {
		delete(p.waiting, e.Number)
		w <- m
	}
}

// Call has the launcher answer a message.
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
	select {
	case p.events <- Event{Event: Ordered, Order: &Errand{number, b}}:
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

func noReplyError(ctx context.Context) error {
	code := message.Timeout
	if errors.Is(ctx.Err(), context.Canceled) {
		code = message.Canceled
	}
	return &message.Error{Code: code, Text: "the launcher did not respond in time, so the outcome is unknown; run `nodes` and `faults` to check"}
}

// errand does what a node asks by its pipe, and sends the answer back.
func (l *Launcher) handlePipeRequest(a *agentConn, id message.NodeID, run uint64, e *Errand) {
	m, err := message.Decode(e.Message)
	if err != nil {
		return // not from a node of this version: nobody waits for long
	}
	l.handleRequest(m, id, func(back *message.Message) {
		b, err := back.Append(nil)
		if err != nil {
			b, _ = fromLauncher(m.Answer(message.Internal, "cannot encode the launcher's reply: "+err.Error())).Append(nil)
		}
		a.send(agentRequest{Do: opAnswer, Node: id, Run: run, Line: string(message.JSON(Told{Answer: &Errand{e.Number, b}}))})
	})
}
