package discovery

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

type countingListener struct {
	net.Listener
	accepted atomic.Int64
}

func (l *countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.accepted.Add(1)
	}
	return c, err
}

// Between distant nodes, the handshakes of a second connection would not fit into probeTimeout.
func TestProbeUsesOneConnection(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &countingListener{Listener: inner}
	peer, err := transport.New(transport.Config{Listener: l, Handle: func(_ context.Context, _ transport.Peer, m *message.Message, reply func(*message.Message)) {
		a := m.Answer(message.Done, "")
		a.Data = []byte("{}")
		reply(a)
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	if a := (Prober{}).Probe(t.Context(), l.Addr().String()); a.Report == nil || l.accepted.Load() != 1 {
		t.Errorf("%d connections gave the answer %+v", l.accepted.Load(), a)
	}
}
