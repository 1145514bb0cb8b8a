package transport

import (
	"bufio"
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"

	"dmalloc/internal/sys/platform"
)

// enableDirectWrites has flush write to the connection's socket. TLS has a state of its own and may have to wait: there
// the writer does it all.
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
		_ = raw.Control(func(fd uintptr) { n = platform.WriteNow(fd, b) }) // the writer handles the rest, and every error
		c.t.add(bytesOut, n)
		return n, n == len(b)
	}
}

// frameBuffered says whether the next frame has been read from the socket already, so that it can be had without waiting.
func frameBuffered(r *bufio.Reader) bool {
	have := r.Buffered()
	if have < lengthSize {
		return false
	}
	head, err := r.Peek(lengthSize)
	return err == nil && uint64(have-lengthSize) >= uint64(binary.LittleEndian.Uint32(head))
}

// replyBatch gathers the answers of many requests that end at once: each connection gets its own in one write.
type replyBatch struct {
	active atomic.Int32 // functions that are running

	mu     sync.Mutex // guards what follows
	queues []*queue
}

// Together runs f; answers that f gives are written when it is done.
func (t *Transport) Together(f func()) {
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

// deferFlush says that what was put into a queue is going to be flushed.
func (g *replyBatch) deferFlush(q *queue) bool {
	if g.active.Load() == 0 {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.active.Load() == 0 {
		return false
	}
	if !q.batched {
		q.batched = true
		g.queues = append(g.queues, q)
	}
	return true
}
