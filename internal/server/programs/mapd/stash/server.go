//go:build linux

package stash

import (
	"bufio"
	"cmp"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/memfile"
	"dmalloc/internal/sys/nonblock"
	"dmalloc/message"
)

const (
	retention       = time.Hour        // how long pages are stored for a node that sends no requests
	handoverTimeout = 10 * time.Second // how long a handover waits for a node that does not ask for more time
)

// ServerHost is what a Server needs from mapd.
type ServerHost interface {
	// Cut reports whether an injected fault has cut the link to a node.
	Cut(message.NodeID) bool
	// Full reports whether this node must refuse new pages.
	Full() bool
	// HandingOver reports whether a node must move its pages elsewhere, because this one is about to stop.
	HandingOver(message.NodeID) bool
	// KeepStash hands a node's file to mapd's supervisor process, which keeps it open if this worker process crashes (STASH2).
	// If f is negative, the supervisor gives up the node's file instead.
	KeepStash(n message.NodeID, session uint64, f memfile.File)
}

// Server stores pages for other nodes.
type Server struct {
	host ServerHost

	mu          sync.Mutex                // guards what follows
	of          map[message.NodeID]*store // by the node that owns the pages
	connections uint64                    // counts the accepted connections, to number them
}

// store has the pages of one client node.
type store struct {
	file        memfile.File // slot i is at the offset i*pageSize; negative once the store is dropped
	session     uint64       // of the client; its next session gets a new store
	writer      uint64       // the number of the newest connection that has sent a put or drop; older ones may not: STASH1
	lastRequest time.Time    // for Expire
	// needed is when the client last showed that it needs the pages, or zero once it has released them. A handover waits for the
	// client until handoverTimeout after that.
	needed time.Time
}

// NewServer returns a Server without pages.
func NewServer(host ServerHost) *Server { return &Server{host: host, of: map[message.NodeID]*store{}} }

// Restore takes over a file from the previous worker.
func (s *Server) Restore(n message.NodeID, session uint64, f memfile.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.of[n] = &store{file: f, session: session, lastRequest: time.Now(), needed: time.Now()}
}

// Bytes returns the memory that the stored pages use.
func (s *Server) Bytes() (n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.of {
		n += uint64(x.file.Stat().Blocks) * 512 // stat counts blocks of 512 bytes
	}
	return n
}

// Released reports whether the nodes that must move their pages elsewhere have done so: STASH3.
func (s *Server) Released() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, x := range s.of {
		stillNeeded := s.host.HandingOver(n) && time.Since(x.needed) < handoverTimeout
		if stillNeeded && x.file.Stat().Blocks > 0 {
			return false
		}
	}
	return true
}

// Expire drops the pages of nodes that have been silent for an hour.
func (s *Server) Expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, x := range s.of {
		if time.Since(x.lastRequest) > retention {
			s.forget(n)
		}
	}
}

// forget drops a node's pages, also in the supervisor. s.mu is held.
func (s *Server) forget(n message.NodeID) {
	s.of[n].file.Close()
	s.of[n].file = -1
	delete(s.of, n)
	s.host.KeepStash(n, 0, -1) // a negative file makes the supervisor close its duplicate
}

// open returns the store for a node's session, or nil if it cannot be created, and the number of the new connection. It drops
// the pages of an earlier session.
func (s *Server) open(from message.NodeID, session uint64) (x *store, connection uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.of[from]; x != nil && x.session != session {
		s.forget(from)
	}
	if s.of[from] == nil {
		f, err := memfile.New("dmalloc-stash", MaxSlots*pageSize)
		if err != nil {
			return nil, 0
		}
		s.of[from] = &store{file: f, session: session, lastRequest: time.Now()}
		s.host.KeepStash(from, session, f)
	}
	s.connections++
	return s.of[from], s.connections
}

