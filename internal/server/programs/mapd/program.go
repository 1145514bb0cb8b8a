//go:build linux

package mapd

import (
	"net"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/preload/ctlsock"
)

// serveAlias starts to accept programs on the alias, which is the node's second control socket (CTLSOCK7). The node recreates
// that socket from time to time, and serveAlias does nothing unless it has changed since the last call.
func (w *worker) serveAlias() {
	file := w.config.Load().AliasListener
	if file == w.aliasFile {
		return
	}

	l, err := net.FileListener(file)
	if err != nil {
		return // out of file descriptors; the next tick tries again
	}
	if old := w.alias; old != nil {
		time.AfterFunc(requestTimeout, func() { _ = old.Close() }) // it may have pending connections
	}
	w.aliasFile = file
	w.alias = l
	go w.programSlots.accept(l, w.serveProgram)
}

// serveProgram handles the requests on one connection of a program. If the connection is a line (the one-way connection that a
// program shares with its children; see ctlsock.Announce), it passes it to package swap.
func (w *worker) serveProgram(c net.Conn) {
	g := &programConn{Conn: &ctlsock.Conn{UnixConn: c.(*net.UnixConn)}, w: w, uid: unknownUser}
	g.control(func(fd int) {
		if peerCred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			g.pid = int(peerCred.Pid)
			g.uid = peerCred.Uid
		}
	})

	// Answer requests one at a time. Closing a message closes the descriptors that it still carries.
	for q, err := g.Receive(); err == nil; q, err = g.Receive() {
		isLine := q.Op >= ctlsock.Announce && q.Op <= ctlsock.Asleep // these operations are sent only on a line
		if isLine {
			// Package swap takes over a duplicate of the descriptor, because the caller closes this one.
			g.control(func(fd int) {
				if line, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0); err == nil {
					w.heaps.Line(line, &q)
				}
			})
			q.Close()
			break
		}

		a, err := g.answer(&q)
		q.Close()
		if err != nil {
			a.Close()
			a = ctlsock.Refusal(err)
		}
		_ = g.Send(a) // Receive detects a program that has disconnected
		a.Close()
	}

	if g.put != nil { // the program has disconnected with pages still pinned
		_ = g.put(nil) // releases them
	}
}

// ServeSocket takes a socket that a program has sent on its line, and serves it like an accepted connection.
func (w *worker) ServeSocket(fd int) {
	if domain, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN); domain != unix.AF_UNIX {
		_ = unix.Close(fd)
	} else if c, err := ctlsock.Socket(fd); err == nil {
		w.programSlots.serve(c.UnixConn, w.serveProgram)
	}
}
