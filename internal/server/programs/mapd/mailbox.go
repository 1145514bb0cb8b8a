//go:build linux

package mapd

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"syscall"

	"golang.org/x/sys/unix"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/nonblock"
	"dmalloc/message"
)

// This file carries datagrams between the ranks of a job, which use them to forward system calls. A mailbox is a socket between
// a rank and its node's mapd, and belongs to one memory of the job:
//
//	rank ──mailbox──▶ worker ──a Datagram on the memory's link──▶ worker ──mailbox──▶ rank
//
// A datagram starts with the ID of the mailbox that it is for, and mapd does not interpret the rest. It is lost if a link breaks,
// a worker crashes or a queue is full, so the ranks repeat what matters. The mailboxes themselves survive a crash (MAPD1).

const (
	maxMailboxes     = 4096 // for each memory
	maxQueuedMail    = 256  // datagrams that wait for space in one mailbox's socket
	mailboxNodeShift = 48   // a mailbox's ID has its node above this many random bits
	mailboxIDSize    = 8
)

// mailboxRecord identifies a mailbox. The supervisor saves it for the next worker.
type mailboxRecord struct {
	ID     uint64
	Memory message.Addr
}

// mailbox is mapd's end of a mailbox.
type mailbox struct {
	conn  *ctlsock.Conn
	raw   syscall.RawConn
	queue chan []byte // datagrams for which the socket had no space
}

func newMailbox(conn *ctlsock.Conn) *mailbox {
	raw, _ := conn.SyscallConn() // it fails only for a closed connection
	return &mailbox{conn: conn, raw: raw, queue: make(chan []byte, maxQueuedMail)}
}

// openMailbox answers Mailbox. The ranks obey the datagrams that they get, so only a program that could also map a protected
// memory may send any.
func (g *programConn) openMailbox(address message.Addr, token uint64) (a ctlsock.Message, err error) {
	if !g.controlsMapd() {
		return a, message.Errorf(message.Forbidden, "only root and the user of node %s may send messages to the ranks of a program",
			g.w.self.Node)
	}
	m := g.w.memory(address)
	if m == nil || m.Token != token {
		return a, gone(address)
	}

	own, theirs, err := mailboxSockets()
	if err != nil {
		return a, message.Errorf(message.Unavailable, "mapd cannot create a socket for messages between ranks: %v", err)
	}
	random := 1 + rand.Uint64N(1<<mailboxNodeShift-1) // so that no ID is 0
	id := uint64(g.w.self.Node)<<mailboxNodeShift | random
	a.Args[0] = id
	a.FDs = []int{theirs}

	g.w.keep(keptMailbox, id, mailboxRecord{ID: id, Memory: address}, own)
	if !g.w.serveMailbox(m, id, own) {
		err = message.Errorf(message.Unavailable, "node %s cannot open another mailbox for the memory at %s", g.w.self.Node, address)
	}
	return a, err
}

// mailboxSockets returns the two ends of a socket that preserves the boundaries of datagrams, and accepts the largest.
func mailboxSockets() (own, theirs int, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, -1, err
	}

	// The kernel doubles the size, for its overhead, but first limits it to net.core.wmem_max.
	for _, fd := range pair {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, 2*ctlsock.MaxDatagram) // the check below covers a failure
	}
	if size, _ := unix.GetsockoptInt(pair[0], unix.SOL_SOCKET, unix.SO_SNDBUF); size < ctlsock.MaxDatagram+pageSize {
		_ = unix.Close(pair[0])
		_ = unix.Close(pair[1])
		return -1, -1, errors.New("net.core.wmem_max is too small")
	}
	return pair[0], pair[1], nil
}

// serveMailbox takes over a mailbox's socket, which the supervisor has saved, and serves it until the rank closes its end or the
// memory is closed. It reports false if it has closed the mailbox at once. m may be nil.
func (w *worker) serveMailbox(m *memory, id uint64, fd int) (serving bool) {
	conn, err := ctlsock.Socket(fd)
	if err != nil {
		w.keep(keptMailbox, id, nil)
		return false
	}
	box := newMailbox(conn)

	if m != nil {
		m.do(func() {
			serving = len(m.mailboxes) < maxMailboxes
			if serving {
				m.mailboxes[id] = box
			}
		})
	}
	discard := func() {
		_ = conn.Close()
		w.keep(keptMailbox, id, nil)
	}
	if !serving {
		discard()
		return false
	}

	// Both goroutines end with the connection.
	ctx, cancel := context.WithCancel(m.ctx)
	context.AfterFunc(ctx, discard)
	go box.drain(ctx)
	go func() {
		defer cancel()
		m.forwardMail(box)
		m.do(func() { delete(m.mailboxes, id) })
	}()
	return true
}

// forwardMail sends a rank's datagrams to the nodes of their mailboxes, until the socket is closed or a datagram is malformed.
func (m *memory) forwardMail(box *mailbox) {
	socket := nonblock.Wrap(box.conn)
	buffer := make([]byte, ctlsock.MaxDatagram+1) // the extra byte reveals a datagram that is too long
	for {
		n, err := socket.Read(buffer)
		if err != nil || n < mailboxIDSize || n > ctlsock.MaxDatagram {
			return
		}
		to := message.NodeID(order.Uint64(buffer) >> mailboxNodeShift)
		m.do(func() { m.Send(to, coherence.Message{Kind: coherence.Datagram, Data: buffer[:n]}) })
	}
}

// deliver passes a datagram to its mailbox, without blocking.
func (m *memory) deliver(datagram []byte) {
	if len(datagram) < mailboxIDSize || len(datagram) > ctlsock.MaxDatagram {
		return
	}
	box := m.mailboxes[order.Uint64(datagram)]
	if box == nil {
		return
	}

	written := false
	if len(box.queue) == 0 {
		_ = box.raw.Control(func(fd uintptr) { written = nonblock.TryWrite(fd, datagram) > 0 })
	}
	if !written && len(box.queue) < cap(box.queue) { // only this function adds to the queue, under the memory's lock
		box.queue <- bytes.Clone(datagram)
	}
}

// drain writes the queued datagrams.
func (box *mailbox) drain(ctx context.Context) {
	for {
		select {
		case datagram := <-box.queue:
			_, _ = box.conn.Write(datagram) // forwardMail detects a closed socket
		case <-ctx.Done():
			return
		}
	}
}
