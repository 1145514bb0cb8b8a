//go:build linux

package mapd

import (
	"time"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

// This file serves SPARSE, with which a client reads or writes the heap of a job with --threads. The request comes to the home,
// because only the home knows which pages are touched. It then gets the pages as a program on this node would.

// sparseWait limits the wait for pages. It is shorter than the node's wait for the reply, so that the outcome is known.
const sparseWait = time.Second

// accessSparse answers AccessSparse.
func (g *programConn) accessSparse(q *ctlsock.Message) (a ctlsock.Message, err error) {
	address, token := message.Addr(q.Args[0]), q.Args[1]
	step, caller := q.Args[2], message.Caller(q.Args[5])
	r := request{programConn: g, m: g.w.memory(address), offset: q.Args[3], size: q.Args[4]}

	if !g.controlsMapd() { // any other program could claim to be any caller
		return a, message.Errorf(message.Forbidden, "only the node can access the memory of a program that runs with --threads")
	}
	if !r.isValidSparse(step, q.Data) {
		return a, message.Errorf(message.InvalidArgument, "invalid SPARSE request: step %d for %d bytes at %s", step, r.size, r.pointer())
	}
	if r.m == nil || r.m.Token != token {
		return a, r.programEnded()
	}
	r.first = int(r.offset / pageSize)
	r.n = int((r.offset+r.size-1)/pageSize) + 1 - r.first

	touched := uint64(0)
	if open := r.m.do(func() { touched, err = r.touchedBytes(caller) }); !open {
		return a, r.programEnded()
	}
	switch {
	case err != nil:
		return a, err
	case step == message.SparseFind:
		a.Args[0] = touched
		return a, nil
	case touched < r.size: // the client has found them before
		return a, message.Errorf(message.NotAllocated, "the program has freed the memory at %s; nothing was changed",
			r.pointer()+message.Addr(touched))
	case step == message.SparseRead:
		a.Data = make([]byte, r.size)
		return a, r.withPages(&pagePin{}, func() { r.m.pages.Read(a.Data, int(r.offset)) })
	}
	return a, r.withPages(&pagePin{write: true}, func() { r.m.pages.Write(q.Data, int(r.offset)) })
}

// pointer returns the program's address for the request's offset in a sparse mapping.
func (r request) pointer() message.Addr { return message.SparseBase + message.Addr(r.offset) }

func (r request) programEnded() error {
	return message.Errorf(message.NotAllocated, "the program whose memory was at %s has ended; nothing was changed", r.pointer())
}

func (r request) isValidSparse(step uint64, data []byte) bool {
	if r.size == 0 || r.offset >= message.SparseSize {
		return false
	}
	switch step {
	case message.SparseFind:
		return r.size <= message.MaxSparseRange
	case message.SparseRead:
		return r.size <= message.MaxData
	case message.SparseWrite:
		return r.size <= message.MaxData && r.size == uint64(len(data))
	}
	return false
}

// touchedBytes returns how many of the request's bytes precede the first page that is not touched. It fails if there are none,
// or if the mapping does not admit the caller. It moves no page, and needs the memory's lock.
func (r request) touchedBytes(caller message.Caller) (uint64, error) {
	m := r.m
	m.expire() // without a lease, the home's records may be out of date
	if !m.Sparse || m.home == nil || m.epoch == 0 || !m.holder.Begun() {
		return 0, message.Errorf(message.Busy, "node %s is not ready to serve the memory at %s; nothing was changed; try again",
			m.w.self.Node, r.pointer())
	}

	// The mapping outlasts its job by a moment, in which it must not make the addresses of another job ambiguous.
	m.sweep(sweepLimit)
	if len(m.claims) == 0 {
		return 0, r.programEnded()
	}

	// Every role may see which pages a job has, as with `page`. The client needs that to tell the jobs apart.
	pages := m.home.TouchedRun(r.first, r.n)
	if pages == 0 {
		return 0, message.Errorf(message.NotAllocated, "the program has not touched the page at %s, or has freed it; nothing was changed",
			r.pointer())
	}
	if !m.view.Admits(caller) {
		return 0, message.Errorf(message.Forbidden, "%s is in the memory of a program that runs with --threads; nothing was read or changed; "+
			"access it as an admin or, in a cluster without tokens and certificates, as the Unix user who started the program", r.pointer())
	}
	return min(r.size, uint64(r.first+pages)*pageSize-r.offset), nil
}

// withPages calls f once, while h pins all pages of the request on this node. If it fails, f has not been called.
func (r request) withPages(h *pagePin, f func()) error {
	m := r.m
	h.first = r.first
	h.growing = true

	called := false
	err := r.pages(&waiter{write: h.write, pin: h}, time.After(sparseWait), func(done func(error)) {
		f()
		called = true
		done(nil)
	})
	m.do(func() { m.release(func(x *pagePin) bool { return x == h }) })

	switch code := message.CodeOf(err); {
	case called: // even if the wait has ended at the same moment
		return nil
	case code == message.Timeout:
		return message.Errorf(message.Busy, "the pages at %s did not reach node %s in time; nothing was changed; try again",
			r.pointer(), m.w.self.Node)
	case m.ctx.Err() != nil:
		return r.programEnded()
	}
	return err
}
