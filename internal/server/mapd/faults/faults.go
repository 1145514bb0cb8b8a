//go:build linux

package faults

import (
	"os"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/sys/memfile"
	"dmalloc/internal/sys/nonblock"
	"dmalloc/internal/sys/uffd"
)

// Route sends the faults in a range of a process's addresses to a handler.
type Route struct {
	Start, Size uint64
	// Since is when the range was mapped. A process does not report that it has unmapped a range, so routes can overlap, and the
	// newest one applies.
	Since  time.Duration
	Handle func(uffd.Fault)
}

// Router has the routes of all processes. The zero value is ready for use.
type Router struct {
	mu     sync.Mutex        // guards spaces, and their routes
	spaces map[uint64]*space // by the inode number of the userfaultfd
}

// space is the address space of one process.
type space struct {
	fd     uffd.FD
	file   *os.File
	routes []*Route // oldest first
}

// Add takes a descriptor of a userfaultfd, and adds a route for it. It returns a descriptor of the same userfaultfd, which is valid
// until the caller calls remove.
func (r *Router) Add(fd uffd.FD, route *Route) (shared uffd.FD, remove func()) {
	inode := memfile.File(fd).Stat().Ino
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.spaces[inode]
	if s != nil {
		fd.Close()
	} else {
		if r.spaces == nil {
			r.spaces = map[uint64]*space{}
		}
		s = &space{fd: fd, file: os.NewFile(uintptr(fd), "userfaultfd")}
		r.spaces[inode] = s
		go r.read(s) // ends when the last route is removed
	}
	i := len(s.routes)
	for i > 0 && s.routes[i-1].Since > route.Since {
		i--
	}
	s.routes = slices.Insert(s.routes, i, route)
	return s.fd, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if s.routes = slices.DeleteFunc(s.routes, func(x *Route) bool { return x == route }); len(s.routes) == 0 {
			delete(r.spaces, inode)
			_ = s.file.Close()
		}
	}
}

// read drops a fault that has no route. Whoever adds the route wakes the thread, which then faults again.
func (r *Router) read(s *space) {
	in, b := nonblock.Wrap(s.file), make([]byte, 16*uffd.MessageSize)
	for n, err := in.Read(b); err == nil; n, err = in.Read(b) {
		for one := range slices.Chunk(b[:n], uffd.MessageSize) {
			if f, ok := uffd.ParseFault(one); ok {
				if route := r.find(s, f.Address); route != nil {
					route.Handle(f)
				}
			}
		}
	}
}

func (r *Router) find(s *space, address uint64) *Route {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, route := range slices.Backward(s.routes) {
		if address-route.Start < route.Size {
			return route
		}
	}
	return nil
}
