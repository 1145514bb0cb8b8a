//go:build linux

package mapd

import (
	"context"
	"math"
	"time"

	"dmalloc/client/mapped"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file implements ftruncate, fchmod, fchown, read and write for the descriptors of shm_open.

const (
	maxTransfer   = 1 << 20          // bytes in one ReadFile or WriteFile
	changeTimeout = 30 * time.Second // for one attempt at a resize, which continues while modified pages are being saved
)

// file answers the requests whose first two arguments are the address and the token of an object, which is a shared memory.
func (g *programConn) file(q *ctlsock.Message) (a ctlsock.Message, err error) {
	r := request{programConn: g, m: g.w.memory(message.Addr(q.Args[0]))}
	if r.m == nil || r.m.Token != q.Args[1] {
		return a, gone(message.Addr(q.Args[0]))
	}

	if q.Op == ctlsock.WaitedUnits {
		return r.waitedUnits(q.Args[2]), nil
	}
	if q.Op >= ctlsock.UseLocks { // UseLocks, ProbeOwner or ProbeFlock
		return r.locks(q)
	}
	if q.Op == ctlsock.ChangeFile {
		attribute, value, requestID := q.Args[2], q.Args[3], q.Args[4]
		return a, r.change(fileChange(attribute, value, requestID))
	}

	// What remains is ReadFile or WriteFile.
	r.offset = q.Args[2]
	r.size = q.Args[3]
	if q.Op == ctlsock.WriteFile {
		r.size = uint64(len(q.Data))
	}
	if r.size == 0 || r.size > maxTransfer || r.offset > math.MaxInt64 {
		return a, message.Errorf(message.InvalidArgument, "cannot transfer %d bytes at offset %d: a request carries 1 to %d bytes", r.size, r.offset, maxTransfer)
	}

	if q.Op == ctlsock.WriteFile {
		requestID := q.Args[3]
		return a, r.write(q.Data, requestID)
	}
	a.Data = make([]byte, r.size)
	a.Args[0], err = r.read(a.Data)
	return a, err
}

// fileChange converts the arguments of ChangeFile. kind is one of the Set constants of package ctlsock, and id is the request's
// idempotency key.
func fileChange(kind, value, id uint64) message.FileChange {
	c := message.FileChange{Request: id}
	low, high := uint32(value), uint32(value>>32)
	switch kind {
	case ctlsock.SetSize, ctlsock.SetMinimumSize:
		c.Size = &value
		c.AtLeast = kind == ctlsock.SetMinimumSize
	case ctlsock.SetMode:
		c.Mode = &low
	case ctlsock.SetOwner: // as in chown, an ID of all ones means no change
		if high != math.MaxUint32 {
			c.UID = &high
		}
		if low != math.MaxUint32 {
			c.GID = &low
		}
	}
	return c
}

// change records a change of the object's attributes in the Raft log, which starts a new epoch of the mapping. It then waits
// until that epoch has begun. An epoch begins only after every member has entered it, so all nodes have applied the change by
// then.
func (r request) change(c message.FileChange) error {
	m := r.m
	ctx, cancel := context.WithTimeout(m.ctx, changeTimeout)
	defer cancel()
	h, err := r.w.cluster.client(ctx)
	if err != nil {
		return err
	}

	var x *message.Mapping
	err = reclaiming(ctx, h, func() (err error) { // if space is short, waits for unlinked memories to be freed
		stepCtx := wait.WithStepTimeout(m.ctx, changeTimeout) // limits each attempt instead of the whole change
		mapping := &message.Mapping{Address: m.Address, Token: m.Token}
		x, err = mapped.MapStep(stepCtx, h.MapClient, mapping, message.MapChange, message.MapStep{File: &c})
		return err
	})
	if err != nil {
		return err
	}

	return r.until(requestTimeout, func() bool { return m.epoch >= x.Epoch && m.holder.Begun() })
}

// exactSize returns the size of the object, once the node's lease guarantees that it is current.
func (r request) exactSize() (size uint64, err error) {
	err = r.until(requestTimeout, func() bool {
		r.m.expire() // freezes the memory if its lease has run out
		size = r.m.Exact
		return r.m.until != 0 // the lease is valid
	})
	return size, err
}

// transfer calls f while the node has all pages of the request, for writing if write is set. It returns false and no error if the
// object no longer contains the range.
func (r request) transfer(write bool, f func()) (done bool, err error) {
	m := r.m
	r.first = int(r.offset / pageSize)
	r.n = int((r.offset+r.size-1)/pageSize) + 1 - r.first
	h := &pagePin{first: r.first, write: write, growing: true} // keeps the first pages here while the others arrive
	defer m.do(func() { m.release(func(x *pagePin) bool { return x == h }) })
	err = r.pages(&waiter{write: write, pin: h}, nil, func(finish func(error)) {
		if r.offset+r.size > m.Exact {
			finish(message.Errorf(message.OutOfBounds, "the memory at %s was truncated", m.Address))
			return
		}
		f()
		finish(nil)
	})
	if message.CodeOf(err) == message.OutOfBounds {
		return false, nil
	}
	return err == nil, err
}

// read fills b as far as the object has bytes, and returns their number.
func (r request) read(b []byte) (uint64, error) {
	for { // repeats if the object is truncated between the two steps
		size, err := r.exactSize()
		if err != nil || r.offset >= size {
			return 0, err
		}
		r.size = min(uint64(len(b)), size-r.offset)
		const write = false
		done, err := r.transfer(write, func() { r.m.pages.Read(b[:r.size], int(r.offset)) })
		if done || err != nil {
			return r.size, err
		}
	}
}

// write grows the object if necessary, and stores b. id is the idempotency key for the growing.
func (r request) write(b []byte, id uint64) error {
	// Another program may truncate the object between the two steps. Then try again, with a new request ID.
	for end := r.offset + r.size; ; id++ {
		size, err := r.exactSize()
		if err == nil && size < end {
			err = r.change(fileChange(ctlsock.SetMinimumSize, end, id))
		}
		if err != nil {
			return err
		}
		const write = true
		done, err := r.transfer(write, func() { r.m.pages.Write(b, int(r.offset)) })
		if done || err != nil {
			return err
		}
	}
}
