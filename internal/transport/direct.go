package transport

import (
	"bufio"
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"

	"dmalloc/internal/sys/platform"
)

// Waking a connection's writer goroutine adds latency, so a sender first tries to write to the socket itself, without blocking.
// That is called a direct write (see queue.flush). This file sets it up, and lets senders combine many frames into one write.

// enableDirectWrites lets flush write to the connection's socket. That requires plain TCP. A TLS connection has its own state and
// may block, so only the writer goroutine writes to it.
func (q *queue) enableDirectWrites(c *conn) {
	tcp, ok := c.nc.(*net.TCPConn)
	if !ok || !platform.CanWriteNow {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.tryWrite = func(b []byte) (n int, all bool) {
		// Errors are ignored here. The writer goroutine retries what was not written, and reports them.
		_ = raw.Control(func(fd uintptr) { n = platform.WriteNow(fd, b) })
		c.t.add(bytesOut, n)
		return n, n == len(b)
	}
}

// frameBuffered reports whether r has buffered the entire next frame, so that reading it will not block.
func frameBuffered(r *bufio.Reader) bool {
	have := r.Buffered()
	if have < lengthSize {
		return false
	}
	head, err := r.Peek(lengthSize)
	if err != nil {
		return false
	}
	length := binary.LittleEndian.Uint32(head)
	return uint64(have-lengthSize) >= uint64(length)
}

// replyBatch collects the queues that receive replies during BatchReplies, so that each connection gets its replies in one write.
type replyBatch struct {
	active atomic.Int32 // calls of BatchReplies in progress

	mu     sync.Mutex // guards what follows
	queues []*queue
}

// BatchReplies calls f, and defers writing the replies that f sends until it returns. Meanwhile conn.send calls deferFlush, which
// collects the queues, also for replies that other goroutines send.
func (t *Transport) BatchReplies(f func()) {
	g := &t.batch
	g.active.Add(1)
	f()
	g.active.Add(-1)

	g.mu.Lock()
	queues := g.queues
	g.queues = nil
	for _, q := range queues {
		q.batched = false
	}
	g.mu.Unlock()

	for _, q := range queues {
		q.flush()
	}
}

// deferFlush reports whether a call of BatchReplies is in progress. If so, it adds q to the queues that will be flushed afterward.
func (g *replyBatch) deferFlush(q *queue) bool {
	if g.active.Load() == 0 {
		return false
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if g.active.Load() == 0 { // the batch has ended in the meantime
		return false
	}
	if !q.batched {
		q.batched = true
		g.queues = append(g.queues, q)
	}
	return true
}
