//go:build linux

package mapd

import (
	"context"
	"math"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

// This file answers the requests that programs send over the control socket. Package ctlsock lists the operations with their
// arguments. A request for a range of a shared memory usually has to wait for pages. It registers a callback under the memory's
// lock, and blocks its connection's goroutine until that has run (see await).
//
// m.do runs a function under that lock, and returns false instead if the memory is closed. The error gone tells a program so.

// unknownUser is the uid of a program whose credentials cannot be read. No user has it.
const unknownUser = math.MaxUint32

// programConn is a program's connection to the control socket.
type programConn struct {
	*ctlsock.Conn
	w   *worker
	pid int
	uid uint32
	put func(data []byte) error // set by Pin, and called by Put to release the pages; nil if the connection has no pin
}

// request is a program's request for a byte range of a shared memory.
type request struct {
	*programConn
	m            *memory
	offset, size uint64
	first, n     int // the pages of the range
}

// control calls f with the connection's descriptor.
func (g *programConn) control(f func(fd int)) {
	if raw, err := g.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}

// controlsMapd reports whether the program runs as a user who could read mapd's memory anyway.
func (g *programConn) controlsMapd() bool { return g.uid == 0 || int(g.uid) == os.Geteuid() }

// left reports whether the program has closed the connection.
func (g *programConn) left() (is bool) {
	g.control(func(fd int) {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		is = n > 0
	})
	return is
}

// answer executes one request of a program, and returns the reply.
func (g *programConn) answer(q *ctlsock.Message) (a ctlsock.Message, err error) {
	// Package ctlsock numbers related operations consecutively, so each group is a range:
	//
	//	isFileOp      attributes, contents and locks of an open POSIX object
	//	isFileNameOp  shm_open and shm_unlink
	//	isRangeOp     a byte range of a shared memory
	//
	// Put is valid only while the connection has a pin, and the range operations only while it has none.
	isFileOp := q.Op >= ctlsock.ChangeFile && q.Op <= ctlsock.ProbeFlock
	isFileNameOp := q.Op >= ctlsock.OpenFile && q.Op <= ctlsock.UnlinkFile
	isRangeOp := (q.Op >= ctlsock.Watch && q.Op <= ctlsock.Accept && q.Op != ctlsock.Put) || q.Op == ctlsock.Discard
	hasPin := g.put != nil

	switch {
	case hasPin && q.Op == ctlsock.Put:
		err = g.put(q.Data)
		g.put = nil
	case isFileOp, q.Op == ctlsock.WaitedUnits: // these also begin with the object's address and token
		return g.file(q)
	case q.Op == ctlsock.AccessSparse:
		return g.accessSparse(q)
	case q.Op == ctlsock.AwaitShortage:
		a.Data, err = g.awaitShortage(message.Addr(q.Args[0]), q.Args[1])
	case q.Op == ctlsock.Open, q.Op == ctlsock.Unlink, q.Op == ctlsock.NewArena, isFileNameOp:
		return g.answerFromCluster(q)
	case isRangeOp && !hasPin:
		a.Data, err = g.shared(q)
	case q.Op == ctlsock.Mailbox:
		return g.openMailbox(message.Addr(q.Args[0]), q.Args[1])
	case q.Op == ctlsock.Device: // for a program that may not open /dev/userfaultfd itself
		fd, err := uffd.OpenDevice()
		if err != nil {
			return a, message.Errorf(message.Unsupported, "%v", err)
		}
		a.FDs = []int{fd}
	case q.Op == ctlsock.Status:
		a.Data = message.JSON(g.w.report(message.Addr(q.Args[0]))) // the argument is the address of a page, or 0
	default:
		err = message.Errorf(message.Unsupported, "mapd does not support request %d here; use the library from the same dmalloc version as the node", q.Op)
	}
	return a, err
}

// answerFromCluster handles the requests that create, open or remove a memory. They all need a client of the cluster.
func (g *programConn) answerFromCluster(q *ctlsock.Message) (a ctlsock.Message, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	h, err := g.w.cluster.client(ctx)
	if err != nil {
		return a, err
	}

	switch q.Op {
	case ctlsock.Unlink:
		return a, g.unlink(ctx, h, string(q.Data))
	case ctlsock.NewArena:
		return g.newArena(ctx, h, q.Args[0], q.Args[1], q.Args[2])
	case ctlsock.OpenFile:
		return g.openFile(ctx, h, q)
	case ctlsock.FindFile:
		return g.findFile(ctx, h, posixName(q.Data))
	case ctlsock.UnlinkFile:
		return a, g.unlinkFile(ctx, h, q)
	}
	return g.open(ctx, h, *q)
}

// shared handles the requests for a range of a shared memory. Their first four arguments are the memory's address, the program's
// claim (its reference from Open), an offset and a size.
func (g *programConn) shared(q *ctlsock.Message) ([]byte, error) {
	address, claimID := message.Addr(q.Args[0]), q.Args[1]
	m := g.w.memory(address)
	if m == nil {
		return nil, gone(address)
	}
	var c *claim
	var size uint64
	open := m.do(func() {
		c = m.claims[claimID]
		size = m.Size
	})
	if !open || c == nil {
		return nil, gone(address)
	}

	r := request{programConn: g, m: m, offset: q.Args[2], size: q.Args[3]}
	if q.Op == ctlsock.Watch || q.Op == ctlsock.Fence || q.Op == ctlsock.Accept {
		// Do not check the range against the memory's size: a program's mmap may extend past the end, and the memory may grow
		// into it.
		size = math.MaxInt64
	}
	if r.size == 0 || r.offset >= size || r.size > size-r.offset {
		return nil, message.Errorf(message.OutOfBounds, "%d bytes at offset %d are out of bounds: the memory at %s has %d bytes", r.size, r.offset, m.Address, size)
	}
	r.first = int(r.offset / pageSize)
	r.n = int((r.offset+r.size-1)/pageSize) + 1 - r.first

	switch flags := q.Args[4]; q.Op {
	case ctlsock.Watch: // serve the program's page faults in the range
		return nil, r.watch(c, q)
	case ctlsock.Get: // only wait until the pages have arrived
		return nil, r.pages(&waiter{write: flags&ctlsock.Write != 0}, nil, func(done func(error)) { done(nil) })
	case ctlsock.Pin: // wait for them, and keep them here until Put
		return r.pin(&pagePin{
			first:   r.first,
			write:   flags&ctlsock.Write != 0,
			copied:  flags&ctlsock.Copy != 0, // the program gets a copy of the contents, and may send it back
			growing: true,                    // not all of its pages have arrived yet
		})
	case ctlsock.Sync: // save them to the log
		return nil, r.sync(flags)
	case ctlsock.Discard:
		return nil, r.discard()
	case ctlsock.Fence: // wait until the node's lease is valid
		return nil, r.until(usableLease, func() bool {
			m.expire()
			return m.until != 0 // the end of the lease, or 0 while the memory is frozen
		})
	case ctlsock.Wait: // like a futex wait
		value, timeoutMS := uint32(q.Args[4]), int64(q.Args[5])
		return nil, r.sleep(value, timeoutMS)
	case ctlsock.Wake: // like a futex wake, on all members
		m.do(func() {
			waiters := int(min(q.Args[4], math.MaxInt32))
			// A Wake carries the word's offset in Stamp, and the number of waiters to wake in Pages.
			x := coherence.Message{Kind: coherence.Wake, Stamp: r.offset, Pages: waiters}
			m.broadcast(x)           // to the other members
			m.Send(g.w.self.Node, x) // and to this node
		})
		return nil, nil
	}
	return nil, r.accept() // Accept is the only operation left
}

// watch answers Watch. It takes the program's userfaultfd, and starts to serve the faults in the program's mapping.
func (r request) watch(c *claim, q *ctlsock.Message) error {
	start := q.Args[4] // the address at which the program has mapped the memory
	// The call of Protect tests that the descriptor is a userfaultfd for that address.
	if len(q.FDs) != 1 || start%pageSize != 0 || uffd.FD(q.FDs[0]).Protect(start, pageSize) != nil {
		return message.Errorf(message.InvalidArgument, "mapd did not receive the program's userfaultfd; it may have too many open files")
	}

	r.m.do(func() {
		// adopt sets c.unroute, so a claim that has it is already served, and the request is a duplicate.
		if c.unroute == nil && r.m.claims[c.ID] == c {
			c.Start = start
			c.First = r.first
			c.Pages = r.n
			c.uffd = uffd.FD(q.FDs[0])
			q.FDs = nil // the claim owns the descriptor now
			c.Watched = boottime.Exact()
			r.m.saveClaim(c)
			r.m.adopt(c)
		}
	})
	return nil
}

// await calls begin under the memory's lock, and then waits until begin or a later callback calls done, the timeout expires or
// the program disconnects. A nil timeout never expires. The timeout's error speaks of a wake-up, because only sleep passes that
// text on to a program.
func (r request) await(timeout <-chan time.Time, begin func(done func(error))) error {
	result := make(chan error, 1)
	r.m.do(func() { begin(func(err error) { result <- err }) })

	poll := time.Tick(2 * tickInterval)
	for {
		select {
		case err := <-result:
			return err
		case <-r.m.ctx.Done():
			return gone(r.m.Address)
		case <-timeout:
			return message.Errorf(message.Timeout, "timed out waiting for a wake-up at %s", r.m.Address+message.Addr(r.offset))
		case <-poll:
			if r.left() {
				return context.Canceled
			}
		}
	}
}

// pages waits for the request's pages, in two steps. First it registers w as their waiter. When the last page has arrived, it
// calls arrived under the memory's lock. It then waits until done is called, which arrived may do at once or leave to a later
// event, as sleep does.
func (r request) pages(w *waiter, timeout <-chan time.Time, arrived func(done func(error))) error {
	defer r.m.do(func() { r.m.waiters = slices.DeleteFunc(r.m.waiters, func(x *waiter) bool { return x == w }) })
	return r.await(timeout, func(done func(error)) {
		w.first = r.first
		w.n = r.n
		w.then = func(err error) {
			if err != nil {
				done(err)
			} else {
				arrived(done)
			}
		}
		r.m.expire() // freezes the memory if its lease has run out
		r.m.wait(w)
	})
}

// pin answers Pin. It keeps the pages on this node until the program sends Put, and returns their contents if h.copied is set.
func (r request) pin(h *pagePin) (data []byte, err error) {
	m := r.m
	if r.size > ctlsock.MaxData {
		return nil, message.Errorf(message.InvalidArgument, "cannot hold %s in one call: the limit is %s",
			message.SizeText(r.size), message.SizeText(ctlsock.MaxData))
	}

	// put will serve the program's Put: it copies data back, and releases the pin. It fails if the pin has already ended.
	put := func(data []byte) error {
		err := error(message.Errorf(message.Fenced, "the pages at %s were held for longer than %v, or the node was partitioned; nothing was copied back; get the pages again", m.Address+message.Addr(r.offset), ctlsock.MaxPinTime))
		m.do(func() {
			m.expire()
			stillPinned := slices.Contains(m.pins, h)
			copiesBack := h.write && h.copied && uint64(len(data)) == r.size
			if stillPinned && copiesBack {
				m.pages.Write(data, int(r.offset))
			}
			if m.release(func(x *pagePin) bool { return x == h }) {
				err = nil
			}
		})
		return err
	}

	err = r.pages(&waiter{write: h.write, pin: h}, nil, func(done func(error)) {
		h.growing = false
		m.pin(h, ctlsock.MaxPinTime)
		if h.copied {
			m.Protect(r.first, r.n) // other programs here must not write while this one works on the copy
			data = m.pages.Read(make([]byte, r.size), int(r.offset))
		}
		done(nil)
	})
	if err != nil {
		_ = put(nil) // releases the pages that were pinned so far
		return nil, err
	}
	r.put = put
	return data, nil
}

// sleep implements a futex wait: if the 4-byte word at the request's offset equals value, it waits for a Wake, for at most ms
// milliseconds unless ms is negative. It compares the word and enqueues the sleeper atomically, so it cannot miss a Wake that
// follows a write.
func (r request) sleep(value uint32, ms int64) error {
	if r.size != 4 || r.offset%4 != 0 {
		return message.Errorf(message.InvalidArgument, "invalid wait address: expected a 4-byte word at a multiple of 4")
	}
	var timeout <-chan time.Time
	if ms >= 0 {
		timeout = time.After(time.Duration(min(max(ms, 1), math.MaxInt32)) * time.Millisecond)
	}

	m, s := r.m, &sleep{offset: r.offset}
	err := r.pages(&waiter{}, timeout, func(done func(error)) {
		if order.Uint32(m.pages.Read(make([]byte, 4), int(r.offset))) != value {
			done(nil)
			return
		}
		s.then = done
		m.sleeps = append(m.sleeps, s)
	})

	// Remove the sleeper if no Wake has done so. s.then is nil if it was never enqueued.
	m.do(func() {
		if i := slices.Index(m.sleeps, s); i >= 0 {
			m.sleeps = slices.Delete(m.sleeps, i, i+1)
		} else if err != nil && s.then != nil {
			m.wake(r.offset, 1) // it consumed a Wake but is failing, so pass the Wake on
		}
	})
	return err
}

// until polls a condition that depends on a reply from the company's leader, under the memory's lock. It fails with Fenced on
// timeout.
func (r request) until(timeout time.Duration, condition func() bool) error {
	end := time.Now().Add(timeout)
	met := false
	for time.Now().Before(end) {
		open := r.m.do(func() { met = condition() })
		if !open {
			return gone(r.m.Address)
		}
		if met {
			return nil
		}
		time.Sleep(pollInterval)
	}
	return message.Errorf(message.Fenced, "node %s cannot reach the company of the memory at %s, so other nodes may continue without this node's writes", r.w.self.Node, r.m.Address)
}

// accept answers Accept. It makes the cluster replace the memory's lost pages with their older contents, and returns when this
// node's programs can access them again.
func (r request) accept() error {
	ctx, cancel := context.WithTimeout(r.m.ctx, requestTimeout)
	defer cancel()
	m, q := r.m, message.New(message.MAP)
	q.Address = m.Address
	q.Token = m.Token
	q.Value = message.MapAccept
	q.Data = []byte("{}") // an empty MapStep

	a, err := r.w.cluster.callLeader(ctx, q)
	if err != nil {
		return err
	}
	// The acceptance starts a new epoch. Wait until that has begun here, and the pages that raised SIGBUS have been fetched
	// again.
	return r.until(requestTimeout, func() bool {
		begun := m.epoch >= a.MapReply().Epoch && m.holder.Begun()
		return begun && !slices.ContainsFunc(m.waiters, (*waiter).isPoisonRetry)
	})
}
