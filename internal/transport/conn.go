package transport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

const (
	nodeBufferSize    = 64 << 10 // bytes read at once from a node
	clientBufferSize  = 16 << 10 // and from a client: there may be thousands
	initialBufferSize = 2 << 10  // until more has come at once: between most nodes there is only gossip
)

// conn is an established connection: one goroutine reads, one writes, and run waits for both.
type conn struct {
	t           *Transport
	nc          net.Conn
	node        message.NodeID // at the other end; NoNode is a client
	role        Role           // of a client; what a node says goes by its frames
	incarnation uint64
	class       class
	link        *link // nil for a client
	queue       *queue
	address     string
	numProxied  atomic.Int32 // requests of this client that are passed on and not answered
	release     *Release     // of a client; the reader's, and nil until it has been asked
	gotReply    bool         // an answer has come in what was read last; the reader's
	since       atomic.Int64 // the gap.Moment after which what comes on it was sent; of an accepted one

	ctx      context.Context // ends with the connection
	once     sync.Once
	closeErr error // why it ended; set once, before queue is closed
}

var errClosedLocally = errors.New("connection closed locally")

// run carries the connection until it breaks or ctx ends, and says why.
func (c *conn) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.ctx = ctx
	c.t.count(connectionsOpened)
	defer c.t.count(connectionsClosed)
	c.queue.enableDirectWrites(c)
	ended := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { defer close(ended); c.close(errClosedLocally) })
	var reader sync.WaitGroup
	reader.Go(func() { c.close(c.read()) })
	c.close(c.write())
	if stop() {
		cancel()
	} else {
		<-ended
	}
	reader.Wait()
	if c.class == classRaft && c.t.cfg.HungUp != nil && c.t.ctx.Err() == nil {
		c.t.cfg.HungUp(c.node)
	}
	return c.closeErr
}

// close ends the connection for the reason given, if it has not ended yet.
func (c *conn) close(why error) {
	c.once.Do(func() {
		c.closeErr = why
		_ = c.nc.Close()
		c.queue.close()
	})
}

func (c *conn) read() error {
	size := nodeBufferSize
	if c.link == nil && c.t.cfg.Self != message.NoNode {
		size = clientBufferSize
	}
	r := bufio.NewReaderSize(c.nc, initialBufferSize)
	maxSize, next := c.class.maxFrameSize(), nextFrame
	if c.class == classBulk {
		next = readFrame // who takes a chunk may keep it
	}
	if c.node == message.NoNode {
		maxSize = maxMessageFrame
	}
	corked := false
	for {
		if corked && !frameBuffered(r) {
			if c.gotReply {
				c.gotReply = false
				runtime.Gosched() // who got an answer may have the next question: all of them are one write
			}
			corked = false
			c.queue.uncork()
		}
		f, err := next(r, maxSize, c.class == classRaft)
		if err == nil {
			if !corked {
				corked = true
				c.queue.cork()
			}
			c.t.count(framesIn)
			c.t.add(bytesIn, lengthSize+headerSize+f.bodySize())
			c.link.noteHeard()
			err = c.dispatch(&f)
			if plantedDouble && err == nil {
				err = c.dispatch(&f)
			}
			if r.Size() < size && f.bodySize()+r.Buffered() > initialBufferSize*3/4 {
				r = growReader(r, c.nc, size)
			}
			if f.kind == kindRaft && f.dst == c.t.cfg.Self { // what is passed on is written from where it lies
				f.recycle()
			}
		}
		if err != nil {
			var bad *FrameError
			if errors.As(err, &bad) {
				c.t.count(malformedFrames)
			}
			if errors.Is(err, io.EOF) {
				err = errors.New("connection closed by the peer")
			}
			return err
		}
	}
}

// growReader goes on where r is, with a buffer of size bytes.
func growReader(r *bufio.Reader, from io.Reader, size int) *bufio.Reader {
	left, _ := r.Peek(r.Buffered())
	return bufio.NewReaderSize(io.MultiReader(bytes.NewReader(left), from), size)
}

func (c *conn) write() error {
	var taken []segment
	var out net.Buffers
	for {
		var next int64
		var ok bool
		taken, next, ok = c.queue.take(c.t.now(), taken[:0])
		if !ok {
			return errClosedLocally
		}
		if len(taken) == 0 {
			c.waitForFrames(next)
			runtime.Gosched() // who woke this goroutine is followed by others that have frames, too: one write for all
			continue
		}
		out = appendBuffers(out[:0], taken)
		err := c.writeBuffers(out)
		clear(out)
		c.queue.written(taken)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.t.count(slowClosed)
			return message.Errorf(message.Unavailable, "the peer has not read any data for %v", c.t.cfg.Limits.Stall)
		}
		if err != nil {
			return err
		}
	}
}

// waitForFrames waits for something to write, until the moment next if there is one.
func (c *conn) waitForFrames(next int64) {
	if next == 0 {
		<-c.queue.wake // closing the queue wakes too
		return
	}
	timer := time.NewTimer(time.Duration(next - c.t.now()))
	defer timer.Stop()
	select {
	case <-c.queue.wake:
	case <-timer.C:
	}
}

// writeBuffers writes buffers, in pieces for which the other side has Limits.Stall each.
func (c *conn) writeBuffers(out net.Buffers) error {
	for len(out) > 0 {
		if err := c.nc.SetWriteDeadline(time.Now().Add(c.t.cfg.Limits.Stall)); err != nil {
			return err
		}
		if len(out[0]) > maxWriteSize {
			n, err := c.nc.Write(out[0][:maxWriteSize])
			if err != nil {
				return err
			}
			c.t.add(bytesOut, n)
			out[0] = out[0][n:]
			continue
		}
		n := 1
		for size := len(out[0]); n < len(out) && size+len(out[n]) <= maxWriteSize; n++ {
			size += len(out[n])
		}
		now := out[:n:n] // WriteTo uses its receiver up
		wrote, err := now.WriteTo(c.nc)
		if err != nil {
			return err
		}
		c.t.add(bytesOut, int(wrote))
		out = out[n:]
	}
	return nil
}

// send queues a frame on this very connection, as answers are.
func (c *conn) send(f *frame, m *message.Message) (putResult, error) {
	due, lost := c.link.schedule(f.kind)
	if lost {
		return putOK, nil
	}
	v, err := c.queue.put(f, m, due)
	switch v {
	case putOK:
		c.t.count(framesOut)
		if !c.t.batch.deferFlush(c.queue) || c.queue.exceedsDirectWrite() {
			c.queue.notify()
		}
	case putClosed:
		c.t.count(repliesDropped)
	}
	return v, err
}

// sendOrClose sends a short frame. Who does not even read those loses the connection (TRANSPORT2).
func (c *conn) sendOrClose(f *frame, m *message.Message) {
	if v, _ := c.send(f, m); v == putFull {
		c.t.count(slowClosed)
		c.close(errors.New("the peer is not reading its replies"))
	}
}
