//go:build linux

package mapd

import (
	"net"

	"golang.org/x/sys/unix"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/memfile"
)

// serveProgram answers the requests on one connection of a program.
func (w *worker) serveProgram(c net.Conn) {
	g := &guest{Conn: &ctlsock.Conn{UnixConn: c.(*net.UnixConn)}, w: w}
	g.control(func(fd int) {
		if who, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			g.pid = int(who.Pid)
		}
	})
	var h *heap
	for q, err := g.Receive(); err == nil; q, err = g.Receive() {
		var a ctlsock.Letter
		switch {
		case q.Op == ctlsock.Heap && len(q.FDs) == 1:
			h, err = g.w.heaps.meet(memfile.File(q.FDs[0]))
		case q.Op == ctlsock.Stash && h != nil && q.Args[0] < maxChunks && len(q.Data) == chunkSize:
			err = g.w.heaps.stash(h, q.Args[0], q.Data)
		case q.Op == ctlsock.Fetch && h != nil && q.Args[0] < maxChunks:
			a.Data, err = g.w.heaps.fetch(h, q.Args[0])
		default:
			a, err = g.answer(&q)
		}
		if q.Close(); err != nil {
			a.Close()
			a = ctlsock.Refusal(err)
		}
		_ = g.Send(a) // Receive notices a program that has gone
		a.Close()
	}
	if g.put != nil {
		_ = g.put(nil)
	}
}
