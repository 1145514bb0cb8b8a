package transport

import (
	"context"
	"sync"

	"dmalloc/message"
)

// layoutProbeID is the frame ID of a LayoutProbe's request. It differs from that of the other probe, in release.go.
const layoutProbeID = 2

// LayoutProbe finds out whether a client is from before data format 8. That format introduced register layouts, which spread a
// register's replicas over zones and hosts. A hello does not reveal a client's age, so the probe sends the client one REGLAYOUT
// request. Every client refuses it, but only an older one, which does not know the operation, does so with InvalidArgument. The
// node's register service then gives that client a configuration that it can use.
type LayoutProbe struct {
	conn     *conn
	ask      sync.Once
	answered chan struct{}
	predates bool // set before answered is closed
}

func newLayoutProbe(c *conn) *LayoutProbe {
	return &LayoutProbe{conn: c, answered: make(chan struct{})}
}

// Predates reports whether the client is from before format 8. The first call asks the client. The result is false if ctx ends
// before the client has answered.
func (p *LayoutProbe) Predates(ctx context.Context) bool {
	p.ask.Do(func() {
		request := &frame{kind: kindRequest, src: p.conn.t.cfg.Self, dst: message.NoNode, id: layoutProbeID}
		p.conn.sendOrClose(request, message.New(message.REGLAYOUT))
	})

	select {
	case <-p.answered:
		return p.predates
	case <-ctx.Done():
		return false
	}
}

// takeAnswer reports whether f is the client's answer, and records it. Only the connection's reader calls it. p may be nil.
func (p *LayoutProbe) takeAnswer(f *frame) bool {
	if p == nil || f.kind != kindReply || f.id != layoutProbeID {
		return false
	}
	select {
	case <-p.answered:
		return false // a second reply is a protocol violation
	default:
	}

	a, err := message.Decode(f.payload)
	p.predates = err == nil && a.Status == message.InvalidArgument
	close(p.answered)
	return true
}
