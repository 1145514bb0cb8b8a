package deadpeer

import (
	"net"
	"time"
)

// maxSilence is how long the peer's machine may be silent. The rest of the 10 seconds allows for late timers.
const maxSilence = 8 * time.Second

// Watch makes reads and writes of c fail once its peer is dead. It looks through TLS, and ignores a connection that is not TCP.
//
// The watch ends by itself a few seconds after c is closed. A server that accepts many short connections should call stop, which
// releases the memory at once.
func Watch(c net.Conn) (stop func()) {
	if secure, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = secure.NetConn()
	}
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return func() {}
	}

	// Keepalive probes cover an idle connection. They start after half of maxSilence, and use up the other half.
	const idle, interval = maxSilence / 2, time.Second
	// A system that lacks an option notices a dead peer later, which is no reason to refuse the connection.
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{
		Enable:   true,
		Idle:     idle,
		Interval: interval,
		Count:    int((maxSilence - idle) / interval),
	})

	raw, err := tcp.SyscallConn()
	if err != nil {
		return func() {}
	}
	return limitRetransmission(tcp, raw) // covers a connection that is not idle; each system has its own version
}
