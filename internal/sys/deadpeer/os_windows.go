package deadpeer

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
)

// limitRetransmission has the kernel close the connection after maxSilence of unanswered retransmissions.
func limitRetransmission(_ *net.TCPConn, raw syscall.RawConn) (stop func()) {
	_ = raw.Control(func(fd uintptr) {
		const seconds = int(maxSilence / time.Second)
		_ = windows.SetsockoptInt(windows.Handle(fd), windows.IPPROTO_TCP, windows.TCP_MAXRT, seconds)
	})
	return func() {}
}