// Serve answers the requests of a node until the connection ends or a request is malformed.
func (s *Server) Serve(c io.ReadWriter, from message.NodeID, session uint64) {
	socket, _ := c.(*net.TCPConn) // nil with TLS
	c = nonblock.Wrap(c)
	x, connection := s.open(from, session)

	in := bufio.NewReader(c)
	scratch := make([]byte, 4*maxDropped)
	var q request
	var reply []byte                             // the status, and then the pages of a put or get
	for x != nil && q.read(in, scratch) == nil { // x is nil if the store could not be created
		if socket != nil && q.op == get && inLongRuns(q.slots) { // a faster path, with sendfile
			if s.host.Cut(from) || s.send(x, socket, q.slots) != nil {
				return
			}
			continue
		}

		// reply has one byte for the status, and then space for the pages. A put reads its pages into that space, and replies
		// with only the status.
		size := 1
		if q.op != drop {
			size += len(q.slots) * pageSize
		}
		reply = slices.Grow(reply[:0], size)[:size]
		if q.op == put {
			if _, err := io.ReadFull(in, reply[1:]); err != nil {
				return
			}
		}

		if s.host.Cut(from) || !s.do(from, x, connection, &q, reply) {
			return
		}
		if q.op == put {
			reply = reply[:1]
		}
		if _, err := c.Write(reply); err != nil {
			return
		}
	}
}

// do executes a request on the store x, with reply as its buffer (see Serve). connection is the number of the request's
// connection. do returns false if that is obsolete, because the store was dropped or a newer connection has written.
func (s *Server) do(from message.NodeID, x *store, connection uint64, q *request, reply []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	overtaken := q.op != get && connection < x.writer // STASH1
	if x.file < 0 || overtaken {
		return false
	}
	reply[0] = statusOK
	x.lastRequest = time.Now()
	if q.op != get {
		x.writer = connection
	}

	// Update x.needed, which decides how long a handover waits for this client (STASH3). A request without slots is a signal: a
	// drop releases the server, a put asks for more time, and a get is a ping. During a handover, only the request for more time
	// extends the wait.
	leaving := s.host.HandingOver(from)
	empty := len(q.slots) == 0
	switch {
	case q.op == drop && empty: // the client releases the server
		x.needed = time.Time{}
	case q.op == put && empty, q.op != drop && !leaving: // it asks for more time, or uses its pages before any handover
		x.needed = x.lastRequest
	case q.op == get && empty: // a ping during a handover
		reply[0] = statusLeaving
	}

	if q.op == put && !empty && (leaving || s.host.Full()) {
		reply[0] = statusFull
		return true
	}

	// Transfer or free each run of consecutive slots with one call.
	runs(q.slots, func(i, n int) {
		at := int(q.slots[i]) * pageSize
		switch q.op {
		case put:
			x.file.Write(reply[1+i*pageSize:][:n*pageSize], at)
		case get:
			x.file.Read(reply[1+i*pageSize:][:n*pageSize], at)
		default:
			x.file.Punch(at, n*pageSize)
		}
	})
	return true
}

// inLongRuns reports whether the runs of consecutive slots are long enough, on average, for sendfile to pay off.
func inLongRuns(slots []uint32) bool {
	const long = 8 // the run length in pages from which a system call costs less than two copies
	count := 0
	runs(slots, func(int, int) { count++ })
	return count > 0 && len(slots) >= long*count
}

// send answers a get with sendfile, which does not copy the pages through this process.
func (s *Server) send(x *store, socket *net.TCPConn, slots []uint32) error {
	raw, err := socket.SyscallConn()

	// write calls try until it no longer would block. After the first error, it does nothing.
	write := func(try func(fd int) error) {
		if err != nil {
			return
		}
		var tryErr error
		waitErr := raw.Write(func(fd uintptr) bool {
			tryErr = try(int(fd))
			return tryErr != unix.EAGAIN
		})
		err = cmp.Or(waitErr, tryErr)
	}

	write(func(fd int) error { return unix.Send(fd, []byte{statusOK}, unix.MSG_MORE) })
	runs(slots, func(i, n int) {
		at := int64(slots[i]) * pageSize
		end := int64(int(slots[i])+n) * pageSize
		write(func(fd int) (err error) {
			s.mu.Lock() // the file may be closed meanwhile
			defer s.mu.Unlock()
			for at < end && (err == nil || err == unix.EINTR) {
				_, err = unix.Sendfile(fd, int(x.file), &at, int(end-at))
			}
			return err
		})
	})
	return err
}
