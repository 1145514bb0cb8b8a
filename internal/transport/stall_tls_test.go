package transport

import (
	"net"
	"testing"
)

// TRANSPORT9: whatever wraps an accepted socket must not hide its unread bytes.
func TestUnreadBytesShowThroughTLS(t *testing.T) {
	w := newNetwork(t, 2, nil, withTLS(t, makeCerts(t, 2)))
	mustCall(t, w.nodes[1], 0, request(1, "x"))
	socket := w.nodes[0].link(1).accepted.Load().nc.(tlsConn).NetConn()
	if _, ok := socket.(*net.TCPConn); !ok {
		t.Errorf("hasUnread would get a %T", socket)
	}
}
