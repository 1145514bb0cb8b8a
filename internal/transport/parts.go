package transport

import (
	"bufio"
	"errors"
)

// On a paced connection, a frame that is longer than a step of the window travels in parts (pace.go). Each part is a frame whose
// payload is the next bytes of the long one. Only short frames that were sent ahead come between them. This file is the receiving
// side, which reads the parts straight into the long frame's buffer.

// errNoMoreParts is what a partReader returns after the last part. If it ends the reading of the frame, the sender has abandoned that.
var errNoMoreParts = errors.New("the frame has no more parts")

// partFollows waits for the next frame, and reports whether it is a part.
func (in *receiver) partFollows() (bool, error) {
	head, err := in.r.Peek(lengthSize + 1)
	if err != nil {
		return false, err
	}
	return kind(head[lengthSize]) == kindPart, nil
}

// readParts reads a frame that arrives in parts, under the same limits as a whole one.
func (in *receiver) readParts() (frame, error) {
	parts := &partReader{in: in}
	whole := bufio.NewReader(parts)
	const usePool = false
	f, err := in.readNext(whole, in.maxFrameSize, usePool)
	if err != nil {
		return frame{}, err
	}

	if whole.Buffered() > 0 || parts.left > 0 || !parts.last {
		f.claim.release()
		return frame{}, malformed("the parts of a frame are longer than the frame")
	}
	return f, nil
}

// partReader yields the payloads of one frame's parts, and dispatches the frames between them.
type partReader struct {
	in   *receiver
	left int  // bytes of the current part that have not been read
	last bool // no part follows the current one
}

func (p *partReader) Read(b []byte) (int, error) {
	for p.left == 0 {
		if p.last {
			return 0, errNoMoreParts
		}
		if err := p.advance(); err != nil {
			return 0, err
		}
	}

	n, err := p.in.r.Read(b[:min(len(b), p.left)])
	p.left -= n
	return n, err
}

// advance reads the header of the next part, or else handles the frame that has come in its place.
func (p *partReader) advance() error {
	in := p.in
	in.endBatch()
	head, err := in.r.Peek(lengthSize + headerSize)
	if err != nil {
		return err
	}

	h := headerOf(head)
	if h.kind != kindPart {
		const usePool = false
		f, err := nextFrame(in.r, minZeroCopy, usePool)
		if err != nil {
			return err
		}
		return in.dispatch(&f)
	}

	if h.size < len(head) {
		return malformed("a part of %d bytes is too short", h.size)
	}
	p.left = h.size - len(head)
	p.last = h.id == 0
	_, err = in.r.Discard(len(head))
	return err
}
