//go:build linux

package mapd

import (
	"os"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/sys/memfile"
	"dmalloc/internal/sys/nonblock"
	"dmalloc/internal/sys/uffd"
)

// This file reads the userfaultfds of programs, and routes each page fault to the mapping in which it occurred. A process has
// one userfaultfd for all its mappings of shared memory, so that a mapping costs it no descriptor.

// faultRoute sends the faults in a range of a process's addresses to a handler.
type faultRoute struct {
	Start, Size uint64
	// Since is when the range was mapped. A process does not report that it has unmapped a range, so routes can overlap, and the
	// newest one applies.
	Since  time.Duration
	Handle func(uffd.Fault)
}

// faultRouter has the routes of all processes. The zero value is ready for use.
type faultRouter struct {
	mu     sync.Mutex               // guards spaces, and their routes
	spaces map[uint64]*addressSpace // by the inode number of the userfaultfd
}

// addressSpace is the address space of one process.
type addressSpace struct {
	fd     uffd.FD
	file   *os.File
	routes []*faultRoute // oldest first
}

// Add adds a route for the faults of a userfaultfd, and takes ownership of the descriptor fd. All routes of a process share one
// descriptor, so Add may close fd. It returns the shared descriptor, which is valid until the caller calls remove.
func (r *faultRouter) Add(fd uffd.FD, route *faultRoute) (shared uffd.FD, remove func()) {
	inode := memfile.File(fd).Stat().Ino
	r.mu.Lock()
	defer r.mu.Unlock()

	s := r.spaces[inode]
	if s != nil {
		fd.Close()
	} else {
		if r.spaces == nil {
			r.spaces = map[uint64]*addressSpace{}
		}
		s = &addressSpace{fd: fd, file: os.NewFile(uintptr(fd), "userfaultfd")}
		r.spaces[inode] = s
		go r.read(s) // ends when the last route is removed
	}

	// Insert the route in the order of Since. A new worker adds inherited routes in any order.
	i := len(s.routes)
	for i > 0 && s.routes[i-1].Since > route.Since {
		i--
	}
	s.routes = slices.Insert(s.routes, i, route)

	return s.fd, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		s.routes = slices.DeleteFunc(s.routes, func(x *faultRoute) bool { return x == route })
		if len(s.routes) == 0 {
			delete(r.spaces, inode)
			_ = s.file.Close()
		}
	}
}

// read dispatches the faults of an address space until its file is closed. It drops a fault that has no route: the caller that
// later adds the route wakes the thread, which then faults again.
func (r *faultRouter) read(s *addressSpace) {
	uffd.ReadFaults(nonblock.Wrap(s.file), func(f uffd.Fault) {
		if route := r.find(s, f.Address); route != nil {
			route.Handle(f)
		}
	})
}

// find returns the newest route that contains an address, or nil.
func (r *faultRouter) find(s *addressSpace, address uint64) *faultRoute {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, route := range slices.Backward(s.routes) {
		if address-route.Start < route.Size { // an address below Start wraps around, and fails too
			return route
		}
	}
	return nil
}
