package transport

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"runtime"

	"dmalloc/message"
)

const (
	nodeBufferSize    = 64 << 10 // maximum read buffer for a connection to a node
	clientBufferSize  = 16 << 10 // smaller for clients, of which there may be thousands
	initialBufferSize = 2 << 10  // used until traffic fills it; most pairs of nodes exchange only gossip
)

// receiver is the state of a connection's reader. While complete frames remain in its buffer, it corks the send queue, which holds
// back writes. The output for a whole batch of frames then goes out in one write.
type receiver struct {
	c      *conn
	socket progressReader
	r      *bufio.Reader // reads from socket
	corked bool

	fullBufferSize int
	maxFrameSize   int
	readNext       func(r *bufio.Reader, maxSize int, usePool bool) (frame, error)
}

// read reads and dispatches frames until an error occurs.
func (c *conn) read() error {
	in := newReceiver(c)
	defer in.socket.cancelFirstReport()
	for {
		if err := in.receive(); err != nil {
			return c.readFailed(err)
		}
	}
}

func newReceiver(c *conn) *receiver {
	in := &receiver{
		c:              c,
		socket:         progressReader{c: c},
		fullBufferSize: nodeBufferSize,
		maxFrameSize:   c.class.maxFrameSize(),
		readNext:       nextFrame,
	}
	in.r = bufio.NewReaderSize(&in.socket, initialBufferSize)

	switch {
	case c.class == classBulk:
		in.readNext = readFrame // Config.Chunk may retain the payload, so it must not stay in the buffer
	case c.node == message.NoNode:
		in.fullBufferSize = clientBufferSize
		in.maxFrameSize = maxMessageFrame // a client's frames have no list of relays
		in.readNext = c.nextClientFrame
	}
	return in
}

// receive reads and dispatches one frame.
func (in *receiver) receive() error {
	c := in.c
	f, err := in.next()
	if err != nil && !errors.Is(err, errNoMoreParts) {
		return err
	}
	in.socket.endFrame(in.r.Buffered())
	if err != nil { // the frame was abandoned or refused
		return nil
	}

	err = in.dispatch(&f)

	// Switch to the full buffer once the traffic nearly fills the initial one.
	if in.r.Size() < in.fullBufferSize && f.bodySize()+in.r.Buffered() > initialBufferSize*3/4 {
		in.r = growReader(in.r, &in.socket, in.fullBufferSize)
	}
	// Return a Raft frame's buffer to the pool, unless the frame was relayed: then the buffer may still be in a send queue.
	if f.kind == kindRaft && f.dst == c.t.cfg.Self {
		f.recycle()
	}
	return err
}

// next reads the next frame, whether it arrives whole or in parts.
func (in *receiver) next() (frame, error) {
	in.endBatch()
	if in.c.paced {
		inParts, err := in.partFollows()
		if err != nil {
			return frame{}, err
		}
		if inParts {
			return in.readParts()
		}
	}

	usePool := in.c.class == classRaft // Config.Raft does not retain the payload
	return in.readNext(in.r, in.maxFrameSize, usePool)
}

// endBatch sends the output of the frames so far, if reading the next one may block.
func (in *receiver) endBatch() {
	if !in.corked || frameBuffered(in.r) {
		return
	}
	if in.c.manyCallers {
		in.c.manyCallers = false
		runtime.Gosched() // let the callers queue their next requests, so that they share one write
	}
	in.corked = false
	in.c.queue.uncork()
}

// dispatch handles a frame as a part of the current batch.
func (in *receiver) dispatch(f *frame) error {
	c := in.c
	if !in.corked {
		in.corked = true
		c.queue.cork()
		if c.node == message.NoNode {
			c.use.last.Store(c.t.now())
		}
	}

	c.t.add(bytesIn, lengthSize+headerSize+f.bodySize())
	c.link.noteHeard() // does nothing for a client, whose link is nil
	switch {
	case f.kind == kindPing:
		return c.handlePing()
	case f.kind == kindPong:
		return c.handlePong(f)
	case f.kind == kindUrgent && c.paced:
		f.kind = kindRequest
		f.urgent = true
	}

	c.t.count(framesIn)
	err := c.dispatch(f)
	if plantedDouble && err == nil { // only in a test of a planted bug
		err = c.dispatch(f)
	}
	return err
}

// readFailed counts a malformed frame, and returns the reason for closing the connection.
func (c *conn) readFailed(err error) error {
	if _, ok := errors.AsType[*FrameError](err); ok {
		c.t.count(malformedFrames)
	}
	if errors.Is(err, io.EOF) {
		return errors.New("connection closed by the peer")
	}
	return err
}

// growReader returns a reader with a buffer of the given size that continues where r left off.
func growReader(r *bufio.Reader, from io.Reader, size int) *bufio.Reader {
	left, _ := r.Peek(r.Buffered())
	return bufio.NewReaderSize(io.MultiReader(bytes.NewReader(left), from), size)
}
