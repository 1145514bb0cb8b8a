package deadpeer

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// limitRetransmission has the kernel close the connection after maxSilence of unanswered retransmissions.
func limitRetransmission(_ *net.TCPConn, raw syscall.RawConn) (stop func()) {
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RXT_CONNDROPTIME, int(maxSilence/time.Second))
	})
	return func() {}
}
