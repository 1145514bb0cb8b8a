package transport

import (
	"context"
	"errors"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// conn is a connection that has completed its handshake. It has a reader goroutine, which dispatches the incoming frames, and a
// writer goroutine, which sends the frames in queue. A sender may also write the queue to the socket itself, to save waking the
// writer.
type conn struct {
	t  *Transport
	nc net.Conn

	// The fields from node to credential do not change once the connection runs.
	node        message.NodeID // the peer; NoNode for a client
	role        Role           // a client's role; on a node's connection, each frame determines the role
	user        message.Caller // the peer's Unix user; set only for an accepted connection, in a cluster without credentials
	incarnation uint64         // the peer's, from its hello
	class       class          // message, Raft or bulk
	link        *link          // this side's state for the peer; nil if the peer is a client
	dialedFor   *link          // the link whose dialer has the connection; not link if the peer relays; nil if it was accepted
	queue       *queue         // the frames that wait to be sent
	address     string         // the peer's host:port
	credential  string         // names the peer's token or certificate

	numProxied atomic.Int32 // this client's proxied requests in flight
	use        activity     // whether the connection is idle; only for an accepted one

	// paced is set once the peer is known to understand pacing (pace.go). While the connection runs, its reader owns it.
	paced bool

	format clientFormat // whether a client may be served

	manyCallers bool         // a reply of the current batch of frames found several requests in flight; owned by the reader
	since       atomic.Int64 // a stall.Moment: every unread request arrived after it (TRANSPORT9); only for accepted connections

	// A client uses these fields for a connection through which a node relays its requests (fallback.go).
	roundTrip   time.Duration // how long ping took
	relayFailed atomic.Bool   // the peer has reported that it cannot reach a node

	ctx      context.Context // canceled when the connection closes
	once     sync.Once
	closeErr error // set once, before queue is closed
}

var (
	errClosedLocally = errors.New("connection closed locally")
	errNotReading    = errors.New("the peer is not reading its replies")
	errRevoked       = errors.New("the peer's token was revoked")
)

// run serves the connection until it fails or ctx ends, and returns the reason. The calling goroutine becomes the writer.
func (c *conn) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.ctx = ctx
	c.t.count(connectionsOpened)
	defer c.t.count(connectionsClosed)
	c.queue.enableDirectWrites(c) // lets senders write to the socket themselves, instead of waking the writer

	// Close the connection when ctx ends.
	ended := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(ended)
		c.close(errClosedLocally)
	})

	// Whichever of the reader and the writer fails first closes the connection, which stops the other.
	var reader sync.WaitGroup
	reader.Go(func() { c.close(c.read()) })
	c.close(c.write())

	if stop() { // the function above has not started, so there is no need to wait for it
		cancel()
	} else {
		<-ended
	}
	reader.Wait()

	if c.class == classRaft && c.t.cfg.RaftDisconnected != nil && c.t.ctx.Err() == nil {
		c.t.cfg.RaftDisconnected(c.node)
	}
	return c.closeErr
}

// Close discards a connection that has not been run. One that runs is ended by close, which also records why.
func (c *conn) Close() error { return c.nc.Close() }

// close closes the connection and records why. Only the first call has an effect.
func (c *conn) close(why error) {
	c.once.Do(func() {
		c.closeErr = why
		if errors.Is(why, net.ErrClosed) {
			// Only package deadpeer closes the socket before this function does (TRANSPORT14).
			c.closeErr = errors.New("the peer's machine has stopped answering")
		}
		_ = c.nc.Close()
		c.queue.close()
	})
}

// write writes the queued frames as they become due, until the queue is closed or a write fails.
func (c *conn) write() error {
	socket := socketOf(c.nc)
	socket.patience.Store(int64(c.t.cfg.Limits.WriteTimeout))

	var taken []segment
	var out net.Buffers
	for {
		var next int64 // if nothing is taken, the timestamp at which to look again, or 0
		var err error
		taken, next, err = c.queue.take(c.t.now(), taken[:0])
		if err != nil {
			return c.writeFailed(err)
		}
		if len(taken) == 0 {
			c.waitForFrames(next)
			runtime.Gosched() // let other senders queue their frames, so that they share one write
			continue
		}

		out = appendBuffers(out[:0], taken)
		err = c.writeBuffers(socket, out)
		clear(out)             // drops the references to the buffers
		c.queue.written(taken) // frees their space in the queue

		if err != nil {
			return c.writeFailed(err)
		}
	}
}

// writeFailed counts a peer that does not read, and returns the reason for closing the connection.
func (c *conn) writeFailed(err error) error {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	c.t.count(slowClosed)
	return message.Errorf(message.Unavailable, "the peer has not read any data for %v", c.t.cfg.Limits.WriteTimeout)
}

// waitForFrames blocks until the writer is woken or, if next is not 0, until that timestamp.
func (c *conn) waitForFrames(next int64) {
	if next == 0 {
		<-c.queue.wake // closing the queue also sends a wakeup
		return
	}
	timer := time.NewTimer(time.Duration(next - c.t.now()))
	defer timer.Stop()
	select {
	case <-c.queue.wake:
	case <-timer.C:
	}
}

// writeBuffers writes out to the connection, whose socket is given. It fails if the peer reads nothing for Limits.WriteTimeout.
func (c *conn) writeBuffers(socket *patientSocket, out net.Buffers) error {
	size := 0
	for _, b := range out {
		size += len(b)
	}

	err := socket.beginWrite()
	if err != nil {
		return err
	}
	if _, secure := c.nc.(tlsConn); secure {
		_, err = out.WriteTo(c.nc) // TLS writes its records to socket
	} else {
		err = socket.writeBuffers(&out)
	}
	if err == nil {
		c.t.add(bytesOut, size)
	}
	return err
}

// send queues a frame on this connection, without routing. Replies are sent this way. If m is not nil, its encoding is the
// payload.
func (c *conn) send(f *frame, m *message.Message) (putResult, error) {
	due, lost := c.link.schedule(f.kind) // applies the link's delay and injected faults
	if lost {
		c.t.reportDropped(f, m)
		return putOK, nil
	}

	result, err := c.queue.put(f, m, due)
	switch result {
	case putOK:
		c.t.count(framesOut)
		// Normally, wake the writer. During BatchReplies, deferFlush instead has the queue written directly at the end of the
		// batch. That write is limited in size, so the writer is still needed if the queue holds more.
		deferred := c.t.batch.deferFlush(c.queue)
		if !deferred || c.queue.exceedsDirectWrite() {
			c.queue.notify()
		}
	case putClosed:
		c.t.count(repliesDropped)
	}
	return result, err
}

// sendOrClose queues a short frame. If even that does not fit, the peer is not reading, and the connection is closed
// (TRANSPORT2).
func (c *conn) sendOrClose(f *frame, m *message.Message) {
	result, _ := c.send(f, m)
	if result == putFull {
		c.t.count(slowClosed)
		c.close(errNotReading)
	}
}
