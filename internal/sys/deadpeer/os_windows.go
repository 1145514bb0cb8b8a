package deadpeer

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
)

func limitRetransmission(_ *net.TCPConn, raw syscall.RawConn) (stop func()) {
	_ = raw.Control(func(fd uintptr) {
		_ = windows.SetsockoptInt(windows.Handle(fd), windows.IPPROTO_TCP, windows.TCP_MAXRT, int(maxSilence/time.Second))
	})
	return func() {}
}
